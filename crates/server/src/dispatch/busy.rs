//! Tells other servers that the event loop is busy with a slow command. A thread does this, because the busy event loop cannot.
//!
//! ```text
//!   event loop ── the notice ─► rk-busy: is the loop in one round, and using the processor? ─► rk-notice, one for each server
//! ```
//! The watcher reads the count of rounds and the loop's CPU clock, so a command costs nothing extra. An event loop that waits for a
//! disk or sleeps uses no processor time, and a frozen process runs no thread. Neither sends a notice.
//! Beside an idle loop the watcher sleeps by that clock, so it hardly ever wakes.

use super::Context;
use crate::os::dialer::{self, Age};
use crate::os::log::log;
use crate::os::{clock, process, worker};
use client::Connection;
use member::HostPort;
use member::quorum::BusyNotice;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, TrySendError, channel, sync_channel};
use std::time::{Duration, Instant};
use sys::scheduling::CpuClock;

/// The interval between two samples of the event loop. A notice needs two such intervals.
const SAMPLE: Duration = Duration::from_millis(BusyNotice::PERIOD_MS / 2);
/// The loop counts as running in an interval if it has used this much processor time. A wait that polls uses less.
const RUNNING: Duration = Duration::from_millis(2);
/// The watcher of an idle loop wakes when that loop has used this much processor time.
const AWAKE: Duration = Duration::from_millis(5);
/// The limit for each step of sending a notice, and the time for which an unused connection stays open.
const STEP: Duration = Duration::from_secs(2);
/// The maximum length of a reply to a notice or a login.
const REPLY_BYTES_MAX: usize = 4096;

/// A notice, with all that a thread needs to send it.
struct Delivery {
    voters: Vec<HostPort>,
    /// The requests with which a connection begins.
    greeting: Vec<Vec<u8>>,
    request: Vec<u8>,
    connector: Option<tls::Connector>,
}

/// The event loop's end of a thread `rk-busy`, which runs while there is a notice. The commit quorum has one, and `primary-port` another.
#[derive(Default)]
pub struct Watcher {
    thread: Option<Sender<Delivery>>,
    is_failure_logged: bool,
    /// When the thread last found a notice due, on the steady clock.
    noticed_ms: Arc<AtomicI64>,
}

impl Watcher {
    /// Replaces the notice. Call it on the event loop's thread.
    pub fn set(&mut self, cx: &Context, notice: Option<BusyNotice>) {
        let Some(notice) = notice else { return self.thread = None };
        if self.thread.is_none() {
            match start(self.noticed_ms.clone()) {
                Ok(thread) => self.thread = Some(thread),
                Err(error) if !std::mem::replace(&mut self.is_failure_logged, true) => {
                    log!(Warning, "Commit quorum: a slow command may cause a failover, since {error}");
                }
                Err(_) => {}
            }
        }
        // If the thread has ended, the next notice starts another.
        self.thread.take_if(|thread| thread.send(Delivery::new(cx, notice)).is_err());
    }

    /// When the event loop was last found busy, on the steady clock.
    pub fn noticed_ms(&self) -> i64 {
        self.noticed_ms.load(Ordering::Relaxed)
    }
}

fn start(noticed_ms: Arc<AtomicI64>) -> io::Result<Sender<Delivery>> {
    let (clock, (sender, deliveries)) = (CpuClock::of_this_thread()?, channel());
    worker::run("rk-busy", move || watch(clock, &deliveries, &noticed_ms), || {})?;
    Ok(sender)
}

/// Decides from samples of the event loop when a notice is due.
#[derive(Default)]
struct Detector {
    /// The round and the processor time of the last sample.
    last: (u64, Duration),
    /// The intervals of this round in which the loop has run, since the last notice.
    busy_intervals: u8,
    /// The loop has hardly run in the last interval, and no notice is on its way to being due.
    is_idle: bool,
}

impl Detector {
    /// Takes a sample. A notice needs two busy intervals in one round, because a round that hangs on a disk has also run before it hung.
    fn sample(&mut self, round: u64, cpu_time: Duration) -> bool {
        let (last_round, last_cpu_time) = std::mem::replace(&mut self.last, (round, cpu_time));
        let has_run = cpu_time >= last_cpu_time + RUNNING;
        self.is_idle = !has_run && self.busy_intervals == 0;

        if round != last_round {
            self.busy_intervals = 0;
        } else if has_run {
            self.busy_intervals += 1;
        }
        let is_due = self.busy_intervals == 2;
        self.busy_intervals %= 2;
        is_due
    }

    /// Begins the next interval at this sample, after a sleep.
    fn restart(&mut self, round: u64, cpu_time: Duration) {
        *self = Self { last: (round, cpu_time), ..Self::default() };
    }
}

