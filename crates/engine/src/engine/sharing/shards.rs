//! Sharing between the shards of a cluster: the changes that the server has to spread, the replies that wait for that, and `SHARED MERGE`.
//!
//! [`shared::spread`] has the rules for whom to send what.

use super::rights::{check_use, proofs_of_names};
use super::{Action, Conditions, Sharing, Use, conflicts, too_large};
use crate::clients::{ClientFlags, ClientKey};
use crate::engine::core::Core;
use crate::error::{Error, Result};
use resp::Args;
use shared::mutants::{Mutant, breaks};
use shared::{Entry, Key, Kind, Reach, Record};

/// The error code of `SHARED MERGE` on a server that shares nothing.
pub const NOT_SHARING: &str = "NOTSHARING";
/// The word after the digest in the reply to `SHARED MERGE`. A node that cannot forget deletions lacks it, and is refused.
pub const FORGETS: &str = "forgets";

/// What a node is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It has no slots, and knows no other node, or with `group-shard` no other shard: it is new, or has been reset.
    Alone,
    /// A primary with `group-shard` that has all slots. Other shards can only join it.
    Whole,
    /// Any other primary.
    Primary,
    /// A replica.
    Replica,
}

/// The reply to a change, while the other shards get that change.
#[derive(Debug)]
pub struct HeldReply {
    client: ClientKey,
    /// The client's number, because its key may go to another client meanwhile.
    number: u64,
    bytes: Vec<u8>,
}

/// A change that the other shards have to get.
#[derive(Debug)]
pub struct ClusterChange {
    /// The keys of its entries.
    pub keys: Vec<Key>,
    /// The reply for [`release_reply`], unless the client could not wait.
    pub reply: Option<HeldReply>,
}

/// A node's part in sharing between shards.
#[derive(Debug, Default)]
pub(super) struct Shards {
    /// The node's id and place, once the server has told them.
    node: Option<(String, Place)>,
    /// The node has been alone, so the versions in its table are another cluster's.
    has_foreign_versions: bool,
    /// Until this time of the steady clock, the table has each change that another shard has acknowledged.
    current_until_ms: i64,
    /// The time of the first tick, Unix milliseconds.
    pub started_ms: Option<i64>,
    /// The keys that the running command has changed.
    pub changed: Vec<Key>,
    /// The changes that the server has not taken yet.
    changes: Vec<ClusterChange>,
}

impl Shards {
    pub fn place(&self) -> Option<Place> {
        self.node.as_ref().map(|(_, place)| *place)
    }
}

impl Sharing {
    /// The cluster's view has changed.
    pub fn set_place(&mut self, id: String, place: Place) {
        let shards = &mut self.shards;
        shards.node = Some((id, place));
        match place {
            Place::Alone => shards.has_foreign_versions = true,
            Place::Whole | Place::Primary => {}
            Place::Replica => shards.has_foreign_versions = false,
        }
    }

    /// What a node does before it joins must not override the cluster's entries.
    pub(super) fn reach(&self) -> Reach {
        match self.shards.node {
            Some((_, Place::Whole | Place::Primary | Place::Replica)) => Reach::Cluster,
            Some((_, Place::Alone)) | None => Reach::Group,
        }
    }

    /// Whether this node is a primary whose entries the other primaries are to get.
    #[inline]
    pub fn spreads_entries(&self, core: &Core) -> bool {
        self.is_on(&Kind::Sharing)
            && !core.store.is_replica
            && !self.shards.has_foreign_versions
            && !core.conditions.any(Conditions::LOADING | Conditions::RECEIVING)
    }

    /// The server renews this in each round, so it runs out during a stall, before the requests that have waited.
    #[inline]
    pub fn set_entries_current_until(&mut self, steady_ms: i64) {
        self.shards.current_until_ms = steady_ms;
    }

    /// Whether this primary may have missed a change of another shard.
    pub(super) fn may_lack_entries(&self, core: &Core) -> bool {
        self.reach() == Reach::Cluster
            && self.spreads_entries(core)
            && core.clock.steady_ms >= self.shards.current_until_ms
    }

    /// Gives the entries of a node that has been alone version 0, so that they stay within its shard and lose against any of the cluster's.
    pub(super) fn demote_foreign_entries(&mut self, core: &mut Core) {
        if !std::mem::take(&mut self.shards.has_foreign_versions) {
            return;
        }
        self.saved.outdate();
        let mut record = self.table.for_cluster();
        for Entry { key, version, value } in &mut record.entries {
            *version = 0;
            // The library itself stays. Within a shard it needs no entry.
            value.take_if(|_| key.kind == Kind::Library);
        }
        self.publish_in_shard(core, record);
    }

    /// The running command makes this change.
    pub(super) fn note_for_shards(&mut self, core: &Core, record: &Record) {
        // Outside a cluster only the note of the last change has a version.
        if !core.is_cluster() {
            return;
        }
        let versioned = record.entries.iter().filter(|entry| entry.version > 0);
        self.shards.changed.extend(versioned.map(|entry| entry.key.clone()));
    }

    /// A handler has ended with `result`. If it has made a change for the cluster, its reply is taken back and the client waits.
    #[inline(always)]
    pub(in crate::engine) fn await_shards(
        &mut self,
        core: &mut Core,
        result: Result,
        args: &Args,
        reply_start: usize,
    ) -> Result {
        // A command that finds nothing to change may owe that to an uncommitted change, so it waits like a write.
        let is_shared_write =
            result.is_ok() && core.clients.running.is_some_and(|command| self.changes_shared(core, command, args));
        if is_shared_write && core.clients.caller().is_some() {
            core.clients.note_output(core.clients.current);
        }

        if self.has_untold_change() {
            self.queue_change(core, result.is_ok(), args, reply_start);
        }
        result
    }

