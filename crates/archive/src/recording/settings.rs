//! What the driver tells the archiver of its source.

use crate::format::name::Scope;

/// A shard, or the one server or group. The driver numbers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardId(pub u32);

/// The archiver's options.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Whether the source is a cluster.
    pub scope: Scope,
    /// Links are dropped when the spool has this many bytes.
    pub spool_bytes: u64,
    /// How often writes are sealed into objects.
    pub segment_ms: i64,
    /// The age at which a base is renewed, if there was a write since.
    pub base_ms: i64,
    /// Whether a restore knows the command with this name.
    pub is_command: fn(&[u8]) -> bool,
}
