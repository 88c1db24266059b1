//! What a replica tells its primary about itself.

use alloc::string::String;
use base::group_name::GroupName;

/// The ID of a node on the cluster bus, as text.
pub type NodeId = [u8; 40];

/// The details that a replica sends in its handshake.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The port on which clients and sentinels reach the replica.
    pub port: u16,
    /// The address to announce. If it is empty, the primary uses the address that it sees.
    pub announce_ip: String,
    /// The user for `AUTH`, or empty for the default user.
    pub user: String,
    /// The password for `AUTH`. If it is empty, `AUTH` is not sent.
    pub password: String,
    /// The version to report.
    pub version: String,
    /// The replica's state for `REPLCONF quorum`. If it is empty, that command is not sent.
    pub introduction: String,
    /// The primary's node ID in a cluster. If it is empty, the ID is not checked.
    pub primary_id: String,
    /// The replica's own node ID in a cluster.
    pub node_id: Option<NodeId>,
    /// The replica's `group-name`.
    pub group_name: GroupName,
    /// The replica's zone. If it is empty, `REPLCONF zone` is not sent.
    pub zone: String,
    /// The replica's site. `REPLCONF site` is not sent for the default site, or if this is empty.
    pub site: String,
    /// The replica offers to read a compressed snapshot and stream.
    pub reads_zstd: bool,
    /// The free space on the replica's disk, in megabytes. It is not sent if it is 0.
    pub room_mb: u64,
}

/// What a replica can handle, as `REPLCONF capa` tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// An RDB that ends with an EOF mark instead of having a known length.
    pub eof: bool,
    /// `+CONTINUE` with a new replication ID.
    pub psync2: bool,
    /// `+FULLRESYNC` with the earlier replication IDs and their ends.
    pub replid2: bool,
    /// The source's former replication IDs in its answer to `REPLCONF quorum`. A commit quorum refuses a member without it.
    pub history: bool,
    /// The client is not a replica: it stores the stream in an archive.
    pub archiver: bool,
    /// A snapshot and a stream in zstd frames.
    pub zstd: bool,
    /// A compressed stream whose pieces have a checksum each.
    pub zstd_pieces: bool,
    /// A snapshot of this many megabytes fits on the replica's disk. It is 0 if the replica has not said.
    pub room_mb: u64,
}

impl Capabilities {
    /// Whether the replica's disk has ample room for a snapshot without compression, if the data takes `used_bytes` of
    /// memory. The disk may have to hold the received file, an append-only file and a save at the same time. An
    /// archiver compresses the snapshot itself.
    pub fn has_ample_room(&self, used_bytes: u64) -> bool {
        self.archiver || self.room_mb.saturating_mul(1 << 20) / 4 > used_bytes
    }
}
