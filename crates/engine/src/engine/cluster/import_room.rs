//! Whether the keys of an atomic move fit into its target.
//!
//! Imported keys cannot be evicted until the move has ended, so all eviction falls on the target's own keys, whoever's write causes it.
//! The imports together therefore get the free memory and only a share of what the policy could evict. A source announces the size of
//! its keys before it sends them, so that a move that is too large fails while nothing has been evicted.
//!
//! A server with `group-shard` promises to lose no write, so its imports get only free memory.

use super::Cluster;
use crate::clients::ClientFlags;
use crate::commands::options::is;
use crate::engine::core::Core;
use crate::error::Error;
use crate::table::request::Request;
use base::shard::MOVE_FILL_PERCENT;
use base::slots::SlotSet;
use keyspace::Snapshot;
use options::values::MaxMemoryPolicy::{self, *};
use persist::{Sink, SinkError};
use resp::Args;
use spec::Flags;
use std::collections::BTreeMap;

/// The share of the evictable data that an announced size may displace. A full cache that shrinks from three shards to two needs half.
const ANNOUNCED_PERCENT: usize = 75;
/// The share up to which such an import may then grow. To fail this late is the worst outcome, so it leaves a margin for the estimate.
const ACCEPTED_PERCENT: usize = 90;
/// The share for a source that announces nothing, as Valkey. It is what a move that is too large costs.
const UNANNOUNCED_PERCENT: usize = 10;
/// The share of `maxmemory` up to which an import into a shard may grow. It ends before the next write would evict.
const SHARD_ACCEPTED_PERCENT: u64 = 98;

/// Precedes the bytes in an argument of `CLUSTER SYNCSLOTS CAPA`, which Valkey ignores.
const SIZE_PREFIX: &str = "memory=";
/// The source tells the sum so far after this many keys, so that the stream is never silent for long.
const KEYS_PER_ANNOUNCEMENT: usize = 100_000;

/// Writes the messages that tell a target how much memory the keys of these slots take. It reads all of them, since a sample would
/// miss a few large keys.
///
/// # Errors
/// Those of the sink.
pub fn announce_size(snapshot: &Snapshot, slots: &SlotSet, sink: &mut dyn Sink) -> Result<(), SinkError> {
    let mut announce = |bytes: usize| {
        let (size, mut message) = (format!("{SIZE_PREFIX}{bytes}"), Vec::new());
        resp::encode_command(&mut message, ["CLUSTER", "SYNCSLOTS", "CAPA", &size].into_iter().map(str::as_bytes));
        sink.write(&message)
    };
    let (mut bytes, mut untold_keys) = (0, 0);
    for db in snapshot.dbs() {
        let overhead = db.overhead_per_key();
        for range in slots.ranges() {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                let next = db.scan_slots(&range, from, KEYS_PER_ANNOUNCEMENT, |entry| {
                    bytes += entry.rough_memory_usage() + overhead;
                    untold_keys += 1;
                });
                cursor = (next != 0).then_some(next);
                if untold_keys >= KEYS_PER_ANNOUNCEMENT {
                    announce(bytes)?;
                    untold_keys = 0;
                }
            }
        }
    }
    announce(bytes)
}

/// The size in a request of `CLUSTER SYNCSLOTS`, if it has one.
fn announced_size(args: &Args) -> Option<usize> {
    let mut words = args.iter_from(2);
    words.next().filter(|word| is(word, "CAPA"))?;
    let digits = words.find_map(|word| word.strip_prefix(SIZE_PREFIX.as_bytes()))?;
    base::num::parse_i64(digits)?.try_into().ok()
}

/// The memory of one import, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    announced: Option<usize>,
    taken: usize,
}

impl Size {
    fn needed(self) -> usize {
        self.taken.max(self.announced.unwrap_or(0))
    }

    fn to_come(self) -> usize {
        self.needed() - self.taken
    }
}

/// The target's own data before the imports displaced any.
#[derive(Clone, Copy, Debug)]
struct OwnData {
    bytes: usize,
    evictable_bytes: usize,
    /// `maxmemory` and its policy at that time.
    settings: (usize, MaxMemoryPolicy),
    /// `evicted_keys` at that time.
    evicted_keys: u64,
}

/// The memory of all running imports.
#[derive(Debug, Default)]
pub(super) struct ImportRoom {
    /// By the id of the stream's client.
    sizes: BTreeMap<u64, Size>,
    own: Option<OwnData>,
}

impl ImportRoom {
    /// A write of this import has changed the memory in use.
    pub(super) fn note_write(&mut self, id: u64, bytes_before: usize, bytes_after: usize) {
        let size = self.sizes.entry(id).or_default();
        size.taken = (size.taken + bytes_after).saturating_sub(bytes_before);
    }

    /// The keys of this import become the target's own, or are deleted. One that brought none leaves the others' share as it is.
    pub(super) fn end(&mut self, id: u64) {
        if self.sizes.remove(&id).is_some_and(|size| size.taken > 0) || self.sizes.is_empty() {
            self.own = None;
        }
    }
}

