//! Each message once: a proxy's subscriber continues although its primary is lost.
//!
//! ```text
//!   old primary   Reporter ─► with each frame: the changes of the subscriptions, and up to where the link has its messages
//!   proxy         Listening keeps both ─► the link is lost ─► the subscriptions and Heard, in the next introduction
//!   next primary  Messages finds the later messages in its backlog ─► the replay
//! ```
//! This works only while the primaries commit each message, so that no delivered or answered message is missing from
//! the stream. `docs/developers/relay-protocol.md` has the rules 35 to 41.

mod listening;
mod replay;
mod reporter;
#[cfg(test)]
mod tests;

pub(crate) use listening::{Listening, TooMany};
pub use replay::{Horizon, Messages, Missed, NoReplay, REPLAY_OF_MESSAGES_BYTES_MAX};
pub(crate) use reporter::{Report, Reporter};

use crate::carried::{ITEM_BYTES_MAX, SubscriptionKind};
use alloc::format;
use alloc::string::String;
use base::glob::glob_matches;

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

/// Rule 37: whether the stream has every message that this subscription can get.
fn is_replayable(kind: SubscriptionKind, name: &[u8]) -> bool {
    let gets_others = match kind {
        SubscriptionKind::Channel => name.starts_with(EVENTS) || name == HELLO_CHANNEL || name == INVALIDATIONS,
        SubscriptionKind::Pattern => may_match_events(name) || glob_matches(name, HELLO_CHANNEL, false),
        SubscriptionKind::Shard => false,
    };
    !gets_others && name.len() <= ITEM_BYTES_MAX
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
