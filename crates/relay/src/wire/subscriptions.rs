//! The subscriptions of a session, and how far they have had their messages. They can be large, so they travel apart
//! from the [`State`](crate::State).

use crate::wire::scripts::ITEM_BYTES_MAX;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The three name spaces of Pub/Sub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubscriptionKind {
    /// `SUBSCRIBE`.
    Channel = b'c' as isize,
    /// `PSUBSCRIBE`.
    Pattern = b'p' as isize,
    /// `SSUBSCRIBE`.
    Shard = b's' as isize,
}

/// One subscription of a session that is between two primaries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscription {
    /// Its name space.
    pub kind: SubscriptionKind,
    /// The channel or the pattern.
    pub name: Vec<u8>,
}

impl Subscription {
    /// What a subscription with this name counts against `CARRIED_BYTES_MAX`, with its frame or its arguments.
    pub fn size_of(name: &[u8]) -> usize {
        name.len() + 32
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[self.kind as u8], &self.name[..]].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (letter, name) = bytes.split_first()?;
        let kinds = [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];
        Some(Self { kind: kinds.into_iter().find(|kind| *kind as u8 == *letter)?, name: name.to_vec() })
    }
}

/// The channel of the sentinels. Its messages must flow while nothing commits.
pub const HELLO_CHANNEL: &[u8] = b"__sentinel__:hello";
/// The channel on which a RESP2 client gets invalidations.
const INVALIDATIONS: &[u8] = b"__redis__:invalidate";
/// How the channels of keyspace events begin.
const EVENTS: &[u8] = b"__key";

/// How far a subscriber has got its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The replication ID of its last primary.
    pub history: String,
    /// The subscriber has each of its messages before this offset, and none after it.
    pub offset: u64,
}

impl Heard {
    /// `HISTORY OFFSET`.
    pub(crate) fn encode(&self) -> String {
        format!("{} {}", self.history, self.offset)
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (history, offset) = str::from_utf8(bytes).ok()?.split_once(' ')?;
        Some(Self { history: history.into(), offset: offset.parse().ok()? })
    }
}

/// Rule 37: whether the stream has every message that this subscription is meant for, except keyspace events. A pattern
/// may miss the sentinels' hellos, which are repeated every two seconds.
pub fn is_replayable(kind: SubscriptionKind, name: &[u8]) -> bool {
    let gets_others = kind == SubscriptionKind::Channel && (name == HELLO_CHANNEL || name == INVALIDATIONS);
    !gets_others && name.len() <= ITEM_BYTES_MAX
}

/// Whether this subscription can get keyspace events. No stream has those, so it resumes only while they are off.
pub fn may_get_events(kind: SubscriptionKind, name: &[u8]) -> bool {
    match kind {
        SubscriptionKind::Channel => name.starts_with(EVENTS),
        SubscriptionKind::Pattern => may_match_events(name),
        SubscriptionKind::Shard => false,
    }
}

/// Whether a pattern may match a channel that begins with [`EVENTS`]. A set of characters counts as a match.
fn may_match_events(pattern: &[u8]) -> bool {
    let mut rest = pattern;
    for wanted in EVENTS {
        rest = match rest {
            [b'*' | b'[', ..] => return true,
            [b'?', later @ ..] => later,
            [b'\\', escaped, later @ ..] if escaped == wanted => later,
            [literal, later @ ..] if literal == wanted => later,
            _ => return false,
        };
    }
    true
}