impl Cluster {
    /// The error for a request of an import stream that shows that the import does not fit. It must be asked before anything is evicted.
    #[cold]
    pub(crate) fn shortage_of_import(&mut self, core: &mut Core, request: &Request) -> Option<Error> {
        let client = core.clients.client();
        if client.flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
            return None;
        }
        if request.command.flags.has(Flags::CONTROLS_IMPORT) {
            let (id, bytes) = (client.id, announced_size(request.args)?);
            let size = self.moves.room.sizes.entry(id).or_default();
            let wanted = Size { announced: Some(bytes), ..*size };
            let shortage = if must_not_evict(core) {
                let others = self.moves.room.sizes.iter().filter(|(other, _)| **other != id);
                let to_come = others.map(|(_, size)| size.to_come()).fold(wanted.to_come(), usize::saturating_add);
                if wanted.to_come() > 0 { shortage_of_free_memory(core, to_come, MOVE_FILL_PERCENT) } else { None }
            } else {
                self.shortage(core, wanted, ANNOUNCED_PERCENT)
            };
            // A size that is refused must not make other imports fail.
            if shortage.is_none() {
                self.moves.room.sizes.insert(id, wanted);
            }
            shortage
        } else if request.command.flags.has(Flags::DENYOOM) {
            self.shortage_for_write(core, request.args.raw().len())
        } else {
            None
        }
    }

    /// The error if the running import exceeds its share with so many more bytes.
    pub(super) fn shortage_for_write(&mut self, core: &mut Core, bytes: usize) -> Option<Error> {
        let limit = core.config.maxmemory.get() as usize;
        // Without eviction the write gets the usual error.
        if limit == 0 || core.config.eviction_policy() == NoEviction {
            return None;
        }
        if must_not_evict(core) {
            return shortage_of_free_memory(core, bytes, SHARD_ACCEPTED_PERCENT);
        }

        let mut size = *self.moves.room.sizes.entry(core.clients.client().id).or_default();
        // The own data may have shrunk by itself.
        if self.own_data(core).evicted_keys == core.store.stats.evicted && core.memory_to_come() + bytes <= limit {
            return None;
        }
        size.taken += bytes;
        self.shortage(core, size, if size.announced.is_some() { ACCEPTED_PERCENT } else { UNANNOUNCED_PERCENT })
    }

    /// The error if the imports would displace more than this share of the evictable data, with this size for the running one.
    fn shortage(&mut self, core: &mut Core, size: Size, percent: usize) -> Option<Error> {
        let limit = core.config.maxmemory.get() as usize;
        let id = core.clients.client().id;
        if limit == 0 {
            return None;
        }
        let own = self.own_data(core);
        let mut room =
            limit.saturating_sub(core.memory.overhead_bytes() + own.bytes - own.evictable_bytes / 100 * percent);
        for (_, other) in self.moves.room.sizes.iter().filter(|(other, _)| **other != id) {
            room = room.saturating_sub(other.needed());
        }
        let needed = size.needed();
        if needed <= room {
            return None;
        }
        let eviction = match (own.evictable_bytes, size.announced) {
            (0, _) => "with nothing to evict".into(),
            (_, Some(_)) => format!("if it evicts {percent}% of its evictable data"),
            (_, None) => {
                format!("if it evicts {percent}% of its evictable data, the limit for a source that tells no size")
            }
        };
        Some(Error::new(format!(
            "OOM The slots need at least {needed} bytes, but the target's maxmemory of {limit} leaves room for {room} {eviction}. Raise maxmemory, or move fewer slots"
        )))
    }

    /// It is measured once, and again after a change of the settings.
    fn own_data(&mut self, core: &mut Core) -> OwnData {
        let settings = (core.config.maxmemory.get() as usize, core.config.eviction_policy());
        if let Some(own) = self.moves.room.own.filter(|own| own.settings == settings) {
            return own;
        }
        let imported: usize = self.moves.room.sizes.values().map(|size| size.taken).sum();
        let bytes = core.memory_to_come().saturating_sub(core.memory.overhead_bytes() + imported);
        let keyspace = &core.store.keyspace;
        let rng = &mut core.rng;
        let evictable_bytes = match core.config.eviction_policy() {
            NoEviction => 0,
            AllKeysLru | AllKeysLfu | AllKeysLrm | AllKeysRandom => bytes,
            VolatileLru | VolatileLfu | VolatileLrm | VolatileRandom | VolatileTtl => {
                if keyspace.iter().all(|db| db.expires_len() == db.len()) {
                    bytes
                } else {
                    let hidden = keyspace.hidden().map(|slots| &**slots);
                    bytes.min(keyspace.iter().map(|db| db.volatile_bytes_without(hidden, || rng.next_u64())).sum())
                }
            }
        };
        let own = OwnData { bytes, evictable_bytes, settings, evicted_keys: core.store.stats.evicted };
        *self.moves.room.own.insert(own)
    }
}

/// Whether the policy could evict for an import, and this server's group allows no such loss.
fn must_not_evict(core: &Core) -> bool {
    core.config.shard().is_some() && core.config.maxmemory.get() > 0 && core.config.eviction_policy() != NoEviction
}

/// The error if so many more bytes would fill more than this share of `maxmemory`.
fn shortage_of_free_memory(core: &mut Core, bytes: usize, percent: u64) -> Option<Error> {
    let limit = core.config.maxmemory.get() as usize;
    let allowed = limit / 100 * percent as usize;
    let needed = core.memory_to_come().saturating_add(bytes);
    if needed <= allowed {
        return None;
    }

    Some(Error::new(format!(
        "OOM With the slots the target would hold at least {needed} bytes, which is over {percent}% of its \
         maxmemory of {limit}. A shard of a group evicts nothing for a move. Raise maxmemory, or move fewer slots"
    )))
}
