//! The question of a relay that has lost a link with unanswered writes, and the answer (the relay's rules 7, 8 and 13).

use crate::wire::codes::Code;
use crate::wire::parser::{Front, Parser};
use crate::wire::tag::Tag;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use resp::Args;

/// What a reply consists of whose order is each server's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Items {
    /// Strings, such as the members of a set.
    Words,
    /// Fields with their values.
    Pairs,
}

/// What becomes of a request whose link is lost before its reply (rule 7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Its reply follows from the data, so another server can make it again.
    Read,
    /// The same, but each server lists these items in its own order.
    UnorderedRead(Items),
    /// It may wait for a key or for replicas, and may write.
    Blocking,
    /// Whatever it changes is in the stream.
    Data,
    /// Rule 36: it publishes. That counts as data where the primary commits messages, and otherwise closes the session.
    Message,
    /// Rule 31: it changes only state that moves with the session.
    SetUp,
    /// It may change the session or the server, or show more than data. It closes the session.
    Other,
}

impl RequestKind {
    /// Whether another server can make its reply again.
    #[inline]
    pub fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::UnorderedRead(_))
    }
}

/// The most bytes of replies that a primary restores for one session.
pub const RESOLUTION_BYTES_MAX: usize = 16 << 20;

/// What a relay knows of a lost link. Positions count that link's bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct LinkDoubt {
    /// The link's tag.
    pub tag: Tag,
    /// The replication ID of its primary.
    pub history: String,
    /// No unanswered write of the link lies before this offset.
    pub settled: u64,
    /// The position after the last reply that the client gets in any case.
    pub received: u64,
    /// The position of the first request that the relay still has.
    pub executed: u64,
    /// The replies up to `received` answer exactly the requests before that one, and the session could move there.
    pub is_at_rest: bool,
    /// The requests from `executed` up to the last read, for the replies of which a receipt has only the hash.
    pub requests: Vec<u8>,
}

impl fmt::Debug for LinkDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Doubt({}, settled {}, received {})", self.history, self.settled, self.received)
    }
}

impl LinkDoubt {
    /// `TAG HISTORY SETTLED RECEIVED EXECUTED 0|1 REQUESTS`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Self { tag, history, settled, received, executed, is_at_rest, requests } = self;
        let head = format!("{} {history} {settled} {received} {executed} {} ", tag.encode(), u8::from(*is_at_rest));
        [head.as_bytes(), requests].concat()
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let words: Vec<&[u8]> = bytes.splitn(7, |byte| *byte == b' ').collect();
        let [tag, history, settled, received, executed, is_at_rest, requests] = words[..] else { return None };
        let number = |word| u64::try_from(base::num::parse_i64(word)?).ok();

        Some(Self {
            tag: Tag::parse(tag)?,
            history: core::str::from_utf8(history).ok()?.into(),
            settled: number(settled)?,
            received: number(received)?,
            executed: number(executed)?,
            is_at_rest: is_at_rest == b"1",
            requests: requests.into(),
        })
    }

    /// Calls `read` with the request at this position, if the relay has sent that along.
    pub(crate) fn with_request<T>(&self, position: u64, read: impl FnOnce(&Args) -> Option<T>) -> Option<T> {
        let mut bytes = self.requests.get(usize::try_from(position.checked_sub(self.executed)?).ok()?..)?;
        let mut parser = Parser::default();
        loop {
            match parser.any_front(bytes) {
                Front::Request(args, _) => return read(&args),
                Front::Empty(len) => bytes = &bytes[len..],
                Front::Incomplete | Front::Malformed => return None,
            }
        }
    }
}

/// The answer to a [`LinkDoubt`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolution {
    /// The requests before this position have run, and the others have changed nothing.
    pub executed: u64,
    /// The offset after the last write among them, or 0 if no receipt has been found.
    pub written: u64,
    /// Their replies from [`LinkDoubt::received`] on.
    pub replies: Vec<u8>,
}

/// Why a primary cannot resolve a doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unproven {
    /// The lost link's script may still run, or one of its writes may still be lost. A later question can succeed.
    NotYet,
    /// The backlog does not reach back far enough, or belongs to another history.
    Backlog,
    /// The receipts lack a reply, or a read gives another one now.
    Reply,
    /// The session has state that only the lost primary knew.
    State,
}

impl fmt::Display for Unproven {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotYet => "the outcome of the session's last write is still open",
            Self::Backlog => Code::Backlog.text(),
            Self::Reply => Code::Reply.text(),
            Self::State => Code::State.text(),
        })
    }
}
