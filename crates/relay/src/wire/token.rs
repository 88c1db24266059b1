//! What a relay carries from one primary to the next for a session.

use crate::wire::scripts::Script;
use crate::wire::subscriptions::{Heard, Subscription};
use alloc::vec::Vec;

/// What a primary needs to continue a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionToken {
    /// An encoded [`State`](crate::State). The relay passes the bytes on unchanged, so it can carry a later release's state.
    pub state: Vec<u8>,
    /// The replication offset after the session's last write, or 0.
    pub written: u64,
    /// The scripts that the session relies on.
    pub scripts: Vec<Script>,
    /// The session's subscriptions, while it is between two primaries.
    pub subscriptions: Vec<Subscription>,
    /// The offset from which the subscriptions can resume, if the last primary has reported one.
    pub heard: Option<Heard>,
    /// Rises with each link that the relay opens. It lets the primary keep the later link if two introductions of one
    /// session arrive out of order.
    pub link_number: u64,
}
