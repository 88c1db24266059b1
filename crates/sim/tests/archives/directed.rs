//! An archiver that a test drives step by step, and whose objects are stored at the end.

use archive::object::Writer;
use archive::{Action, Archiver, FileId, Name, Now, Origin, Position, Scope, Settings, ShardId};
use sim::archives::Memory;
use std::collections::BTreeMap;

pub const WRITE: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
const STEP_MS: i64 = 250;

pub fn time(step: i64) -> Now {
    Now { ms: 1_000_000 + step * STEP_MS, steady_ms: step * STEP_MS, agrees_with_system: true }
}

pub struct Directed {
    pub core: Archiver,
    store: Memory,
}

impl Directed {
    pub fn new(scope: Scope) -> Self {
        let settings =
            Settings { scope, spool_bytes: 1 << 20, segment_ms: 1000, base_ms: i64::MAX, is_command: |_| true };
        Self { core: Archiver::new(settings, time(0), &[]), store: Memory::new(1) }
    }

    /// Adds a shard, with a base at this position.
    pub fn add_shard(&mut self, now: Now, shard: ShardId, position: Position) {
        let base = self.core.name_base(now.ms, position, Some(position));
        let name = Name::Base(base);
        let mut writer = Writer::default();
        self.store.put(&name, [writer.snapshot(b"REDIS"), writer.finish(&name)].concat()).unwrap();

        self.core.add_shard(now, shard, None);
        self.core.handle_base(now, shard, &base, 1, Origin::Link);
    }

    pub fn stop(mut self, now: Now) -> Memory {
        self.core.handle_stop(now);
        self.into_store()
    }

    /// The objects that are complete while the archiver still runs.
    pub fn into_store(mut self) -> Memory {
        let mut drafts: BTreeMap<FileId, Vec<u8>> = BTreeMap::new();
        for action in self.core.take_actions() {
            match action {
                Action::Append { draft, bytes } => drafts.entry(draft).or_default().extend(bytes),
                Action::Seal { draft, name, .. } => self.store.put(&name, drafts.remove(&draft).unwrap()).unwrap(),
                Action::Truncate { .. } | Action::Remove { .. } => {
                    unreachable!("no link breaks, and nothing is uploaded")
                }
            }
        }
        self.store
    }
}

/// The first run dies before it has stored a note, and the server at its address is retired. Only the operator can then
/// tell the next run where the group is.
#[test]
fn a_new_archive_is_given_the_address_of_a_running_server() {
    sim::kinds::must_hold("archives", 77_003_512..=77_003_512);
}

/// The promoted primary is down when the first run begins, and only its followers show the later epoch.
#[test]
fn a_new_archive_does_not_begin_with_an_abandoned_site() {
    sim::kinds::must_hold("archives", 80_060_051..=80_060_051);
}

/// The store takes the merged cuts and loses its answer. Retention in the same round must keep what those cuts need.
#[test]
fn merged_cuts_whose_upload_seems_to_fail_keep_all_their_moments() {
    sim::kinds::must_hold("archives", 80_060_266..=80_060_266);
}
