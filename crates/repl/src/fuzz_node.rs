//! Turns arbitrary bytes into events for a node: sync requests, arbitrary answers from a primary, changes of role, and trimming and
//! spilling of the log. In any order of events the node's invariants hold, and each replica is sent exactly the stream of its history.

use crate::api::settings::Settings;
use crate::api::{Event, ReplicaId, TransferError};
use crate::handover::failover::FailoverRequest;
use crate::node::Node;
use crate::primary::feeding::Feed;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// Clients that may become replicas.
const CLIENTS: u64 = 3;
/// The maximum size of one send.
const FEED_BYTES: usize = 40_000;

/// The fuzzer's input, which chooses each step. It yields zeros after its end.
struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    fn one_in(&mut self, n: u8) -> bool {
        self.byte().is_multiple_of(n)
    }

    fn bytes(&mut self) -> &'a [u8] {
        let len = usize::from(self.byte()).min(self.0.len());
        self.0.split_off(..len).unwrap_or_default()
    }
}

/// A node, and what its log must hold.
struct World {
    node: Node,
    now_ms: i64,
    /// The stream since the log was last restarted, and the position of its first byte.
    stream: Vec<u8>,
    first: u64,
    restarts: u64,
    /// The bytes of the primary's unfinished transaction.
    transaction: Vec<u8>,
    /// Clients that were closed come back under another number.
    numbers: [u64; CLIENTS as usize],
}

/// The entry of the fuzz target `node`.
///
/// # Panics
/// If an invariant does not hold, or a replica is sent anything but the stream.
pub fn fuzz_node(data: &[u8]) {
    let mut choices = Choices(data);
    let backlog_bytes = u64::from(choices.byte()) << 10;
    let mut node = Node::new([7; 20], Settings { backlog_bytes, ..Settings::default() });
    // Skip one unused byte, which the inputs in the corpus have here.
    choices.byte();
    node.begin_to_serve(0);
    let (first, restarts) = (node.log().end(), node.log().restarts());
    let mut world =
        World { node, now_ms: 0, stream: Vec::new(), first, restarts, transaction: Vec::new(), numbers: [0, 1, 2] };
    while !choices.0.is_empty() {
        world.step(&mut choices);
        world.check();
    }
}

impl World {
    fn step(&mut self, choices: &mut Choices) {
        let (what, client) = (choices.byte(), self.client(choices.byte()));
        let (node, now_ms) = (&mut self.node, self.now_ms);
        let attempt = node.attempt();
        match what % 22 {
            0 => {
                self.now_ms += i64::from(choices.byte()) * 50;
                node.handle(self.now_ms, Event::Tick);
            }
            1 if node.lineage().is_recording() => {
                let bytes = choices.bytes().repeat(1 + usize::from(choices.byte()));
                node.record(&bytes);
                self.stream.extend_from_slice(&bytes);
            }
            2 => self.ask(client, choices),
            3 => _ = node.begin_transfer(now_ms, client),
            4 => node.handle(now_ms, Event::TransferEnded { replica: client, result: Ok(1) }),
            5 => {
                let result = Err(TransferError::Failed(String::new()));
                node.handle(now_ms, Event::TransferEnded { replica: client, result });
            }
            6 => {
                let back = i64::from(choices.byte()) - 100;
                node.acknowledge(now_ms, client, node.offset() as i64 - back);
            }
            7 => self.feed(choices.one_in(2)),
            8 => _ = node.trim(),
            9 => {
                // Let the log spill its older blocks to the disk.
                let held = node.log().first_in_memory();
                node.stored(held + u64::from(choices.byte()) * (16 << 10));
            }
            10 => node.forget_client(client),
            11 => node.follow(now_ms, String::from("10.0.0.9"), 6379),
            12 if !node.lineage().is_missing() => node.promote(now_ms),
            13 => node.handle(now_ms, Event::LinkOpened { attempt, identity: Box::default() }),
            14 => node.handle(now_ms, Event::LinkSent { attempt }),
            15 => {
                let bytes = self.say(choices);
                self.node.handle(now_ms, Event::LinkData { attempt, bytes });
            }
            16 => node.handle(now_ms, Event::LinkClosed { attempt, error: None }),
            17 => _ = node.receive_data(now_ms, attempt, choices.one_in(2)),
            18 => _ = choices.one_in(2) && node.data_is_whole(attempt) || node.data_is_built(now_ms, attempt),
            19 if node.is_linked() && node.lineage().position().is_some() => {
                let (bytes, in_transaction) = (choices.bytes(), choices.one_in(3));
                node.receive(bytes, in_transaction);
                self.transaction.extend_from_slice(bytes);
                if !in_transaction {
                    self.stream.append(&mut self.transaction);
                }
            }
            20 => node.handle(now_ms, Event::StreamBroken { what: String::new() }),
            21 => {
                let timeout_ms = Some(i64::from(choices.byte()) * 50 + 1);
                let _ = match choices.byte() % 2 {
                    0 => node.request_failover(now_ms, FailoverRequest { timeout_ms, ..FailoverRequest::default() }),
                    _ => node.request_abort(now_ms),
                };
            }
            _ => {}
        }
    }

