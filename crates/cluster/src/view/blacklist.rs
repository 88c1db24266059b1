//! The ids of forgotten nodes, which gossip must not bring back while other nodes still know them.
//!
//! A ban ends after `cluster-blacklist-ttl`, so that a node can be added again. The id is kept beyond that, also in `nodes.conf`, because
//! a node that was down during the ban gossips about the forgotten one for ever.

use crate::api::Millis;
use crate::formats::wire::{Flags, Gossip, NodeId};
use crate::mutants::{Mutant, breaks};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Beyond this many ids the oldest is dropped. They share a line of the file, whose length Valkey limits.
const ENTRIES_MAX: usize = 1024;
/// A longer time to live, from an option, a packet or the file, is cut to a year.
const TTL_MAX_S: u64 = 365 * 86_400;

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The end of the ban, on the monotonic clock.
    until: u64,
    /// The same in Unix seconds, for the file.
    until_s: u64,
    /// Whether the node is back. Other nodes spread the ban until it ends, and this node then ignores them.
    is_lifted: bool,
}

#[derive(Debug, Default)]
pub struct Blacklist(BTreeMap<NodeId, Entry>);

fn unix_seconds(now: Millis) -> u64 {
    (now.wall / 1000).max(0) as u64
}

impl Blacklist {
    /// Takes the ids of a file, each with the end of its ban in Unix seconds.
    pub fn from_file(forgotten: &[(NodeId, u64)], now: Millis) -> Self {
        if breaks(Mutant::ForgetsBans) {
            return Self::default();
        }
        let mut list = Self::default();
        for &(id, until_s) in forgotten.iter().take(ENTRIES_MAX) {
            let until = now.monotonic + until_s.saturating_sub(unix_seconds(now)).min(TTL_MAX_S) * 1000;
            list.0.insert(id, Entry { until, until_s, is_lifted: false });
        }
        list
    }

    pub fn to_file(&self) -> Vec<(NodeId, u64)> {
        self.0.iter().filter(|(_, entry)| !entry.is_lifted).map(|(&id, entry)| (id, entry.until_s)).collect()
    }

    /// The nodes that have not come back, whether or not their bans have ended.
    pub fn forgotten(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(|(_, entry)| !entry.is_lifted).map(|(id, _)| *id)
    }

    pub fn ban(&mut self, id: NodeId, ttl_s: u64, now: Millis) {
        self.0.retain(|_, entry| !entry.is_lifted || now.monotonic < entry.until);
        if self.0.len() >= ENTRIES_MAX
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, entry)| entry.until_s)
        {
            self.0.remove(&oldest);
        }
        let ttl_s = ttl_s.min(TTL_MAX_S);
        let (until, until_s) = (now.monotonic + ttl_s * 1000, unix_seconds(now) + ttl_s);
        self.0.insert(id, Entry { until, until_s, is_lifted: false });
    }

    /// The node is a member again.
    pub fn lift(&mut self, id: NodeId) {
        if let Some(entry) = self.0.get_mut(&id) {
            // Each node counts the time from when it has heard of the ban, so the others' bans end a little later.
            *entry = Entry { until: entry.until + 2000, is_lifted: true, ..*entry };
        }
    }

    fn entry(&self, id: NodeId, now: u64) -> Option<&Entry> {
        self.0.get(&id).filter(|entry| now < entry.until)
    }

    pub fn is_banned(&self, id: NodeId, now: u64) -> bool {
        self.entry(id, now).is_some_and(|entry| !entry.is_lifted)
    }

    pub fn is_lifted(&self, id: NodeId, now: u64) -> bool {
        self.entry(id, now).is_some_and(|entry| entry.is_lifted)
    }

    /// Whether gossip may add this node. After its ban, a forgotten node must have answered the sender's last PING.
    pub fn admits(&self, gossip: &Gossip, now: u64) -> bool {
        if breaks(Mutant::IgnoresBlacklist) {
            return true;
        }
        let is_alive =
            gossip.ping_sent_s == 0 && gossip.pong_received_s != 0 && !gossip.flags.has(Flags::PFAIL.with(Flags::FAIL));
        self.0.get(&gossip.id).is_none_or(|entry| entry.is_lifted || (entry.until <= now && is_alive))
    }

    /// The banned ids, each with the seconds that are left.
    pub fn bans(&self, now: u64) -> impl Iterator<Item = (NodeId, u64)> {
        let bans = self.0.iter().filter(move |(_, entry)| now < entry.until && !entry.is_lifted);
        bans.map(move |(&id, entry)| (id, (entry.until - now) / 1000))
    }
}
