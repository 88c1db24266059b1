//! What a client has announced about itself with `REPLCONF`, before or after it became a replica.

use crate::api::identity::{Capabilities, NodeId};
use alloc::string::String;

/// The format in which a replica reads the expiries of hash fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldFormat {
    /// The replica has announced no version, like Redis, and gets RDB 12.
    #[default]
    Unknown,
    /// RDB 80.
    Valkey,
    /// The replica is too old for either format.
    Neither,
}

impl FieldFormat {
    /// The version that this server announces to a primary. Valkey sends expiring fields only to version 9 or later;
    /// Redis ignores the version.
    pub const ANNOUNCED: &str = base::VALKEY_VERSION;

    /// The format for the argument of `REPLCONF version`.
    pub fn of_version(version: &[u8]) -> Self {
        let mut numbers = version.split(|byte| *byte == b'.').map_while(base::num::parse_i64);
        match numbers.next() {
            None => Self::Unknown,
            Some(9..) => Self::Valkey,
            Some(_) => Self::Neither,
        }
    }
}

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
    /// The client has reported that it has no subscriber, monitor or replica, so it needs no Pub/Sub messages.
    pub lacks_listeners: bool,
    /// The client's ID on the cluster bus, if it has named one.
    pub node_id: Option<NodeId>,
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
    /// The client is the candidate that has this server's promise. It may fetch the data even though this server has no
    /// primary.
    pub may_fetch: bool,
    /// A later link has this replica's address. The replica may have restarted with less data than it acknowledges here.
    pub is_replaced: bool,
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
