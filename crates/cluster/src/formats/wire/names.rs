//! What names and describes a node, on the bus and in `nodes.conf` alike: its id, its flags and the texts that it announces.

use alloc::string::String;
use core::fmt;
use core::hash::{Hash, Hasher};

/// The id of a node or of a shard: 40 characters of `[0-9a-z]`.
#[derive(Clone, Copy, Eq, PartialOrd, Ord)]
pub struct NodeId([u8; Self::LEN]);

/// Compares word by word. The derived comparison calls `memcmp`, several times for each entry of gossip.
impl PartialEq for NodeId {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.0.as_chunks::<8>().0.iter().zip(other.0.as_chunks::<8>().0).all(|(a, b)| a == b)
    }
}

impl Hash for NodeId {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash(hasher);
    }
}

impl NodeId {
    /// The number of characters in an id.
    pub const LEN: usize = 40;

    /// The id that `text` spells, if it is one.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id: [u8; Self::LEN] = text.try_into().ok()?;
        // Without an early exit, the compiler checks many bytes at once.
        let is_valid = id.iter().fold(true, |all, byte| all & (byte.is_ascii_digit() | byte.is_ascii_lowercase()));
        is_valid.then_some(Self(id))
    }

    /// The id that spells `random` in hexadecimal.
    pub fn from_random(random: [u8; 20]) -> Self {
        Self(core::array::from_fn(|at| {
            let digit = if at % 2 == 0 { random[at / 2] >> 4 } else { random[at / 2] & 15 };
            b"0123456789abcdef"[usize::from(digit)]
        }))
    }

    /// The first eight characters, as a number that sorts like them.
    #[inline]
    pub(crate) fn prefix(&self) -> u64 {
        u64::from_be_bytes(self.0.as_chunks().0[0])
    }

    /// The 40 characters.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).expect("an id is ASCII")
    }

    /// The 40 characters, as bytes.
    pub fn as_bytes(&self) -> &[u8; Self::LEN] {
        &self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The flags of a node, with the bits that they have on the bus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(pub u16);

impl Flags {
    /// The node is a primary.
    pub const PRIMARY: Self = Self(1);
    /// The node is a replica.
    pub const REPLICA: Self = Self(1 << 1);
    /// The node does not answer the one that reports it.
    pub const PFAIL: Self = Self(1 << 2);
    /// A majority of the primaries has reported that the node does not answer.
    pub const FAIL: Self = Self(1 << 3);
    /// The node is the one that speaks.
    pub const MYSELF: Self = Self(1 << 4);
    /// The node's real id is not known yet.
    pub const HANDSHAKE: Self = Self(1 << 5);
    /// The node's address is not known.
    pub const NO_ADDRESS: Self = Self(1 << 6);
    /// The node is to be greeted with MEET.
    pub const MEET: Self = Self(1 << 7);
    /// Replicas of other primaries may migrate to the node.
    pub const MIGRATE_TO: Self = Self(1 << 8);
    /// The node does not campaign.
    pub const NO_FAILOVER: Self = Self(1 << 9);
    /// The node reads extensions.
    pub const EXTENSIONS: Self = Self(1 << 10);
    /// The node reads Pub/Sub packets with a light header.
    pub const LIGHT_PUBLISH: Self = Self(1 << 11);
    /// The node reads packets of modules with a light header.
    pub const LIGHT_MODULE: Self = Self(1 << 12);

    /// The flags that have a name, in the order in which they are written.
    const NAMES: [(Self, &'static str); 8] = [
        (Self::MYSELF, "myself"),
        (Self::PRIMARY, "master"),
        (Self::REPLICA, "slave"),
        (Self::PFAIL, "fail?"),
        (Self::FAIL, "fail"),
        (Self::HANDSHAKE, "handshake"),
        (Self::NO_ADDRESS, "noaddr"),
        (Self::NO_FAILOVER, "nofailover"),
    ];

    /// Whether any of the flags in `other` is set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// These flags and those in `other`.
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// These flags, less those in `other`.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The flags as `CLUSTER NODES` shows them. Those without a name are left out.
    pub fn text(self) -> String {
        let mut text = String::new();
        for (_, name) in Self::NAMES.iter().filter(|(flag, _)| self.has(*flag)) {
            if !text.is_empty() {
                text.push(',');
            }
            text.push_str(name);
        }
        if text.is_empty() { "noflags".into() } else { text }
    }

    /// The flags that `text` names, unless one of its names is unknown.
    pub fn parse(text: &str) -> Option<Self> {
        text.split(',').try_fold(Self(0), |flags, word| match word {
            "noflags" => Some(flags),
            "primary" => Some(flags.with(Self::PRIMARY)),
            "replica" => Some(flags.with(Self::REPLICA)),
            _ => Self::NAMES.iter().find(|(_, name)| *name == word).map(|(flag, _)| flags.with(*flag)),
        })
    }
}

/// The most bytes in a host name, a node's name or a zone.
const MAX_TEXT: usize = 255;

/// Whether a node may announce `text` as its host name.
pub fn is_hostname(text: &str) -> bool {
    text.len() <= MAX_TEXT && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Whether a node may announce `text` as its name or zone: it breaks no line of `nodes.conf`, here or in a peer.
pub fn is_label(text: &str) -> bool {
    let breaks = |c: char| c.is_control() || c.is_whitespace() || "!#$%&()*+;<>?@[]^{|}~,=\"'\\".contains(c);
    text.len() <= MAX_TEXT && text.chars().all(|c| c.is_ascii_alphanumeric() || !breaks(c))
}
