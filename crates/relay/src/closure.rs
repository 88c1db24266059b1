//! Why a session that has lost its primary is closed.

use crate::receipts::Unproven;
use alloc::string::ToString;

/// The reasons by which such sessions are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closure {
    /// A write was unanswered, and the lost primary has written no receipts or the next one reads none.
    NoReceipts,
    /// Rule 7: an unanswered request may have changed more than data.
    Command,
    /// Rule 13: the session had a transaction, subscriptions or other state that only the lost primary knew.
    State,
    /// Rules 5 and 12: its writes have run, and one of its replies cannot be restored.
    Reply,
    /// Rule 10: the next primary's backlog does not show what has run.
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

    /// The reason behind the text of `-GONE`.
    pub(crate) fn of_refusal(why: &str) -> Self {
        let known =
            [(Unproven::Backlog, Self::Backlog), (Unproven::Reply, Self::Reply), (Unproven::State, Self::State)];
        known
            .into_iter()
            .find(|(unproven, _)| unproven.to_string() == why)
            .map_or(Self::Refused, |(_, closure)| closure)
    }
}
