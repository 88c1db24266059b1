//! The load that writes in the background while a test disturbs the servers, and its record.
//!
//! A [`Load`] repeats one step on a thread. The step has its own connections: a [`Client`] for a fixed server,
//! [`Reconnecting`] where the primary changes, or a [`super::router::Router`] in a cluster.

use super::client::texts;
use super::sentinel::NAME;
use super::{Client, PATIENCE, Server, holds_within};
use resp::Value;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, panic};

/// The shortest pause after a failed step, so that a load without a server leaves the processor to the others.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// When the next step begins.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// So many milliseconds after the end of the last one.
    PauseMs(u64),
    /// At a steady rate. A load that is late catches up.
    PerSecond(u64),
}

/// Why a step was not acknowledged.
#[derive(Clone, Copy, Debug)]
pub enum Failure {
    /// No server took the connection, or the reply was an error.
    Refused,
    /// No reply came, so the write may have been applied.
    Unknown,
}

/// The reply to a write, if it is an acknowledgement.
pub fn acknowledgement(reply: io::Result<Value>) -> Result<Value, Failure> {
    match reply {
        Ok(Value::Error(_)) => Err(Failure::Refused),
        Ok(value) => Ok(value),
        Err(_) => Err(Failure::Unknown),
    }
}

/// A step that was acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub number: u64,
    pub at: Instant,
}

/// What has come of a load's steps.
#[derive(Clone, Debug, Default)]
pub struct Record {
    pub acknowledged: Vec<Step>,
    /// The sum of the writes in the acknowledged steps.
    pub writes: u64,
    refused: u64,
    unknown: u64,
}

impl Record {
    /// The longest time between two acknowledgements.
    pub fn longest_pause(&self) -> Duration {
        self.acknowledged.first().map_or(Duration::ZERO, |first| self.longest_pause_since(first.at))
    }

    /// The longest time between two acknowledgements, of which the second came after `since`.
    pub fn longest_pause_since(&self, since: Instant) -> Duration {
        let pairs = self.acknowledged.windows(2).filter(|pair| pair[1].at > since);
        pairs.map(|pair| pair[1].at - pair[0].at).max().unwrap_or_default()
    }

    /// The acknowledged steps whose name, `prefix` and their number, is not among `stored`. Prints the figures.
    pub fn lost(&self, prefix: &str, stored: Vec<String>) -> Vec<Step> {
        let stored = BTreeSet::from_iter(stored);
        let is_lost = |step: &Step| !stored.contains(&format!("{prefix}{}", step.number));
        let lost: Vec<Step> = self.acknowledged.iter().copied().filter(is_lost).collect();

        let Self { writes, refused, unknown, .. } = self;
        let pause = self.longest_pause();
        println!("{writes} acknowledged, {} lost, {refused} refused, {unknown} unknown, pause {pause:.1?}", lost.len());
        lost
    }

    /// The acknowledged steps of [`Load::of_keys`] whose keys this client's server lacks.
    pub fn lost_keys(&self, prefix: &str, mut client: Client) -> Vec<Step> {
        self.lost(prefix, texts(&client.call(&["KEYS", &format!("{prefix}*")])))
    }
}

/// A running load. It stops when it is dropped. A panic in one of its steps fails the test.
pub struct Load {
    is_stopped: Arc<AtomicBool>,
    record: Arc<Mutex<Record>>,
    thread: Option<JoinHandle<()>>,
}

impl Load {
    /// Calls `step` with 0, 1, 2 and so on. A step returns how many of its writes were acknowledged.
    pub fn start(pace: Pace, mut step: impl FnMut(u64) -> Result<u64, Failure> + Send + 'static) -> Self {
        let mut load = Self { is_stopped: Arc::default(), record: Arc::default(), thread: None };
        let is_stopped = load.is_stopped.clone();
        let record = load.record.clone();

        load.thread = Some(thread::spawn(move || {
            let began = Instant::now();
            for number in (0..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                let outcome = step(number);

                let mut record = record.lock().unwrap();
                match outcome {
                    Ok(writes) => {
                        record.writes += writes;
                        record.acknowledged.push(Step { number, at: Instant::now() });
                    }
                    Err(Failure::Refused) => record.refused += 1,
                    Err(Failure::Unknown) => record.unknown += 1,
                }
                drop(record);

                thread::sleep(match pace {
                    Pace::PauseMs(ms) if outcome.is_ok() => Duration::from_millis(ms),
                    Pace::PauseMs(ms) => Duration::from_millis(ms).max(RETRY_PAUSE),
                    Pace::PerSecond(rate) => {
                        Duration::from_micros((number + 1) * 1_000_000 / rate).saturating_sub(began.elapsed())
                    }
                });
            }
        }));
        load
    }

    /// Sets key after key, each named by `prefix` and the step's number.
    pub fn of_keys(pace: Pace, prefix: &str, mut client: Reconnecting) -> Self {
        let prefix = prefix.to_owned();
        Self::start(pace, move |number| client.write(&["SET", &format!("{prefix}{number}"), "1"]))
    }

