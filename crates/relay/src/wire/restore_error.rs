//! Why a primary does not take a session.

use crate::wire::codes::Code;
use core::fmt;

/// Why a session cannot continue on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// Its state is not one that a server makes.
    Malformed,
    /// The data lacks its last write, or that write was made more than one failover ago.
    LostWrite,
    /// Its user or password is not valid here.
    Login,
    /// Its certificate names its user, and the relay's word for that does not count.
    Unvouched,
    /// Its database does not exist here.
    Database,
    /// Another client has its ID.
    Id,
    /// A later link of the same session has arrived first.
    Superseded,
    /// One of its scripts cannot be cached here.
    Script,
    /// Its user may not have one of its subscriptions here.
    Subscription,
    /// It may have missed a message for one of its subscriptions.
    MissedMessage,
    /// Its mode of `CLIENT TRACKING` is unknown here, or its user may not track keys.
    Tracking,
    /// A proxy has brought state that the session's user could not have set up.
    Rights,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "The session's state is malformed",
            Self::LostWrite => "The primary cannot confirm that it has the session's last write",
            Self::Login => "The session's user or password is not valid on the primary",
            Self::Unvouched => {
                "A certificate names the user, and the primary believes that only of a masteruser who may run ACL SETUSER"
            }
            Self::Database => "The primary lacks the session's database",
            Self::Id => "Another client of the primary has the session's ID",
            Self::Superseded => "A later link of the session has arrived",
            Self::Script => "The primary cannot cache a script that the session relies on",
            Self::Subscription => "The session's user may not have its subscriptions on the primary",
            Self::MissedMessage => Code::MissedMessage.text(),
            Self::Tracking => "The primary cannot track keys as the session has asked",
            Self::Rights => "The session's user may not run the commands that set its state up",
        })
    }
}
