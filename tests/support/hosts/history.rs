//! What the clients did and saw, and the verdict on it.
//!
//! Each write appends a number of its own to one of many keys. A value therefore lists its writes in their order, and a write
//! that was lost cannot hide behind a later one. Keys are independent, so porcupine checks each key's short history by itself.

use porcupine_rs::{Model, Operation, check_operations};
use resp::Value;
use std::time::{Duration, Instant};

/// The number of keys.
pub const KEYS: usize = 1000;
/// The digits of a write's number in a value.
pub const DIGITS: usize = 8;

/// A command with its result. A command that was answered with an error did not run, so it has no place in a history.
#[derive(Clone, Debug)]
pub enum Step {
    /// An acknowledged write, and how many writes the key then had.
    Appended { number: u32, count: usize },
    /// A write whose connection was closed or timed out. It may run at any later time, or never.
    Unknown { number: u32 },
    /// A read, and the writes that it saw.
    Read(Vec<u32>),
}

impl Step {
    /// The read that gave this reply.
    pub fn read(reply: &Value) -> Self {
        let bytes = match reply {
            Value::Bulk(bytes) => &bytes[..],
            Value::Null => &[],
            other => panic!("a read gave {other:?}"),
        };
        Self::Read(bytes.chunks(DIGITS).map(|digits| str::from_utf8(digits).unwrap().parse().unwrap()).collect())
    }
}

/// One command of a client.
#[derive(Clone, Debug)]
pub struct Call {
    pub key: usize,
    pub step: Step,
    /// The host of the server.
    pub host: usize,
    pub sent: Instant,
    /// When the reply came, or the client gave up.
    pub ended: Instant,
}

/// The sequential specification of one key.
#[derive(Clone, Debug)]
struct Key;

impl Model for Key {
    type State = Vec<u32>;
    type Op = Step;
    type Metadata = ();

    fn init() -> Vec<u32> {
        Vec::new()
    }

    fn step(writes: &Vec<u32>, step: &Step) -> (bool, Vec<u32>) {
        let with = |number: u32| [&writes[..], &[number]].concat();
        match step {
            Step::Appended { number, count } => (*count == writes.len() + 1, with(*number)),
            Step::Unknown { number } => (true, with(*number)),
            Step::Read(seen) => (seen == writes, writes.clone()),
        }
    }
}

/// The calls of all clients, in any order.
#[derive(Debug)]
pub struct History(pub Vec<Call>);

impl History {
    /// The acknowledged writes.
    pub fn acknowledged(&self) -> impl Iterator<Item = &Call> {
        self.0.iter().filter(|call| matches!(call.step, Step::Appended { .. }))
    }

    /// How many acknowledged writes are missing in these reads, one of each key in the keys' order.
    pub fn lost(&self, last_reads: &[Call]) -> usize {
        let is_lost = |call: &&Call| match (&call.step, &last_reads[call.key].step) {
            (Step::Appended { number, .. }, Step::Read(seen)) => !seen.contains(number),
            steps => panic!("expected a write and a read: {steps:?}"),
        };
        self.acknowledged().filter(is_lost).count()
    }

    /// The longest time without an acknowledged write.
    pub fn longest_gap(&self) -> Duration {
        let mut times: Vec<Instant> = self.acknowledged().map(|call| call.ended).collect();
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// The calls of the first key that is not linearizable, one a line.
    pub fn violation(&self) -> Option<String> {
        let start = self.0.iter().map(|call| call.sent).min()?;
        let operation = |call: &&Call| Operation::<Key> {
            client_id: None,
            call_time: (call.sent - start).as_nanos() as i64,
            // A write that never ran is linearized after everything else, where nobody sees it.
            return_time: match call.step {
                Step::Unknown { .. } => i64::MAX,
                Step::Appended { .. } | Step::Read(_) => (call.ended - start).as_nanos() as i64,
            },
            op: call.step.clone(),
            metadata: None,
        };
        let mut calls: Vec<&Call> = self.0.iter().collect();
        calls.sort_by_key(|call| (call.key, call.sent));
        let mut keys = calls.chunk_by(|a, b| a.key == b.key);
        let wrong = keys.find(|calls| !check_operations(&calls.iter().map(operation).collect::<Vec<_>>()))?;
        let line = |call: &&Call| {
            let Call { key, step, host, sent, ended } = call;
            format!("key {key}, host {host}, {:?} to {:?}: {step:?}\n", *sent - start, *ended - start)
        };
        Some(wrong.iter().map(line).collect())
    }
}