    #[cold]
    fn queue_change(&mut self, core: &mut Core, has_reply: bool, args: &Args, reply_start: usize) {
        let cannot_wait = ClientFlags::CLOSING
            | ClientFlags::CLOSE_AFTER_REPLY
            | ClientFlags::PRIMARY
            | ClientFlags::REPLICA
            | ClientFlags::IMPORT;
        let caller = core.clients.caller().filter(|client| !client.flags.any(cannot_wait));
        let mut reply = None;
        if let Some(number) = caller.map(|client| client.id).filter(|_| has_reply && !core.is_nested()) {
            let bytes = core.out.buf[reply_start..].to_vec();
            core.out.truncate(reply_start);
            core.block_for_answer(args);
            reply = Some(HeldReply { client: core.clients.current, number, bytes });
        }
        let shards = &mut self.shards;
        shards.changes.push(ClusterChange { keys: std::mem::take(&mut shards.changed), reply });
    }

    /// The changes since the last call, oldest first.
    #[inline]
    pub fn take_cluster_changes(&mut self) -> Vec<ClusterChange> {
        std::mem::take(&mut self.shards.changes)
    }

    /// `SHARED MERGE`: takes the entries of another shard that win against this one's. Returns the new cluster digest.
    pub(in crate::engine) fn merge_entries(&mut self, core: &mut Core, node: &[u8], record: &[u8]) -> Result<u64> {
        let Some((id, place)) = self.shards.node.as_ref() else {
            return Err(Error::fixed("ERR This instance has cluster support disabled"));
        };
        // The address that the sender knows may lead to a node of another cluster by now.
        if id.as_bytes() != node || *place == Place::Alone {
            return Err(Error::fixed("TRYAGAIN This is another node, or it has not joined a cluster"));
        }
        if !self.is_on(&Kind::Sharing) {
            return Err(Error::new(format!(
                "{NOT_SHARING} replicate-acl, replicate-config and replicate-functions are off"
            )));
        }
        if core.store.is_replica {
            return Err(Error::fixed("TRYAGAIN This node is a replica, and gets shared entries from its primary"));
        }
        let theirs = Record::parse(record).map_err(|malformed| Error::new(format!("ERR {malformed}")))?;
        if !theirs.is_sealed() {
            return Err(Error::new(format!("ERR the sender's release is too old. {}", base::UPGRADE_CURE)));
        }
        let about_sender = theirs.entries.iter().filter(|entry| entry.key.kind == Kind::Sharing).cloned().collect();
        let about_sender = Record { is_whole: false, entries: about_sender };
        self.announce(core)?;
        self.merge_saved_users_before(core, &theirs);

        let table = &self.table;
        let newer = table.merge(theirs, conflicts::combine).map_err(too_large)?;
        // The entries are sorted by kind.
        for same_kind in newer.entries.chunk_by(|a, b| a.key.kind == b.key.kind) {
            check_use(core, Use::Merge, &same_kind[0].key.kind, &about_sender)?;
        }
        let is_live = |key: &Key| table.get(key).is_some_and(|old| old.value.is_some());
        let removed = newer.entries.iter().filter(|entry| entry.version == 0 && is_live(&entry.key)).count();
        if removed > 0 {
            core.defer(Action::Warn(format!(
                "The cluster has forgotten deletions that this shard has not confirmed, so the users that the cluster lacks are removed: {removed} in all. To keep a user, create it again"
            )));
        }
        self.libraries_may_differ |= newer.entries.iter().any(|entry| entry.key.kind == Kind::Library);
        self.publish_in_shard(core, newer);
        self.follow_libraries(core);

        Ok(self.table.cluster_digest())
    }

    /// A record of this node's entries, as another primary's `SHARED MERGE` needs it.
    pub fn sealed(&self, core: &Core, record: Record) -> Record {
        let is_probe = record.entries.is_empty();
        let mut record = self.table.sealed(record);
        if is_probe {
            return record;
        }

        record.entries.extend(proofs_of_names(core));
        if !breaks(Mutant::EditHidesAge) {
            record.entries.push(self.table.age(self.shards.started_ms.unwrap_or(core.store.now_ms)));
        }
        record
    }

    /// Every shard has confirmed this table, so it takes the next step in forgetting its deleted users.
    pub fn forget_deleted_users(&mut self, core: &mut Core, has_other_shards: bool) {
        if core.may_write_by_itself() && !self.saved.is_ahead() {
            // Without a horizon, an older copy of the users would bring the deleted ones back.
            let sets_horizon = has_other_shards || self.shards.place() == Some(Place::Whole);
            self.publish_in_shard(core, self.table.forgetting(sets_horizon));
        }
    }
}

/// Sends a reply that has waited, or an error in its place.
pub fn release_reply(core: &mut Core, reply: &HeldReply, outcome: Result) {
    if core.clients.get(reply.client).is_none_or(|client| client.id != reply.number) {
        return;
    }
    match outcome {
        Ok(()) => core.answer(reply.client, |out| out.raw(&reply.bytes)),
        Err(error) => _ = core.unblock_with(reply.client, Some(&error)),
    }
}
