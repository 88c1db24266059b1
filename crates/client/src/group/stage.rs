//! How far a machine is from serving its group.

use super::Progress;
use crate::Failure;
use crate::listing::Address;

/// The stages through which a new server passes, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The server does not answer.
    Down(Failure),
    /// The server belongs to another group.
    Stranger,
    /// The server has been told to stop.
    Stopping,
    /// The server is reading its files.
    Loading(Progress),
    /// The server has no working link to the primary. It tries this address, if any.
    Unlinked(Option<Address>),
    /// The server is in a full sync. The number grows with each byte and each key that it reads.
    Syncing(Progress, u64),
    /// The server follows the primary, but has not joined the group, or cannot write its append-only file.
    Unfit,
    /// The server follows the primary, and has reached this offset.
    Behind(u64),
    /// The server is the primary, or has caught up with the primary.
    Ready,
}

impl Stage {
    /// Whether the group's server answers on the machine.
    pub fn is_running(&self) -> bool {
        !matches!(self, Self::Down(_) | Self::Stranger)
    }

    /// The position of the stage in the order, and a number that grows while the machine makes progress within that stage.
    pub fn progress(&self) -> (u64, u64) {
        match self {
            Self::Down(_) | Self::Stranger | Self::Stopping => (0, 0),
            Self::Loading(progress) => (1, progress.bytes),
            Self::Unlinked(_) => (2, 0),
            Self::Syncing(_, work) => (3, *work),
            Self::Unfit => (4, 0),
            Self::Behind(offset) => (5, *offset),
            Self::Ready => (6, 0),
        }
    }
}
