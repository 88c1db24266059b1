//! The receipts of one relayed session: whose they are, and which of its requests may be continued.

use crate::clients::ClientFlags;
use crate::table::Command;
use acl::{UserId, Users};
use relay::{Framer, Items, REPLAY_BYTES_MAX, RequestKind, Tag};
use resp::Args;
use spec::{Flags, Unanswered};

/// Rule 7 of the receipts.
#[inline]
pub(crate) fn kind_of(command: &Command, args: &Args) -> RequestKind {
    let flags = command.flags;

    if flags.has(Flags::NAMES_STREAM_END) && has_stream_end(args) || flags.has(Flags::MIGRATES_KEYS) {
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
            Some(Unanswered::Publishes) => RequestKind::Message,
            Some(Unanswered::SetsUp) => RequestKind::SetUp,
            Some(Unanswered::Closes) => RequestKind::Other,
        }
    }
}

/// Whether an `XREAD` has `$` or `+` among its IDs. Those follow as many keys, which may have the same names.
pub(crate) fn has_stream_end(args: &Args) -> bool {
    let Some(options) = args.iter().position(|word| word.eq_ignore_ascii_case(b"streams")) else { return false };
    args.iter_from((options + 1).midpoint(args.len())).any(|word| word == b"$" || word == b"+")
}

/// Whether a command gets a receipt if it puts anything into the stream. The effects of the others are expired keys,
/// notes, and messages, which get one only where they are committed (rules 4 and 35).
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
    /// The bytes of the connection up to the end of the last request that has begun.
    request_end: u64,
    /// Set after `MULTI`.
    queue: Option<Queue>,
}

/// Rule 33: where the requests of an open transaction are among the bytes of the connection.
#[derive(Clone, Copy, Debug)]
struct Queue {
    start: u64,
    requests: usize,
    /// A next primary that queues these bytes has the same transaction.
    can_move: bool,
}

impl Tagged {
    /// For a link whose handshake ends after so many bytes. `flags` are its client's.
    pub fn new(tag: Tag, handshake_bytes: u64, flags: ClientFlags) -> Self {
        let mut tagged = Self { tag, user: None, has_queued_other: false, request_end: handshake_bytes, queue: None };
        tagged.end_request(flags, 0);
        tagged
    }

    /// Rule 1: the link's receipts are for this user from now on.
    #[inline]
    pub fn follow_user(&mut self, framer: &mut Framer, user: UserId, users: &Users) {
        if self.user.replace(user) != Some(user) {
            framer.keep_receipts(self.tag.owner(users.name(user)));
        }
    }

    /// The request that ends after `bytes` of the connection begins. Returns the kind that it has after those before it.
    #[inline]
    pub fn begin_request(&mut self, flags: ClientFlags, bytes: u64, kind: RequestKind) -> RequestKind {
        self.request_end = bytes;
        if !flags.any(ClientFlags::MULTI) {
            self.has_queued_other = false;
            self.queue = None;
            return kind;
        }

        self.has_queued_other |= matches!(kind, RequestKind::Other | RequestKind::SetUp);
        if self.has_queued_other { RequestKind::Other } else { kind }
    }

    /// That request has its reply, and the client has so many `queued` ones.
    #[inline]
    pub fn end_request(&mut self, flags: ClientFlags, queued: usize) {
        if !flags.any(ClientFlags::MULTI) {
            self.queue = None;
            return;
        }

        let is_sound = !self.has_queued_other && !flags.any(ClientFlags::DIRTY_EXEC);
        match &mut self.queue {
            Some(queue) => {
                queue.requests += 1;
                queue.can_move &=
                    is_sound && queue.requests == queued && self.request_end - queue.start <= REPLAY_BYTES_MAX as u64;
            }
            None => self.queue = Some(Queue { start: self.request_end, requests: 0, can_move: is_sound }),
        }
    }

    /// The bytes of the connection up to the end of the last request that has begun.
    pub fn request_end(&self) -> u64 {
        self.request_end
    }

    /// Where the queued requests begin among the bytes of the connection, if a next primary could queue them again.
    pub fn queued_from(&self) -> Option<u64> {
        self.queue.filter(|queue| queue.can_move).map(|queue| queue.start)
    }
}

/// Whether the output of a client with these flags is exactly one reply for each request. Invalidations do not count, since
/// the journal is told of those.
#[inline]
pub(crate) fn gets_only_replies(flags: ClientFlags) -> bool {
    let listening = ClientFlags::PUBSUB | ClientFlags::MONITOR;
    let silent = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP;
    let debugging = ClientFlags::DEBUGS | ClientFlags::DEBUGGING;
    !flags.any(listening | silent | debugging)
}
