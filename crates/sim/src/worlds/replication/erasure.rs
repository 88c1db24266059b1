//! The invariant of full syncs in all worlds: no data that exists nowhere else is erased without an operator's word.
//!
//! It is judged by the writes in the data, not by positions. A third server's copy is no excuse, because the replica cannot know of it,
//! and the same primary may be replacing that one too.
//!
//! A copy that may be left out for lack of room is judged as if it were: the full sync must erase no more than it says.

use crate::replication::{Data, Tree, WRITE_BYTES_MIN};
use member::Reception;
use repl::OldData;
use std::collections::BTreeSet;

/// The data that one full sync replaces.
#[derive(Clone, Copy, Debug)]
pub struct Replaced {
    /// What neither a kept copy nor an operator's word covers.
    exposed: Data,
    needs_disk: bool,
    /// The data whose copy may be left out, and the bytes of its stream that the primary is said to lack.
    dispensable: Option<(Data, u64)>,
}

impl Replaced {
    pub const NOTHING: Self = Self { exposed: Data::EMPTY, needs_disk: false, dispensable: None };

    /// A full sync begins. `unloaded` is what an unfinished one has left in the data file.
    pub fn new(memory: Data, unloaded: Option<Data>, begun: &Reception, is_ordered: bool) -> Self {
        let sync = &begun.sync;
        let is_kept = match sync.to_keep {
            // The copy is written when the new data is whole, so the old data has to last until then.
            Some(repl::AtRisk::Memory) => unloaded.is_none() && sync.old_data != OldData::Dropped,
            Some(repl::AtRisk::DataFile) => memory == Data::EMPTY,
            None => false,
        };
        let old = unloaded.unwrap_or(memory);
        let exposed = if is_kept || is_ordered { Data::EMPTY } else { old };

        let needs_disk = sync.to_keep.is_some();
        let may_skip = needs_disk && begun.is_copy_dispensable;
        let dispensable = if may_skip { Some((old, sync.lacking_bytes.unwrap_or(0))) } else { None };
        Self { exposed, needs_disk, dispensable }
    }

    /// The data that a rollback replaces. Its cut file is no copy, since it is soon deleted.
    pub fn by_rollback(memory: Data) -> Self {
        Self { exposed: memory, ..Self::NOTHING }
    }

    /// Whether the sync fails if no file can be written.
    pub fn needs_disk(self) -> bool {
        self.needs_disk
    }

    /// The violation, if `new` lacks a write. Within one commit quorum only the `answered` writes count.
    pub fn judge(self, tree: &Tree, server: usize, new: Data, answered: Option<Data>) -> Option<String> {
        let writes = |data| tree.writes(data).collect::<BTreeSet<u32>>();
        if let Some((old, lacking_bytes)) = self.dispensable {
            let lost = writes(old).difference(&writes(new)).count() as u64;
            if lost * WRITE_BYTES_MIN > lacking_bytes {
                return Some(format!(
                    "server {server} may skip a copy for {lacking_bytes} bytes, which saves {lost} writes"
                ));
            }
        }

        if tree.includes(new, self.exposed) {
            return None;
        }
        let owed = &writes(self.exposed) & &writes(answered.unwrap_or(self.exposed));
        let lost = owed.difference(&writes(new)).count();
        (lost > 0)
            .then(|| format!("data of server {server} is erased without a copy or an operator's word: {lost} writes"))
    }
}
