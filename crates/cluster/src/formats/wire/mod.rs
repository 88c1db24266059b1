//! The packets of the cluster bus, as Redis 7.0 to 8.8 and Valkey 8 to 9.1 send them.
//!
//! All integers are big-endian. A packet begins with a header of 2,256 bytes that describes its sender, or, between nodes
//! that have announced it, with a light header of 16 bytes. [`frame`] finds the end of a packet, [`decode()`] checks all of it,
//! and [`encode()`] writes one.

mod decode;
mod encode;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod names;
mod origin;
#[cfg(test)]
mod tests;

pub use decode::{FrameError, PacketError, decode, frame, kind_of};
pub use encode::encode;
pub use names::{Flags, NodeId, is_hostname, is_label};
pub use origin::{Origin, RunId};

use alloc::string::String;
use alloc::vec::Vec;
use base::host::Host;
use base::slots::SlotSet;
use core::net::{Ipv4Addr, Ipv6Addr};

/// The length of a full header.
pub const HEADER_LEN: usize = 2256;
/// The length of a light header, and of the part of a full one that tells length and type.
pub const LIGHT_HEADER_LEN: usize = 16;
/// The greatest epoch that a packet may carry. Replies show epochs as signed integers, and elections need room above it.
pub const MAX_EPOCH: u64 = i64::MAX as u64;
/// The most bytes of channel and message in one Pub/Sub packet.
pub const MAX_PUBLISHED: usize = 1 << 30;

/// The name of each type of packet, as `CLUSTER INFO` shows it, by [`Body::kind`].
pub const KIND_NAMES: [&str; 11] =
    ["ping", "pong", "meet", "fail", "publish", "auth-req", "auth-ack", "update", "mfstart", "module", "publishshard"];

/// The numbers of the types of packets.
mod kind {
    pub const PING: u16 = 0;
    pub const PONG: u16 = 1;
    pub const MEET: u16 = 2;
    pub const FAIL: u16 = 3;
    pub const PUBLISH: u16 = 4;
    pub const VOTE_REQUEST: u16 = 5;
    pub const VOTE: u16 = 6;
    pub const UPDATE: u16 = 7;
    pub const START_FAILOVER: u16 = 8;
    pub const MODULE: u16 = 9;
    pub const PUBLISH_SHARD: u16 = 10;
    /// Added to a type whose packet has a light header.
    pub const LIGHT: u16 = 0x8000;
}

/// The numbers of the types of extensions.
mod extension {
    pub const HOSTNAME: u16 = 0;
    pub const HUMAN_NAME: u16 = 1;
    pub const FORGOTTEN: u16 = 2;
    pub const SHARD: u16 = 3;
    /// Redis 8 sends a secret of its own under this number.
    pub const CLIENT_IPV4: u16 = 4;
    pub const CLIENT_IPV6: u16 = 5;
    pub const CLIENT_PORT: u16 = 6;
    pub const CLIENT_TLS_PORT: u16 = 7;
    pub const ZONE: u16 = 8;
}

const SIGNATURE: &[u8; 4] = b"RCmb";
const VERSION: u16 = 1;
const GOSSIP_LEN: usize = 104;
const IP_LEN: usize = 46;
const RESERVED_LEN: usize = 30;
const IS_PAUSED: u8 = 1;
const FORCES_VOTE: u8 = 2;
const KNOWS_EXTENSIONS: u8 = 4;

/// What the sender of a packet says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The port for clients in the bus's own mode: the TLS port under `tls-cluster`.
    pub port: u16,
    /// The port for clients in the other mode, or 0.
    pub other_port: u16,
    /// The port of the bus.
    pub bus_port: u16,
    /// The greatest epoch that the sender has seen.
    pub current_epoch: u64,
    /// The epoch of the claim to `slots`.
    pub config_epoch: u64,
    /// The sender's replication offset.
    pub offset: u64,
    /// The sender.
    pub sender: NodeId,
    /// The slots of the sender or, if it is a replica, of its primary.
    pub slots: SlotSet,
    /// The sender's primary, if it is a replica.
    pub primary: Option<NodeId>,
    /// The address that the sender announces. `None` also stands for a text that is neither an IP address nor a name.
    pub host: Option<Host>,
    /// The sender's flags.
    pub flags: Flags,
    /// The sender holds the cluster to be down.
    pub is_down: bool,
    /// The sender has paused its writers for a manual failover.
    pub is_paused: bool,
    /// The sender asks for a vote although its primary is up.
    pub forces_vote: bool,
    /// The sender reads extensions. [`encode()`] also sets this in any packet that has some.
    pub knows_extensions: bool,
    /// The sender's process. Redis and Valkey tell none.
    pub origin: Option<Origin>,
}