    fn client(&self, choice: u8) -> ReplicaId {
        let slot = u64::from(choice) % CLIENTS;
        ReplicaId { number: self.numbers[slot as usize], slot: slot as u32 }
    }

    /// Sends `PSYNC` with a known replication ID or arbitrary bytes, and with an offset near a boundary.
    fn ask(&mut self, client: ReplicaId, choices: &mut Choices) {
        let history = *self.node.history();
        let id = match choices.byte() % 4 {
            0 => history.id.as_str().as_bytes().to_vec(),
            1 => history.second_id.as_str().as_bytes().to_vec(),
            2 => b"?".to_vec(),
            _ => choices.bytes().to_vec(),
        };
        let near = match choices.byte() % 4 {
            0 => self.node.log().first() as i64,
            1 => self.node.log().end() as i64,
            2 => history.second_offset,
            _ => i64::MAX - 255,
        };
        let offset = near.saturating_add(i64::from(choices.byte()) - 100);
        let _ = self.node.psync(self.now_ms, client, "10.0.0.1", &id, offset);
    }

    /// A line of the handshake, or any bytes.
    fn say(&self, choices: &mut Choices) -> Vec<u8> {
        let id = self.node.history().id;
        let line = match choices.byte() % 6 {
            0 => "+PONG\r\n".into(),
            1 => "+OK\r\n".into(),
            2 => alloc::format!("+FULLRESYNC {id} {}\r\n", choices.byte()),
            3 => "+CONTINUE 0123456789abcdef0123456789abcdef01234567\r\n".into(),
            4 => "-NOMASTERLINK\r\n".into(),
            _ => return choices.bytes().to_vec(),
        };
        String::into_bytes(line)
    }

    /// Sends each replica the bytes that it lacks.
    fn feed(&mut self, may_flush: bool) {
        let may_flush = self.node.begin_feeding(self.now_ms, self.now_ms as u64 * 1_000_000) || may_flush;
        self.node.apply_backpressure(self.now_ms);
        let mut last = None;
        while let Some(id) = self.node.next_due(last, may_flush) {
            last = Some(id);
            let cursor = self.node.replicas().get(id).expect("who is due is there").cursor();
            let mut bytes = Vec::new();
            match self.node.feed(id, may_flush, FEED_BYTES, &mut bytes) {
                Feed::Stored { position, len } => {
                    assert!(position == cursor && len <= FEED_BYTES && position >= self.first);
                    self.node.fed(id, len);
                }
                Feed::Bytes { .. } => {
                    let at = (cursor - self.first) as usize;
                    assert!(self.stream[at..].starts_with(&bytes), "a replica is sent something else than the stream");
                }
                Feed::Nothing | Feed::Flush => assert!(bytes.is_empty()),
            }
        }
    }

    fn check(&mut self) {
        while let Some(action) = self.node.poll_action() {
            if let crate::api::Action::CloseReplica(id) | crate::api::Action::CutOff(id) = action {
                self.node.forget_client(id);
                self.numbers[id.slot as usize] += CLIENTS;
            }
        }
        let log = self.node.log();
        if log.restarts() != self.restarts {
            self.restarts = log.restarts();
            self.first = log.end();
            self.stream.clear();
        }
        if self.node.lineage().transaction_len() == 0 {
            self.transaction.clear();
        }
        assert_eq!(log.end(), self.first + self.stream.len() as u64, "the log has another end than the stream");
    }
}

#[cfg(test)]
mod tests {
    extern crate std;

    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_corpus_runs() {
        let folder = std::format!("{}/../../fuzz/corpus/node", env!("CARGO_MANIFEST_DIR"));
        let files: Vec<_> = std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder}: {error}")).collect();
        assert!(!files.is_empty(), "{folder} is empty");
        for file in files {
            fuzz_node(&std::fs::read(file.unwrap().path()).unwrap());
        }
    }

    proptest! {
        #[test]
        fn whatever_happens_a_node_holds_its_invariants(data in prop::collection::vec(any::<u8>(), 0..400)) {
            fuzz_node(&data);
        }
    }
}
