//! The question of a relay that has lost a link with unanswered writes, and the answer (the relay's rules 7, 8 and 13).

use super::journal::RequestKind;
use super::tag::Tag;
use crate::carried::ITEM_BYTES_MAX;
use crate::codes::Code;
use crate::reads::{Front, Parser};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use resp::Args;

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

/// The kinds of a session's unanswered requests.
#[derive(Clone, Copy, Debug)]
pub struct Survey {
    /// All of them are blocking commands, which crash no server.
    pub only_blocks: bool,
    /// One of them may wait for an element.
    pub has_pop: bool,
    /// One of them publishes.
    pub has_message: bool,
    /// One of them may change data without waiting for anything.
    pub has_write: bool,
    /// Where the last read ends that a [`LinkDoubt`] has room for.
    pub reads_end: usize,
    /// Where the first request begins that sets the session up, if one does.
    pub set_up_at: Option<usize>,
}

impl Survey {
    /// `None` if a request closes its session. An incomplete request cannot have run.
    pub fn of(requests: &[u8], kind_of: fn(&Args) -> RequestKind) -> Option<Self> {
        let mut survey = Self {
            only_blocks: true,
            has_pop: false,
            has_message: false,
            has_write: false,
            reads_end: 0,
            set_up_at: None,
        };
        let mut parser = Parser::default();
        let mut end = 0;
        loop {
            match parser.any_front(&requests[end..]) {
                Front::Request(args, len) => {
                    let kind = kind_of(&args);
                    if kind == RequestKind::SetUp {
                        survey.set_up_at.get_or_insert(end);
                    }

                    end += len;
                    survey.only_blocks &= kind == RequestKind::Blocking;
                    survey.has_pop |= kind == RequestKind::Blocking && !waits_for_replicas(&args);
                    survey.has_message |= kind == RequestKind::Message;
                    survey.has_write |= matches!(kind, RequestKind::Data | RequestKind::Message);
                    if kind == RequestKind::Other {
                        return None;
                    }
                    if kind.is_read() && end <= ITEM_BYTES_MAX {
                        survey.reads_end = end;
                    }
                }
                Front::Empty(len) => end += len,
                Front::Incomplete => return Some(survey),
                Front::Malformed => return None,
            }
        }
    }
}

fn waits_for_replicas(args: &Args) -> bool {
    args[0].eq_ignore_ascii_case(b"wait") || args[0].eq_ignore_ascii_case(b"waitaof")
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
