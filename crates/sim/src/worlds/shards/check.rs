//! What must never happen in a cluster: on its bus, and to the writes of each key on their way from shard to shard.

use crate::cluster::check::Checker;
use crate::quorum::history::{End, History};
use crate::quorum::store::{KEYS, Version};
use crate::replication::Tree;
use cluster::file::NodesFile;
use cluster::wire::{self, Body};
use cluster::{Cluster, GroupRole};

/// A *trail* is the list of the writes that have made a key's value. It goes with the key to other shards, and ends at a deletion.
#[derive(Debug, Default)]
pub struct Trails {
    tree: Tree,
    /// The trail of its key after each call that has run, by the call's number.
    after: Vec<Version>,
}

impl Trails {
    pub fn of(&self, number: u32) -> Version {
        self.after.get(number as usize).copied().unwrap_or(Version::EMPTY)
    }

    pub fn set(&mut self, number: u32, trail: Version) {
        self.after.resize(self.after.len().max(number as usize + 1), Version::EMPTY);
        self.after[number as usize] = trail;
    }

    /// A client's call runs on a key with the trail `before`.
    pub fn extend(&mut self, before: Version, number: u32, has_effect: bool) {
        let trail = if has_effect { self.tree.after(before, number) } else { before };
        self.set(number, trail);
    }

    /// The last write of `owed`, unless `trail` has them all.
    pub fn lost(&self, trail: Version, owed: Version) -> Option<u32> {
        self.tree.writes(owed).next().filter(|_| !self.tree.includes(trail, owed))
    }

    /// The longest trail that two have in common, if one is a part of the other.
    pub fn shorter(&self, a: Version, b: Version) -> Version {
        if self.tree.includes(a, b) { b } else { a }
    }
}

/// The writes that each key must keep.
#[derive(Debug)]
pub struct Owed(pub [Version; KEYS]);

impl Owed {
    /// A client has got the answer to a call. All answers for one key must lie on one trail.
    pub fn see_answer(&mut self, trails: &Trails, key: usize, number: u32) -> Result<(), String> {
        let shown = trails.of(number);
        match (trails.lost(shown, self.0[key]), trails.lost(self.0[key], shown)) {
            (None, _) => self.0[key] = shown,
            (Some(_), None) => {}
            (Some(lost), Some(_)) => return Err(format!("call {number} shows that key {key} has lost write {lost}")),
        }
        Ok(())
    }

    /// Judges all calls. One without an answer counts if a later answer has shown its effect.
    pub fn judge(&self, trails: &Trails, history: &History) -> Result<(), String> {
        let mut is_kept = vec![false; history.calls.len()];
        self.0.iter().flat_map(|trail| trails.tree.writes(*trail)).for_each(|number| is_kept[number as usize] = true);
        if let Some(number) = (0..is_kept.len()).find(|at| is_kept[*at] && history.calls[*at].end == End::Refused) {
            return Err(format!("call {number} got an error, and has changed the data"));
        }
        let wrong = history.first_wrong_key(|_| true, [0; KEYS], &is_kept);
        wrong.map_or(Ok(()), |key| Err(format!("the history of key {key} is not linearizable")))
    }
}

/// What the servers' drivers report to.
#[derive(Debug, Default)]
pub struct NodeChecker {
    pub bus: Checker,
    pub trails: Trails,
    /// What was wrong first.
    pub complaint: Option<String>,
}

impl NodeChecker {
    fn judge(&mut self, server: usize, verdict: Result<(), String>) {
        if let Err(what) = verdict {
            self.complaint.get_or_insert(format!("server {server} {what}"));
        }
    }

    /// A `nodes.conf` is synced, or a start has found it.
    pub fn read_file(&mut self, server: usize, text: &str) -> Option<NodesFile> {
        let parsed = NodesFile::parse(text.as_bytes(), false);
        parsed.iter().for_each(|file| self.bus.see_file(server, file));
        parsed.map_err(|error| self.judge(server, Err(format!("has saved a bad file: {error}")))).ok()
    }

    /// A packet leaves. Returns whether it is a vote.
    pub fn see_packet(&mut self, from: usize, to: usize, bytes: &[u8]) -> bool {
        let (verdict, is_vote) = match &wire::decode(bytes) {
            Err(error) => (Err(format!("sends a bad packet: {error}")), false),
            Ok(wire::Packet { header: None, .. }) => (Ok(()), false),
            Ok(wire::Packet { header: Some(header), body }) => {
                (self.bus.see_packet(from, to, header, body), *body == Body::Vote)
            }
        };
        self.judge(from, verdict);
        is_vote
    }

    pub fn see_promotion(&mut self, server: usize, core: &Cluster, group_role: Option<GroupRole>) {
        let verdict = match group_role {
            None => self.bus.see_promotion(server, core),
            Some(GroupRole::Leader { .. }) => Ok(()),
            // The node has been reset, and the member leaves its group next.
            Some(GroupRole::Follower) if core.nodes().count() == 1 => Ok(()),
            Some(GroupRole::Follower) => Err("takes the slots of a group that it does not lead".into()),
        };
        self.judge(server, verdict);
    }
}
