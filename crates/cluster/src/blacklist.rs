//! The ids of forgotten nodes, which gossip must not bring back while other nodes still know them.

use crate::wire::NodeId;
use alloc::collections::BTreeMap;

const ENTRIES_MAX: usize = 4096;
/// A longer time to live, from an option or a packet, is cut to a year.
const TTL_MAX_S: u64 = 365 * 86_400;

#[derive(Clone, Copy, Debug)]
struct Entry {
    until: u64,
    /// Whether an operator has brought the node back. Other nodes spread the ban until it ends, and this node then ignores them.
    is_lifted: bool,
}

#[derive(Debug, Default)]
pub struct Blacklist(BTreeMap<NodeId, Entry>);

impl Blacklist {
    pub fn ban(&mut self, id: NodeId, ttl_s: u64, now: u64) {
        self.0.retain(|_, entry| now < entry.until);
        if self.0.len() >= ENTRIES_MAX
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, entry)| entry.until)
        {
            self.0.remove(&oldest);
        }
        self.0.insert(id, Entry { until: now + ttl_s.min(TTL_MAX_S) * 1000, is_lifted: false });
    }

    pub fn lift(&mut self, id: NodeId) {
        if let Some(entry) = self.0.get_mut(&id) {
            // Each node counts the time from when it has heard of the ban, so the others' bans end a little later.
            *entry = Entry { until: entry.until + 2000, is_lifted: true };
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

    /// The banned ids, each with the seconds that are left.
    pub fn bans(&self, now: u64) -> impl Iterator<Item = (NodeId, u64)> {
        let bans = self.0.iter().filter(move |(_, entry)| now < entry.until && !entry.is_lifted);
        bans.map(move |(&id, entry)| (id, (entry.until - now) / 1000))
    }
}
