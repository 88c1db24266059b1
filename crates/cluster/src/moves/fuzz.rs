//! What the fuzz target `syncslots` runs.

use super::{JobEvent, JobId, Message, MoveEvent, tracking};
use crate::api::{Caller, Event, Facts, LinkId, Millis, Settings};
use crate::cluster::Cluster;
use crate::formats::file::NodesFile;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::slots::SlotSet;

struct NoKeys;

impl Facts for NoKeys {
    fn has_keys(&self) -> bool {
        false
    }

    fn has_keys_in(&self, _: u16) -> bool {
        false
    }

    fn send_buffer(&self, _: LinkId) -> (usize, usize) {
        (0, 0)
    }
}

/// Gives each line to a node as `CLUSTER SYNCSLOTS`, on the stream of its last job, or else as a subcommand of `CLUSTER`. `@` stands for
/// the other node's id. A message that is read is written back with the same content, and without the bus no line changes the node's slots.
///
/// # Panics
/// If not.
pub fn fuzz_syncslots(data: &[u8]) {
    let (me, other) = ("a".repeat(40), "b".repeat(40));
    let file = format!(
        "{me} 192.0.2.1:1@2 myself,master - 0 0 1 connected 0-99\n{other} 192.0.2.2:1@2 master - 0 0 2 connected 100-16383\n\
         vars currentEpoch 2 lastVoteEpoch 0\n"
    );
    let mut now = Millis { monotonic: 1, wall: 1 };
    let mut node = Cluster::new(now, Settings::default(), NodesFile::parse(file.as_bytes(), false).ok(), [7; 32]);
    node.handle(now, Event::Loaded { slots_with_keys: &SlotSet::default(), offset: 1 });
    let mut job = JobId(1);
    for line in String::from_utf8_lossy(data).replace('@', &other).lines().take(64) {
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        tracking::read_list(line);
        let event = match (Message::parse(&words), line) {
            (Ok(message), _) => {
                let written = message.words();
                let again = Message::parse(&written.iter().map(String::as_bytes).collect::<Vec<_>>());
                assert_eq!(again.as_ref(), Ok(&message));
                match node.establish(now, &words) {
                    Ok(id) => {
                        job = id;
                        JobEvent::Emptied
                    }
                    Err(_) => JobEvent::Message(message),
                }
            }
            (Err(_), "opened") => JobEvent::Opened,
            (Err(_), "accepted") => JobEvent::Accepted,
            (Err(_), "emptied") => JobEvent::Emptied,
            (Err(_), "broken") => JobEvent::Broken(String::new()),
            (Err(_), _) => {
                if line.to_ascii_lowercase().split(' ').next().is_some_and(|name| name.contains("migrat")) {
                    node.command(now, Caller::default(), &words, &NoKeys);
                }
                JobEvent::Unsent(0)
            }
        };
        now.monotonic += 10 * line.len() as u64;
        node.handle(now, Event::Move(MoveEvent::Job(job, event)));
        while node.poll().is_some() {}
        assert_eq!(*node.myself().slots(), (0..100).collect());
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/syncslots")).unwrap();
        assert!(files.map(|file| super::fuzz_syncslots(&std::fs::read(file.unwrap().path()).unwrap())).count() > 0);
    }
}
