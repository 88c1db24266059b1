//! All replicas as their primary sees them, and what clients have announced with `REPLCONF` before they became replicas.

use crate::api::ReplicaId;
use crate::primary::archivers::Archive;
use crate::primary::backpressure::Backpressure;
use crate::primary::formats::{FieldFormat, Unconfirmed};
use crate::primary::lag::Lag;
use crate::primary::pace::Pace;
use crate::primary::progress::{ACK_PERIOD_MS, Progress};
use crate::replica::handshake::Capabilities;
use crate::stream::timeline::Timeline;
use alloc::collections::BTreeMap;
use alloc::string::String;

/// Which parts of the data a replica wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Parts {
    /// Everything.
    #[default]
    All,
    /// The libraries of functions, and no keys.
    Functions,
    /// Neither functions nor keys.
    Nothing,
}

/// What a client has announced about itself with `REPLCONF`.
#[derive(Clone, Debug, Default)]
pub struct Contact {
    /// The address that the client connects from.
    pub seen_ip: String,
    /// The address that the client announces. If it is empty, `seen_ip` is used.
    pub announced_ip: String,
    /// The port that the client listens on.
    pub port: u16,
    /// The client's zone, or the empty text.
    pub zone: String,
    /// The client has said that it has no subscriber, monitor or replica, so nobody there waits for a message.
    pub lacks_listeners: bool,
    /// The client's ID on the cluster bus, if it has named one.
    pub node_id: Option<crate::replica::handshake::NodeId>,
    /// The client's site, if it has named one.
    pub site: Option<String>,
    /// The client is a member of this server's commit quorum in a standby site.
    pub is_standby: bool,
    /// What the client can handle.
    pub capabilities: Capabilities,
    /// The client is a replica whose link is compressed.
    pub is_compressed: bool,
    /// The format in which the client reads the expiries of hash fields.
    pub field_format: FieldFormat,
    /// The form of listpacks that the client reads, if it has announced its version.
    pub backlen: Option<base::listpack::Backlen>,
    /// The client is Valkey 9 or later, which needs `CLUSTER SYNCSLOTS` in the stream to know of an import.
    pub knows_syncslots: bool,
    /// For each feature, whether a warning was logged that this replica may not know the feature's commands.
    pub is_warned_of: [bool; base::kind::Feature::COUNT],
    /// The client wants only the snapshot, and no stream (`redis-cli --rdb`).
    pub data_only: bool,
    /// Which parts of the data the client wants (`redis-cli --functions-rdb`).
    pub parts: Parts,
    /// The client's `replica-priority`, if it has announced one.
    pub priority: Option<u32>,
    /// The client has acknowledged as a member of this server's commit quorum, so it can stand for election.
    pub is_member: bool,
    /// The client is the candidate that has this server's promise. It may fetch the data even though this server has no primary.
    pub may_fetch: bool,
}

/// The priority of a replica that announces none: the default of `replica-priority`.
pub const PRIORITY: u32 = 100;

impl Contact {
    /// The address under which the replica is known.
    pub fn ip(&self) -> &str {
        if self.announced_ip.is_empty() { &self.seen_ip } else { &self.announced_ip }
    }

    /// The client's site.
    pub fn site(&self) -> &str {
        self.site.as_deref().unwrap_or(base::site::DEFAULT)
    }

    /// Whether the client is a server that others can reach at its address.
    pub fn is_listening(&self) -> bool {
        self.port != 0 && !self.capabilities.archiver
    }

    /// The replica's priority. Of the replicas that could take over, the one with the lowest value does. 0 means never.
    pub fn priority(&self) -> u32 {
        self.priority.unwrap_or(PRIORITY)
    }
}

impl core::fmt::Display for Contact {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}:{}", self.ip(), self.port)
    }
}

/// A primary's replicas, and what clients have announced before they became replicas.
///
/// The *readers* of the stream are the replicas and the archivers. A method leaves archivers out unless it names them or readers.
#[derive(Debug, Default)]
pub struct Replicas {
    pub(crate) table: BTreeMap<ReplicaId, Progress>,
    pub(crate) contacts: BTreeMap<ReplicaId, Contact>,
    /// Since when the stream has been recorded without any reader.
    pub(crate) none_since_ms: Option<i64>,
    /// How often in a row the file for a full sync could not be written, and when it is tried again.
    pub(crate) file_retry: Option<(u32, i64)>,
    pub(crate) unconfirmed: Unconfirmed,
    pub(crate) pace: Pace,
    pub(crate) backpressure: Backpressure,
    pub(crate) lag: Lag,
    pub(crate) timeline: Timeline,
    pub(crate) archive: Option<Archive>,
    /// When an archiver last said that it archives the group. The time is kept across changes of role.
    pub(crate) archived_ms: Option<i64>,
}

