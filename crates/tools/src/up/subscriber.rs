//! The subscriber of `--quorum`, which counts the messages that a failover has kept from it.
//!
//! It listens through the proxy, and subscribes again after a closed connection, as a client library does. Each message
//! is the next number, so a gap shows what it has missed.

use super::nodes::Endpoint;
use client::Connection;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

/// The channel of the messages.
pub const CHANNEL: &str = "up:news";
/// The pause before a new connection.
const PAUSE: Duration = Duration::from_millis(10);
/// How long the publisher waits for the subscriber to get its last message.
const PATIENCE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
struct Count {
    /// The highest number that has arrived.
    last: Option<u64>,
    missed: u64,
}

/// What the subscriber has got.
#[derive(Debug, Default)]
pub struct Tally {
    count: Mutex<Count>,
    has_grown: Condvar,
}

impl Tally {
    fn lock(&self) -> MutexGuard<'_, Count> {
        self.count.lock().expect("no thread panics with the count")
    }

    fn note(&self, number: u64) {
        let mut count = self.lock();
        count.missed += count.last.map_or(0, |last| number.saturating_sub(last + 1));
        count.last = count.last.max(Some(number));
        self.has_grown.notify_all();
    }

    /// How many messages up to this number were missed since the last call. `None` unless that one arrives soon.
    pub fn take_missed(&self, number: u64) -> Option<u64> {
        let is_behind = |count: &mut Count| count.last < Some(number);
        let (mut count, wait) = self.has_grown.wait_timeout_while(self.lock(), PATIENCE, is_behind).ok()?;
        if wait.timed_out() { None } else { Some(std::mem::take(&mut count.missed)) }
    }
}

/// Listens until the program ends.
pub fn run(proxy: &Endpoint, tally: &Tally) {
    loop {
        // Whatever ends a connection, the gap in the numbers shows its cost.
        let _ = proxy.connect(None).and_then(|connection| listen(connection, tally));
        std::thread::sleep(PAUSE);
    }
}

fn listen(mut connection: Connection, tally: &Tally) -> io::Result<()> {
    connection.send(&["SUBSCRIBE", CHANNEL])?;
    loop {
        let reply = connection.reply()?;
        let [_, _, payload] = reply.elements() else { return Err(io::ErrorKind::InvalidData.into()) };
        if let Some(number) = payload.as_bytes().and_then(base::num::parse_i64) {
            tally.note(number.unsigned_abs());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_gaps_after_the_first_message_count_and_each_counts_once() {
        let tally = Tally::default();
        for number in [5, 6, 9, 9, 8, 10, 12] {
            tally.note(number);
        }

        assert_eq!(tally.take_missed(12), Some(3));
        assert_eq!(tally.take_missed(12), Some(0));
    }
}