fn watch(cpu_clock: CpuClock, deliveries: &Receiver<Delivery>, noticed_ms: &AtomicI64) {
    let Ok(mut delivery) = deliveries.recv().map(Arc::new) else { return };
    let (mut detector, mut senders) = (Detector::default(), BTreeMap::new());
    loop {
        if detector.is_idle
            && let Ok(cpu_time) = cpu_clock.sleep(AWAKE).and_then(|()| cpu_clock.read())
        {
            detector.restart(process::rounds(), cpu_time);
        }

        match deliveries.recv_timeout(SAMPLE) {
            Ok(next) => {
                senders.retain(|voter, _| next.voters.contains(voter));
                delivery = Arc::new(next);
            }
            Err(RecvTimeoutError::Timeout) => {
                if cpu_clock.read().is_ok_and(|cpu_time| detector.sample(process::rounds(), cpu_time)) {
                    noticed_ms.store(clock::steady_ms(), Ordering::Relaxed);
                    notify_all(&delivery, &mut senders);
                }
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Passes the notice to one thread for each voter, so that a voter that is down or busy does not delay the notices to the others.
fn notify_all(delivery: &Arc<Delivery>, senders: &mut BTreeMap<HostPort, SyncSender<Arc<Delivery>>>) {
    for voter in &delivery.voters {
        match senders.get(voter).map(|sender| sender.try_send(delivery.clone())) {
            // The thread is still sending the previous notice, which says the same.
            Some(Ok(()) | Err(TrySendError::Full(_))) => {}
            Some(Err(TrySendError::Disconnected(_))) | None => {
                let ((sender, later), address, first) = (sync_channel(0), voter.clone(), delivery.clone());
                match worker::run("rk-notice", move || notify(&address, first, &later), || {}) {
                    Ok(()) => _ = senders.insert(voter.clone(), sender),
                    Err(error) => log!(Verbose, "Commit quorum: {error}"),
                }
            }
        }
    }
}

/// Sends notices to one voter. Returns when no further notice has come for `STEP`.
fn notify(voter: &HostPort, mut delivery: Arc<Delivery>, later: &Receiver<Arc<Delivery>>) {
    let mut connection = None;
    loop {
        match delivery.send(voter, connection.take()) {
            Ok(open) => connection = Some(open),
            Err(error) => {
                log!(Verbose, "Commit quorum: {}:{} gets no notice of a slow command: {error}", voter.0, voter.1)
            }
        }
        let Ok(next) = later.recv_timeout(STEP) else { return };
        delivery = next;
    }
}

impl Delivery {
    fn new(cx: &Context, BusyNotice { words, voters }: BusyNotice) -> Self {
        let config = cx.engine.config();
        let encode = |words: &[&[u8]]| {
            let mut request = Vec::new();
            resp::encode_command(&mut request, words.iter().copied());
            request
        };
        let mut greeting = Vec::new();
        if let Some(login) = crate::config::login(config) {
            greeting.push(encode(&login.words()));
        }
        if let Some(words) = config.group_name.request() {
            greeting.push(encode(&words));
        }
        Self {
            voters,
            greeting,
            request: encode(&words.iter().map(String::as_bytes).collect::<Vec<_>>()),
            connector: cx.encryption.connector(config),
        }
    }

    /// Sends the notice over this connection or a new one, and returns the connection. An error reply is no failure,
    /// because the member's own links report a wrong login.
    fn send(&self, voter: &HostPort, open: Option<Connection>) -> io::Result<Connection> {
        let (mut connection, greeting) = match open {
            Some(connection) => (connection, &[][..]),
            None => (self.connect(voter)?, &self.greeting[..]),
        };
        connection.write_all(&[&greeting.concat()[..], &self.request].concat())?;
        let deadline = Instant::now() + STEP;
        for _ in 0..=greeting.len() {
            connection.reply_by(deadline, REPLY_BYTES_MAX)?;
        }
        Ok(connection)
    }

    fn connect(&self, voter: &HostPort) -> io::Result<Connection> {
        let address = *dialer::look_up(voter, Age::Any)?.first().ok_or(io::ErrorKind::NotFound)?;
        let connection = Connection::to_address(address, Some(STEP))?;
        connection.set_timeout(STEP)?;
        match &self.connector {
            Some(connector) => connection.secure(&connector.clone().for_host(&voter.0)),
            None => Ok(connection),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_round_that_keeps_using_the_processor_is_reported() {
        let notices = |samples: &[(u64, u64)]| {
            let mut detector = Detector::default();
            samples.iter().filter(|(round, ms)| detector.sample(*round, Duration::from_millis(*ms))).count()
        };
        assert_eq!(notices(&[(1, 0), (1, 50), (1, 100), (1, 150), (1, 200)]), 2, "a slow command");
        assert_eq!(notices(&[(1, 0), (1, 5), (1, 5), (1, 10)]), 1, "a slow command on a loaded machine");
        assert_eq!(notices(&[(1, 0), (1, 9), (1, 9), (1, 9), (1, 9)]), 0, "a hung disk");
        assert_eq!(notices(&[(1, 0), (1, 1), (1, 2), (1, 3), (1, 4)]), 0, "a wait that polls");
        assert_eq!(notices(&[(1, 0), (1, 50), (2, 100), (2, 150), (3, 200)]), 0, "many short rounds");
    }

    #[test]
    fn the_watcher_sleeps_beside_an_idle_loop_and_not_between_two_busy_intervals() {
        let mut detector = Detector::default();
        for (round, cpu_ms, is_idle) in [(1, 1, true), (2, 50, false), (2, 100, false), (2, 100, false)] {
            detector.sample(round, Duration::from_millis(cpu_ms));
            assert_eq!(detector.is_idle, is_idle, "{round} {cpu_ms}");
        }
    }
}
