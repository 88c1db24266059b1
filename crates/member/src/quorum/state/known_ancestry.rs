//! The ancestry of a member's own data (rule 44).
//!
//! An ancestry leaves no primary out, since a member may drop what follows the last common one. So it begins anew after
//! a primary of an earlier release, which names no ID. It also begins anew with `FORCE`, which may lose committed writes.

use super::affiliation::Affiliation;
use crate::quorum::formats::ancestry::{Ancestry, AncestryEntry};
use crate::quorum::formats::record::{Id, Record};
use repl::mutants::{Mutant, breaks};
use repl::{Node, ReplicationId};

/// The last ancestry in the data. It counts only while the last record is of its epoch.
#[derive(Debug, Default)]
pub struct KnownAncestry(Option<AncestryEntry>);

impl KnownAncestry {
    /// The ancestry of the data, unless the data has no position, or a later primary has named none.
    pub fn get(&self, affiliation: &Affiliation, node: &Node) -> Option<&AncestryEntry> {
        affiliation.position(node)?;
        self.of(affiliation.record()?)
    }

    /// The ancestry of this record's epoch.
    pub fn of(&self, record: &Record) -> Option<&AncestryEntry> {
        self.0.as_ref().filter(|entry| entry.group == record.group && entry.ancestry.epoch() == record.epoch)
    }

    /// Takes an entry from the stream or from a full sync.
    pub fn adopt(&mut self, text: &str) {
        self.0 = AncestryEntry::parse(text);
    }

    /// Takes the last entry of files whose data has the replication ID `id`.
    ///
    /// Under another ID than the entry's, the files may end in writes from outside the group. Leaving a group costs the
    /// voter ID, so a server whose record still lists it has no such writes.
    pub fn recall(&mut self, text: Option<&str>, id: ReplicationId, is_listed: bool) {
        self.0 = text.and_then(AncestryEntry::parse).filter(|entry| is_listed || entry.ancestry.id() == id);
    }

    pub fn forget(&mut self) {
        self.0 = None;
    }

    /// The node has founded a group, or has founded it again, and is about to append the first record of `epoch`.
    pub fn begin(&mut self, group: Id, epoch: u64, node: &Node) {
        self.0 = Some(AncestryEntry { group, ancestry: Ancestry::new(epoch, node.history().id) });
    }

    /// The node has won `epoch`, and has just taken its new replication ID. `last` is the last record in its data.
    pub fn extend(&mut self, last: &Record, epoch: u64, node: &Node) {
        let ancestry = match self.of(last) {
            Some(old) if !breaks(Mutant::QuorumKeepsOneFormerId) => {
                old.ancestry.continued(last.epoch, node.offset(), epoch, node.history().id)
            }
            Some(_) | None => Ancestry::of_history(epoch, node.history()),
        };
        self.0 = Some(AncestryEntry { group: last.group, ancestry });
    }

    /// The furthest point that the data shares with a source's stream, if the replication IDs prove one.
    pub fn shared_with(&self, source: &Ancestry, affiliation: &Affiliation, node: &Node) -> Option<aof::Position> {
        let (id, offset) = node.lineage().position()?;
        let mut histories = vec![aof::Position { id, offset }];

        // The present ID may be that of a winner whose record has reached nobody.
        if let Some(AncestryEntry { ancestry, .. }) = self.get(affiliation, node) {
            histories.push(aof::Position { id: ancestry.id(), offset });
            histories.extend(ancestry.forks());
        }
        source.last_shared(histories.into_iter())
    }
}