impl Replicas {
    /// Whether there are no replicas.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Whether anybody reads the stream.
    #[inline]
    pub fn has_readers(&self) -> bool {
        !self.table.is_empty()
    }

    /// The number of replicas.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// How long writes have waited for slow replicas in total, milliseconds.
    pub fn backpressure_ms(&self) -> i64 {
        self.backpressure.total_ms()
    }

    /// The replica with this ID.
    pub fn get(&self, id: ReplicaId) -> Option<&Progress> {
        self.reader(id).filter(|reader| !reader.is_archiver())
    }

    /// A replica or an archiver.
    pub fn reader(&self, id: ReplicaId) -> Option<&Progress> {
        self.table.get(&id)
    }

    /// All replicas, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.readers().filter(|(_, reader)| !reader.is_archiver())
    }

    /// The archivers, the oldest first.
    pub fn archivers(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.readers().filter(|(_, reader)| reader.is_archiver())
    }

    /// The replicas and the archivers, the oldest first.
    pub fn readers(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.table.iter().map(|(id, progress)| (*id, progress))
    }

    /// Whether somebody may wait for the messages in the stream. That holds for each replica that has not denied it.
    pub fn have_listeners(&self) -> bool {
        let lacks_them = |id| self.contact(id).is_some_and(|contact| contact.lacks_listeners);
        self.readers().any(|(id, reader)| !reader.is_archiver() && !lacks_them(id))
    }

    /// What a client has announced with `REPLCONF`.
    pub fn contact(&self, id: ReplicaId) -> Option<&Contact> {
        self.contacts.get(&id)
    }

    /// How many replicas have acknowledged within `max_lag_s` seconds. The limit is exact to the millisecond, because it bounds the writes
    /// that a partition can lose. Healthy replicas acknowledge once a second, so the limit is at least one and a half seconds.
    pub fn good(&self, now_ms: i64, max_lag_s: i64) -> usize {
        let max_lag_ms = (max_lag_s * 1000).max(ACK_PERIOD_MS * 3 / 2);
        self.iter().filter(|(_, r)| r.is_online() && now_ms - r.acknowledged_ms() <= max_lag_ms).count()
    }

    /// The acknowledged offsets of the online replicas. Replicas that have not acknowledged yet are left out.
    pub fn acknowledged(&self) -> impl Iterator<Item = u64> {
        self.iter().filter(|(_, r)| r.has_all(0)).map(|(_, r)| r.acknowledged())
    }

    /// Whether a data file is being written for a reader, or data sent to its socket.
    pub fn is_writing(&self) -> bool {
        self.table.values().any(|r| r.is_transferring() && r.state_name() != "send_bulk")
    }

    /// The number of online replicas that have not acknowledged up to `end`. Nothing waits for a standby, so it does not count.
    pub(crate) fn lagging(&self, end: u64) -> usize {
        self.iter().filter(|(_, r)| r.is_online() && !r.is_standby() && !r.has_all(end)).count()
    }

    /// The replica that is known by this address.
    pub(crate) fn find(&self, ip: &str, port: u16) -> Option<ReplicaId> {
        self.iter().map(|(id, _)| id).find(|id| {
            let contact = self.contacts.get(id);
            contact.is_some_and(|contact| contact.ip() == ip && contact.port == port)
        })
    }

    /// A replica's name in log messages.
    pub fn name(&self, id: ReplicaId) -> String {
        self.contacts.get(&id).map_or_else(|| String::from("(unknown)"), |contact| alloc::format!("{contact}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_counts_as_good_for_as_long_as_it_may_lag() {
        let mut replicas = Replicas::default();
        let id = |number| ReplicaId { number, slot: 0 };
        replicas.table.insert(id(1), Progress::streaming(0, 10_000, false));
        replicas.table.insert(id(2), Progress::waiting(false, 0, 10_000, false));
        for (max_lag_s, after_ms, expected) in [(1, 1500, 1), (1, 1501, 0), (10, 10_000, 1), (10, 10_001, 0)] {
            assert_eq!(replicas.good(10_000 + after_ms, max_lag_s), expected, "{max_lag_s} s, {after_ms} ms");
        }
    }
}
