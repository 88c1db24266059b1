//! Whether a server's replication history continues another.
//!
//! A promoted replica takes a new replication ID. It keeps the old one as its previous ID, with the offset at which the two histories fork.

use crate::Info;

/// A server's replication history, from its `INFO replication`.
#[derive(Clone, Copy, Debug)]
pub struct History<'a> {
    /// The current replication ID.
    pub id: &'a str,
    /// The replication ID before the last fork. All zeros mean none.
    pub previous_id: &'a str,
    /// The offset of the end of the stream.
    pub offset: i64,
    /// The offset of the first byte that the previous history does not share. It is not positive without a fork.
    pub fork: i64,
    /// The replication IDs of a commit quorum's earlier primaries, as `INFO` has them.
    former_ids: &'a str,
    /// The server is a replica whose link is up.
    is_linked: bool,
}

impl Info {
    /// The server's replication history.
    pub fn history(&self) -> History<'_> {
        History {
            id: self.get("master_replid"),
            previous_id: self.get("master_replid2"),
            offset: self.number("master_repl_offset"),
            fork: self.number("second_repl_offset"),
            former_ids: self.get("quorum_former_ids"),
            is_linked: self.get("master_link_status") == "up",
        }
    }

    /// Whether the server calls itself a primary. It may have been replaced without knowing it.
    pub fn is_primary(&self) -> bool {
        self.get("role") == "master"
    }

    /// Whether the server runs in cluster mode.
    pub fn is_clustered(&self) -> bool {
        self.get("cluster_enabled") == "1"
    }
}

impl<'a> History<'a> {
    /// The server's replication IDs, the older one first.
    pub fn ids(self) -> impl DoubleEndedIterator<Item = &'a str> {
        [self.previous_id, self.id].into_iter().filter(|id| id.bytes().any(|byte| byte != b'0'))
    }

    /// The replication IDs of a commit quorum's earlier primaries, the latest first, each with the last offset that it shares.
    pub fn ancestors(self) -> impl Iterator<Item = (&'a str, u64)> {
        self.former_ids.split('+').filter_map(|word| {
            let (end, id) = word.split_once('/')?;
            Some((id, end.parse().ok()?))
        })
    }

    /// Whether this history is the history `id`, or has forked from it at any offset.
    pub fn descends_from(self, id: &str) -> bool {
        self.id == id || self.previous_id == id || self.ancestors().any(|(former, _)| former == id)
    }

    /// Whether this history is the history `id`, or has forked from it after `offset`. The server may still be short of that offset.
    pub fn continues(self, id: &str, offset: u64) -> bool {
        let is_previous = self.previous_id == id && u64::try_from(self.fork).is_ok_and(|fork| fork > offset);
        self.id == id || is_previous || self.ancestors().any(|(former, end)| former == id && offset <= end)
    }

    /// Whether the server is a replica to which the writes of `primary` flow.
    pub fn is_fed_by(self, primary: Self) -> bool {
        self.is_linked && self.id == primary.id
    }

    /// Whether the server has taken writes since the fork.
    pub fn has_grown(self) -> bool {
        self.offset >= self.fork
    }
}
