//! One session's part in local reads: which of its unforwarded requests wait at the replica, and which are left to the primary.
//!
//! ```text
//!   Relaying ── at rest, and reads come first ─► Waiting ─► they run ─┬─► Relaying
//!                                                                     └─► Held ─► Relaying
//! ```
//! While reads wait or are held, none of the session's requests is forwarded, so no read can see a later write of its pipeline. The reads
//! stay in the session's request buffer until their replies are sent. Until then they can still be relayed, or move to another primary.

use crate::api::reads::{Data, Kind};
use crate::wire::parser::{Front, Parser, REQUEST_BYTES_MAX};
use crate::wire::state::State;
use alloc::vec::Vec;
use resp::RequestParser;

/// Some whole reads at the front of a session's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Run {
    pub bytes: usize,
    pub reads: u64,
}

#[derive(Debug, Default)]
pub enum Stage {
    #[default]
    Relaying,
    /// Reads wait at the gate: their ticket number and their length in bytes.
    Waiting(u64, usize),
    /// These reads have run, and their replies wait at the gate.
    Held(u64, Run, Vec<u8>),
}

/// How often users have been removed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removals {
    /// [`Data::user_removals`].
    pub here: u64,
    /// The primary's count, once the primary has answered a question.
    pub on_primary: Option<u64>,
}

/// A session's state for local reads. It is reset whenever the session gets a new link.
#[derive(Debug, Default)]
pub struct ReadState {
    pub stage: Stage,
    /// The requests up to this position are left to the primary.
    pub relayed: u64,
    /// When a request was last left to the primary.
    pub relayed_ms: i64,
    /// The counts of user removals when a request was last relayed.
    /// If the primary has replied since, none of those removals was of this session's user.
    pub removals: Removals,
    /// The session's state, decoded.
    pub state: Option<State>,
    pub counter: Counter,
}

impl ReadState {
    /// The state for a session that is about to get a new link.
    pub fn new(now_ms: i64, removals: Removals) -> Self {
        Self { relayed_ms: now_ms, removals, ..Self::default() }
    }

    /// The memory of the held replies and of a partly counted request, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let held = if let Stage::Held(_, _, replies) = &self.stage { replies.capacity() } else { 0 };
        held + self.counter.partial.capacity()
    }

    /// Whether requests may be forwarded.
    #[inline]
    pub fn is_relaying(&self) -> bool {
        matches!(self.stage, Stage::Relaying)
    }
}

/// Returns the local reads at the front of `bytes`, and whether they are followed by nothing but an incomplete request, if anything.
pub fn leading_reads(parser: &mut Parser, bytes: &[u8], data: &impl Data) -> (Run, bool) {
    let mut run = Run::default();
    loop {
        match parser.front(&bytes[run.bytes..]) {
            Front::Request(args, len) if data.kind_of(&args) == Kind::LocalRead => {
                run = Run { bytes: run.bytes + len, reads: run.reads + 1 };
            }
            Front::Request(..) | Front::Empty(_) | Front::Malformed => return (run, false),
            Front::Incomplete => return (run, true),
        }
    }
}

/// Finds the reads among the bytes that are relayed, for the statistics alone.
#[derive(Debug, Default)]
pub struct Counter {
    /// The beginning of a request whose end has not come.
    partial: Vec<u8>,
    progress: RequestParser,
    /// The counter does not know where the next request begins.
    is_lost: bool,
}

impl Counter {
    /// Resynchronizes the counter: the next byte begins a request.
    #[inline]
    pub fn restart(&mut self) {
        if self.is_lost || !self.partial.is_empty() {
            *self = Self::default();
        }
    }

    /// Stops counting, because bytes were relayed without passing through the counter.
    pub fn lose_track(&mut self) {
        *self = Self { is_lost: true, ..Self::default() };
    }

    /// Reports the kind of each request that ends in these bytes.
    pub fn count(&mut self, bytes: &[u8], parser: &mut Parser, data: &impl Data, mut found: impl FnMut(Kind)) {
        if self.is_lost || bytes.is_empty() {
            return;
        }
        let mut joined = core::mem::take(&mut self.partial);
        let is_joined = !joined.is_empty();
        if is_joined {
            joined.extend_from_slice(bytes);
        }
        let mut rest = if is_joined { &joined[..] } else { bytes };
        loop {
            let len = match parser.continue_with(&mut self.progress, rest) {
                Front::Request(args, len) => {
                    found(data.kind_of(&args));
                    len
                }
                Front::Empty(len) => len,
                Front::Incomplete if rest.len() <= REQUEST_BYTES_MAX => break,
                Front::Incomplete | Front::Malformed => return self.lose_track(),
            };
            rest = &rest[len..];
        }
        self.partial = if is_joined && rest.len() == joined.len() { joined } else { rest.to_vec() };
    }
}
