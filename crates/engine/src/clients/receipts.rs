//! The receipts of one relayed session: whose they are, and which of its requests may be continued.

use crate::clients::{Client, ClientFlags};
use crate::table::Command;
use acl::{UserId, Users};
use relay::{Framer, Items, RequestKind, Tag};
use resp::Args;
use spec::{Flags, Unanswered};

/// Rule 7 of the receipts.
#[inline]
pub(crate) fn kind_of(command: &Command, args: &Args) -> RequestKind {
    let flags = command.flags;
    let names_stream_end = flags.has(Flags::NAMES_STREAM_END) && args.iter().any(|word| word == b"$" || word == b"+");

    if names_stream_end || flags.has(Flags::MIGRATES_KEYS) {
        RequestKind::Other
    } else if flags.has(Flags::LISTS_MEMBERS) {
        RequestKind::UnorderedRead(Items::Words)
    } else if flags.has(Flags::LISTS_FIELDS) {
        RequestKind::UnorderedRead(Items::Pairs)
    } else if flags.has(Flags::READONLY) && command.program.is_none() {
        RequestKind::Read
    } else if command.spec.timeout.is_some() {
        RequestKind::Blocking
    } else {
        match command.spec.unanswered {
            None | Some(Unanswered::Repeats | Unanswered::Asks) => RequestKind::Data,
            Some(Unanswered::SetsUp | Unanswered::Closes) => RequestKind::Other,
        }
    }
}

/// Whether a command gets a receipt if it puts anything into the stream. The effects of the others are expired keys,
/// messages and notes (rule 4).
#[inline]
pub(crate) fn may_change_data(command: &Command) -> bool {
    !command.flags.has(Flags::READONLY)
        && (command.flags.any(Flags::WRITE | Flags::RUNS_QUEUED) || command.program.is_some())
}

/// What a link has because it has a tag.
#[derive(Debug)]
pub(crate) struct Tagged {
    pub tag: Tag,
    /// The user that the link's receipts name.
    user: Option<UserId>,
    /// The open transaction has a request that closes its session, so its `EXEC` does too.
    has_queued_other: bool,
}

impl Tagged {
    pub fn new(tag: Tag) -> Self {
        Self { tag, user: None, has_queued_other: false }
    }

    /// Rule 1: the link's receipts are for this user from now on.
    #[inline]
    pub fn follow_user(&mut self, framer: &mut Framer, user: UserId, users: &Users) {
        if self.user.replace(user) != Some(user) {
            framer.keep_receipts(self.tag.owner(users.name(user)));
        }
    }

    /// The kind that the next request has after those before it. `flags` are its client's.
    #[inline]
    pub fn kind_in_transaction(&mut self, flags: ClientFlags, kind: RequestKind) -> RequestKind {
        self.has_queued_other = flags.any(ClientFlags::MULTI) && (self.has_queued_other || kind == RequestKind::Other);
        if self.has_queued_other { RequestKind::Other } else { kind }
    }
}

/// Whether a client's output can have more than its replies.
#[inline]
pub(crate) fn gets_messages(client: &Client) -> bool {
    client.flags.any(ClientFlags::PUBSUB | ClientFlags::TRACKING | ClientFlags::MONITOR | ClientFlags::DEBUGGING)
}
