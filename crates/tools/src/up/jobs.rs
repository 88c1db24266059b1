//! The second writer of `--quorum`, which counts the writes that a failover doubled, and the errors that it caused.
//! It also publishes the numbers that `subscriber.rs` listens to.
//!
//! It behaves as a client library does: it pipelines writes through the proxy, and sends the unanswered ones again after
//! a closed connection. Each write appends its own number to a list, so the list shows what has run twice:
//!
//! ```text
//!   RPUSH up:jobs 7 ─► closed, so again: RPUSH up:jobs 7 ─► 3        one error
//!   LRANGE up:jobs  ─► 6 7 7                                         one write doubled
//! ```

use super::failover::Harm;
use super::load::Shared;
use super::nodes::Endpoint;
use super::state::Event;
use super::subscriber::{CHANNEL, Tally};
use super::threads::Sender;
use client::{Connection, Pipeline};
use resp::Value;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const LIST: &str = "up:jobs";
/// How many writes a pipeline has.
const BATCH: u64 = 5;
/// The pause after each pipeline, and before a new connection.
const PAUSE: Duration = Duration::from_millis(10);
/// After so many writes the list is checked and emptied.
const UNCHECKED_MAX: u64 = 500;
/// Harm after which the same primary serves for this long belongs to no failover.
const CALM_TIME: Duration = Duration::from_secs(5);

/// Writes while the load is switched on.
pub fn run(proxy: &Endpoint, shared: &Shared, tally: &Tally, events: &Sender) {
    let mut writer =
        Writer { proxy, tally, connection: None, number: 0, harm: Harm::default(), harmed: Instant::now() };
    let mut counted_port = 0;
    loop {
        std::thread::sleep(PAUSE);
        // All writes that the old primary has left unanswered precede the next pipeline.
        let port = shared.primary.load(Ordering::Relaxed);
        if port == 0 || !shared.is_on.load(Ordering::Relaxed) {
            continue;
        }

        let errors = writer.harm.errors;
        writer.push();
        if port != counted_port || writer.harm.errors > errors || writer.number.is_multiple_of(UNCHECKED_MAX) {
            // There is no count yet, so the next round tries again.
            let Some(()) = writer.check() else { continue };
        }

        if port != counted_port {
            events.send(Event::Harmed { port, harm: std::mem::take(&mut writer.harm) });
            counted_port = port;
        } else if writer.harmed.elapsed() > CALM_TIME {
            writer.harm = Harm::default();
        }
    }
}

struct Writer<'a> {
    proxy: &'a Endpoint,
    tally: &'a Tally,
    connection: Option<Connection>,
    /// The last number that was sent.
    number: u64,
    /// What has not been reported yet.
    harm: Harm,
    /// When that grew last.
    harmed: Instant,
}

impl Writer<'_> {
    fn push(&mut self) {
        let numbers = self.number + 1..=self.number + BATCH;
        self.number += BATCH;

        let mut commands: Vec<_> =
            numbers.map(|number| vec!["RPUSH".into(), LIST.into(), number.to_string()]).collect();
        commands.push(vec!["PUBLISH".into(), CHANNEL.into(), (self.number / BATCH).to_string()]);
        self.call(&commands);
    }

    /// Counts the numbers that the list has more than once, and empties it. Also takes the count of missed messages.
    /// `None` if the list cannot be read, or the subscriber is not back yet.
    fn check(&mut self) -> Option<()> {
        let missed = self.tally.take_missed(self.number / BATCH)?;
        if missed > 0 {
            self.harm.missed += missed;
            self.harmed = Instant::now();
        }

        let replies = self.call(&[["LRANGE", LIST, "0", "-1"].map(String::from).into()]);
        let Value::Array(numbers) = &replies[0] else { return None };

        // A list that stays is counted by the next check.
        let replies = self.call(&[["DEL", LIST].map(String::from).into()]);
        let Value::Int(_) = &replies[0] else { return None };

        let distinct: BTreeSet<_> = numbers.iter().map(Value::as_bytes).collect();
        if distinct.len() < numbers.len() {
            self.harm.doubled += (numbers.len() - distinct.len()) as u64;
            self.harmed = Instant::now();
        }
        Some(())
    }

    /// Sends the commands until each has a reply. A closed connection and an error reply count as one error each.
    fn call(&mut self, commands: &[Vec<String>]) -> Vec<Value> {
        let mut replies = Vec::new();
        let mut errors = 0;
        while self.send(&commands[replies.len()..], &mut replies).is_err() {
            errors += u64::from(self.connection.take().is_some());
            std::thread::sleep(PAUSE);
        }

        errors += replies.iter().filter(|reply| matches!(reply, Value::Error(_))).count() as u64;
        if errors > 0 {
            self.harm.errors += errors;
            self.harmed = Instant::now();
        }
        replies
    }

    fn send(&mut self, commands: &[Vec<String>], replies: &mut Vec<Value>) -> io::Result<()> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            // The proxy bounds the wait for a primary.
            None => self.connection.insert(self.proxy.connect(None)?),
        };

        connection.write_all(&Pipeline::of::<String>(commands).bytes)?;
        for _ in commands {
            replies.push(connection.reply()?);
        }
        Ok(())
    }
}
