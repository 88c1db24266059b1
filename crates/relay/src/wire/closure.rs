//! Why a session that has lost its primary is closed.

use crate::wire::codes::Code;
use crate::wire::doubt::Unproven;
use core::fmt;

/// The reasons by which such sessions are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closure {
    /// A write was unanswered, and the lost primary has written no receipts or the next one reads none.
    NoReceipts,
    /// Rule 7: an unanswered request may have changed more than data.
    Command,
    /// Rule 13: the session had a transaction, subscriptions or other state that only the lost primary knew.
    State,
    /// Rules 5, 12 and 40: one of its replies cannot be restored, or it has missed too many messages.
    Reply,
    /// Rules 10 and 39: the next primary's backlog does not show what has run, or what it has missed.
    Backlog,
    /// Rule 14: its unanswered requests have already lost another primary.
    Repeated,
    /// More of its requests were unanswered than a relay keeps.
    Size,
    /// It has found no primary in time.
    Timeout,
    /// A primary has closed the session on purpose or refuses it, or breaks the protocol.
    Refused,
}

impl Closure {
    /// All reasons, in the order of [`Counts::closed`](crate::Counts::closed).
    pub const ALL: [Self; 9] = [
        Self::NoReceipts,
        Self::Command,
        Self::State,
        Self::Reply,
        Self::Backlog,
        Self::Repeated,
        Self::Size,
        Self::Timeout,
        Self::Refused,
    ];

    /// Its name in `INFO` and in the metrics.
    pub fn word(self) -> &'static str {
        match self {
            Self::NoReceipts => "receipts",
            Self::Command => "command",
            Self::State => "state",
            Self::Reply => "reply",
            Self::Backlog => "backlog",
            Self::Repeated => "repeated",
            Self::Size => "size",
            Self::Timeout => "timeout",
            Self::Refused => "refused",
        }
    }
}

/// Why a primary does not continue a session that is in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Its receipts do not resolve the doubt.
    Unproven(Unproven),
    /// It does not accept the session itself, such as its login.
    Session,
}

impl Refusal {
    /// Reads the text of `-GONE`.
    pub(crate) fn parse(text: &str) -> Self {
        match Code::of(text) {
            Some(Code::Backlog | Code::OldMessages) => Self::Unproven(Unproven::Backlog),
            Some(Code::Reply | Code::ManyMessages) => Self::Unproven(Unproven::Reply),
            Some(Code::State | Code::MissedMessage) => Self::Unproven(Unproven::State),
            Some(Code::Stranger | Code::OtherName) | None => Self::Session,
        }
    }

    pub(crate) fn closure(self) -> Closure {
        match self {
            Self::Unproven(Unproven::Backlog) => Closure::Backlog,
            Self::Unproven(Unproven::Reply) => Closure::Reply,
            Self::Unproven(Unproven::State) => Closure::State,
            Self::Unproven(Unproven::NotYet) | Self::Session => Closure::Refused,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unproven(unproven) => unproven.fmt(f),
            Self::Session => f.write_str("this server does not accept its login or its database"),
        }
    }
}