    /// How many writes have been acknowledged.
    pub fn writes(&self) -> u64 {
        self.record.lock().unwrap().writes
    }

    /// The record so far.
    pub fn record(&self) -> Record {
        self.record.lock().unwrap().clone()
    }

    /// Waits until so many more writes are acknowledged.
    #[track_caller]
    pub fn wait_for_more(&self, writes: u64) {
        self.wait_for_more_within(PATIENCE, writes);
    }

    /// Waits for at most `limit` until so many more writes are acknowledged.
    #[track_caller]
    pub fn wait_for_more_within(&self, limit: Duration, writes: u64) {
        let wanted = self.writes() + writes;
        let has_failed = || self.thread.as_ref().is_some_and(JoinHandle::is_finished);
        let has_progressed = holds_within(limit, || has_failed() || self.writes() >= wanted);

        assert!(!has_failed(), "a step of the load has panicked");
        assert!(has_progressed, "the load is stuck at {} of {wanted} writes", self.writes());
    }

    /// Stops after the step that is under way.
    pub fn stop(self) -> Record {
        let record = self.record.clone();
        drop(self);
        std::mem::take(&mut *record.lock().unwrap())
    }

    /// Runs `work`, and then stops.
    pub fn during(self, work: impl FnOnce(&Self)) -> Record {
        work(&self);
        self.stop()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);

        let Some(thread) = self.thread.take() else { return };
        if let Err(cause) = thread.join()
            && !thread::panicking()
        {
            panic::resume_unwind(cause);
        }
    }
}

/// A load that adds the number of each step to the set `numbers`.
pub struct Counter {
    load: Load,
    patience: Duration,
}

impl Counter {
    /// After an error it tries the next of these servers.
    pub fn among(servers: &[&Server]) -> Self {
        Self::start(Reconnecting::among(servers.iter().map(|server| server.port).collect()), 1, PATIENCE)
    }

    pub fn start(mut client: Reconnecting, pause_ms: u64, patience: Duration) -> Self {
        let add = move |number: u64| client.write(&["SADD", "numbers", &number.to_string()]);
        let counter = Self { load: Load::start(Pace::PauseMs(pause_ms), add), patience };
        counter.wait_for_more();
        counter
    }

    #[track_caller]
    pub fn wait_for_more(&self) {
        self.load.wait_for_more_within(self.patience, 20);
    }

    /// Waits for more writes, and checks that `stored` has all numbers that were ever acknowledged. Returns how many those are.
    #[track_caller]
    pub fn check(&self, stored: impl FnOnce() -> Vec<String>) -> usize {
        self.wait_for_more();
        let record = self.load.record();
        let lost = record.lost("", stored());
        assert!(lost.is_empty(), "lost: {lost:?}");
        record.acknowledged.len()
    }

    /// Stops once writes flow, and finds each acknowledged one on the primary.
    #[track_caller]
    pub fn assert_none_lost(self, primary: &Server) {
        self.wait_for_more();
        assert_eq!(self.load.stop().lost("", texts(&primary.call(&["SMEMBERS", "numbers"]))).len(), 0);
    }

    /// The longest time between two acknowledgements, of which the second came after `since`.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        self.load.record().longest_pause_since(since)
    }
}

/// A client that keeps to a server while that takes its writes, and looks for another one after each failure.
pub struct Reconnecting {
    connect: Box<dyn FnMut(usize) -> Option<Client> + Send>,
    attempts: usize,
    client: Option<Client>,
}

impl Reconnecting {
    /// `connect` gets the number of its earlier calls.
    pub fn new(connect: impl FnMut(usize) -> Option<Client> + Send + 'static) -> Self {
        Self { connect: Box::new(connect), attempts: 0, client: None }
    }

    /// Tries these ports in turn.
    pub fn among(ports: Vec<u16>) -> Self {
        Self::new(move |attempt| Client::tcp(ports[attempt % ports.len()]).ok())
    }

    /// Asks the sentinel on this port for the primary.
    pub fn by_sentinel(port: u16) -> Self {
        Self::new(move |_| {
            let named = Client::tcp(port).ok()?.try_call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]).ok()?;
            Client::tcp(texts(&named)[1].parse().ok()?).ok()
        })
    }

    /// Runs `requests` once, and returns the acknowledgement.
    pub fn exchange(&mut self, requests: impl FnOnce(&mut Client) -> io::Result<Value>) -> Result<Value, Failure> {
        if self.client.is_none() {
            self.client = (self.connect)(self.attempts);
            self.attempts += 1;
        }

        let mut client = self.client.take().ok_or(Failure::Refused)?;
        let reply = acknowledgement(requests(&mut client))?;
        self.client = Some(client);
        Ok(reply)
    }

    /// Sends one write, as a step of a load.
    pub fn write(&mut self, words: &[&str]) -> Result<u64, Failure> {
        self.exchange(|client| client.try_call(words)).map(|_| 1)
    }
}