impl Header {
    /// The run ID of the sender's process, if it tells one.
    pub fn run(&self) -> Option<RunId> {
        self.origin.map(|origin| origin.run)
    }
}

/// What the sender of a packet says about another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gossip {
    /// The node.
    pub id: NodeId,
    /// When the sender's unanswered ping left, in Unix seconds, or 0.
    pub ping_sent_s: u32,
    /// When the sender last heard of the node, in Unix seconds.
    pub pong_received_s: u32,
    /// The node's address. `None` also stands for a text that is neither an IP address nor a name.
    pub host: Option<Host>,
    /// The port for clients in the bus's own mode.
    pub port: u16,
    /// The port for clients in the other mode, or 0.
    pub other_port: u16,
    /// The port of the bus.
    pub bus_port: u16,
    /// The node's flags in the sender's view.
    pub flags: Flags,
}

/// An optional fact at the end of a ping. One of an unknown type, or with unusable content, is skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The sender's host name; see [`is_hostname`].
    Hostname(String),
    /// The sender's name for log lines; see [`is_label`].
    HumanName(String),
    /// A node that an operator has removed.
    Forgotten {
        /// The node.
        id: NodeId,
        /// For how many more seconds it is to be refused.
        ttl_s: u64,
    },
    /// The sender's shard.
    Shard(NodeId),
    /// The sender's address for clients that use IPv4.
    ClientIpv4(Ipv4Addr),
    /// The sender's address for clients that use IPv6.
    ClientIpv6(Ipv6Addr),
    /// The sender's port for clients, where it differs from the one for nodes.
    ClientPort(u16),
    /// The sender's TLS port for clients, where it differs from the one for nodes.
    ClientTlsPort(u16),
    /// The sender's availability zone; see [`is_label`].
    Zone(String),
}

/// The body of a ping, a pong or a meet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rumors {
    /// About other nodes.
    pub gossip: Vec<Gossip>,
    /// Mostly about the sender.
    pub extensions: Vec<Extension>,
}

/// What follows the header.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a body lives on the stack, beside a header of the same size")]
pub enum Body<'a> {
    /// Asks for a pong.
    Ping(Rumors),
    /// Answers a ping, or spreads news unasked.
    Pong(Rumors),
    /// A ping that also asks a stranger to take the sender in.
    Meet(Rumors),
    /// This node has failed.
    Fail(NodeId),
    /// A Pub/Sub message.
    Publish {
        /// The message is for the shard only.
        sharded: bool,
        /// The channel.
        channel: &'a [u8],
        /// The message.
        message: &'a [u8],
    },
    /// A replica asks for a vote in the header's epoch.
    VoteRequest,
    /// A primary gives its vote.
    Vote,
    /// The receiver's view of a node's slots is out of date.
    Update {
        /// The epoch of the node's claim.
        epoch: u64,
        /// The node.
        id: NodeId,
        /// The node's slots.
        slots: SlotSet,
    },
    /// A replica asks its primary to pause for a manual failover.
    StartFailover,
    /// A message between modules, whose content is dropped.
    Module,
}

impl Body<'_> {
    /// The number of this type of packet.
    pub fn kind(&self) -> u16 {
        match self {
            Self::Ping(_) => kind::PING,
            Self::Pong(_) => kind::PONG,
            Self::Meet(_) => kind::MEET,
            Self::Fail(_) => kind::FAIL,
            Self::Publish { sharded: false, .. } => kind::PUBLISH,
            Self::Publish { sharded: true, .. } => kind::PUBLISH_SHARD,
            Self::VoteRequest => kind::VOTE_REQUEST,
            Self::Vote => kind::VOTE,
            Self::Update { .. } => kind::UPDATE,
            Self::StartFailover => kind::START_FAILOVER,
            Self::Module => kind::MODULE,
        }
    }

    /// The gossip and the extensions, if this type of packet has them.
    pub fn rumors(&self) -> Option<&Rumors> {
        if let Self::Ping(rumors) | Self::Pong(rumors) | Self::Meet(rumors) = self { Some(rumors) } else { None }
    }
}

/// One packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet<'a> {
    /// `None` for a light header, which only [`Body::Publish`] and [`Body::Module`] can have.
    pub header: Option<Header>,
    /// What follows the header.
    pub body: Body<'a>,
}
