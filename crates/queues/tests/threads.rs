//! Threads that sleep between batches get all of them, in order. With `--cfg loom` each test runs in every interleaving, and a lost
//! wake-up is reported as a deadlock. Without it, each test passes many batches once.

#[cfg(loom)]
use loom::{sync, thread};
#[cfg(not(loom))]
use std::{sync, thread};

use queues::{Awaited, Parker, Receiver, Sender, queue};
use std::sync::Arc;
use std::time::Duration;

const BATCHES: usize = if cfg!(loom) { 3 } else { 3000 };

fn check(test: impl Fn() + Send + Sync + 'static) {
    #[cfg(loom)]
    {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = model.preemption_bound.or(Some(2));
        model.check(test);
    }
    #[cfg(not(loom))]
    test();
}

/// A thread's bell, with a wake-up that is remembered as an eventfd's is.
#[derive(Clone)]
struct Sleeper {
    bell: Arc<Parker>,
    woken: Arc<(sync::Mutex<bool>, sync::Condvar)>,
}

impl Sleeper {
    fn new() -> Self {
        let woken = Arc::new((sync::Mutex::new(false), sync::Condvar::new()));
        let flag = woken.clone();
        let bell = Parker::new(move || {
            *flag.0.lock().unwrap() = true;
            flag.1.notify_one();
        });
        Self { bell, woken }
    }

    fn sleep(&self, awaited: Awaited, has_come: impl FnOnce() -> bool) {
        if self.bell.prepare_park(awaited, has_come) {
            let mut woken = self.woken.0.lock().unwrap();
            while !std::mem::take(&mut *woken) {
                // Loom ignores the limit, and reports a deadlock.
                let (guard, waited) = self.woken.1.wait_timeout(woken, Duration::from_secs(60)).unwrap();
                assert!(!waited.timed_out(), "a wake-up is lost");
                woken = guard;
            }
        } else {
            // Loom needs to be told that the other thread is about to finish its push.
            thread::yield_now();
        }
        self.bell.cancel_park();
    }

    fn send(&self, sender: &Sender<Vec<usize>>, number: usize) {
        loop {
            if let Some(mut batch) = sender.take_empty() {
                assert!(batch.is_empty());
                batch.push(number);
                return sender.send(batch);
            }
            self.sleep(Awaited::Empty, || sender.has_empty());
        }
    }

    fn receive(&self, receiver: &Receiver<Vec<usize>>) -> usize {
        loop {
            if let Some(number) = take(receiver) {
                return number;
            }
            self.sleep(Awaited::Full, || receiver.has_full());
        }
    }
}

fn take(receiver: &Receiver<Vec<usize>>) -> Option<usize> {
    let mut batch = receiver.take_full()?;
    let number = batch.pop();
    receiver.give_back(batch);
    number
}

#[test]
fn batches_arrive_in_order_although_the_sender_runs_out_of_them() {
    check(|| {
        let (sending, receiving) = (Sleeper::new(), Sleeper::new());
        let (sender, receiver) = queue(vec![Vec::new(); 2], &sending.bell, &receiving.bell);
        let other = thread::spawn(move || (0..BATCHES).for_each(|number| sending.send(&sender, number)));
        (0..BATCHES).for_each(|number| assert_eq!(receiving.receive(&receiver), number));
        other.join().unwrap();
    });
}

#[test]
fn one_bell_serves_two_senders() {
    check(|| {
        let (receiving, each) = (Sleeper::new(), BATCHES / 2);
        let ends = [(); 2].map(|()| {
            let sending = Sleeper::new();
            let (sender, receiver) = queue(vec![Vec::new(); 2], &sending.bell, &receiving.bell);
            (thread::spawn(move || (0..each).for_each(|number| sending.send(&sender, number))), receiver)
        });
        let mut counts = [0; 2];
        while counts != [each; 2] {
            receiving.sleep(Awaited::Full, || ends.iter().any(|(_, receiver)| receiver.has_full()));
            for ((_, receiver), count) in ends.iter().zip(&mut counts) {
                if let Some(number) = take(receiver) {
                    assert_eq!(number, *count);
                    *count += 1;
                }
            }
        }
        ends.into_iter().for_each(|(other, _)| other.join().unwrap());
    });
}

/// As the event loop and an I/O thread do: one side never blocks in a send, but waits for either queue.
#[test]
fn two_queues_in_opposite_directions_do_not_block_each_other() {
    check(|| {
        let (asking, echoing) = (Sleeper::new(), Sleeper::new());
        let (requests, arrived) = queue(vec![Vec::new(); 2], &asking.bell, &echoing.bell);
        let (echoes, replies) = queue(vec![Vec::new(); 2], &echoing.bell, &asking.bell);
        let other = thread::spawn(move || (0..BATCHES).for_each(|_| echoing.send(&echoes, echoing.receive(&arrived))));
        let (mut sent, mut answered) = (0, 0);
        while answered < BATCHES {
            if let Some(mut batch) = (sent < BATCHES).then(|| requests.take_empty()).flatten() {
                batch.push(sent);
                requests.send(batch);
                sent += 1;
            } else if let Some(number) = take(&replies) {
                assert_eq!(number, answered);
                answered += 1;
            } else if sent < BATCHES {
                asking.sleep(Awaited::Any, || replies.has_full() || requests.has_empty());
            } else {
                asking.sleep(Awaited::Full, || replies.has_full());
            }
        }
        other.join().unwrap();
    });
}
