//! Rules 23 and 26: when a proxy has last heard a session's link, and what the link waits for.

use crate::wire::contact::{BEAT_MS, SILENT_MS};

/// A link counts as overtaken if it has been silent for this long when the primary answers a question.
pub const MISSED_MS: i64 = 1000;

/// What the proxy knows of a link's silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// The link is not silent, or the primary may be running a slow command.
    Unexplained,
    /// No machine of the group has answered either.
    CutOff,
    /// The primary has answered over another connection, as the proxy found at this time. The link gets at least one
    /// more check, since after a slow command its bytes may be just behind that answer.
    Overtaken(i64),
    /// The session has had its chance to move, and keeps the link.
    Kept,
}

/// Rule 26: what a new link waits for before it forwards a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    None,
    /// The handshake began at this time. Each link whose client has left must be heard after that time, or be closed.
    Leavers(i64),
    /// The fences up to this mark must be confirmed.
    Fences(u64),
}

/// When a link was last heard, and what follows from that.
#[derive(Debug)]
pub struct Hearing {
    pub heard_ms: i64,
    pub silence: Silence,
    pub hold: Hold,
    /// The link has missed heartbeats since it last had all its replies, or its client has given up. A request may then
    /// be stuck although the link brings bytes, because each direction of a connection stalls by itself.
    pub is_suspect: bool,
}

impl Hearing {
    /// For a link whose handshake began at `began_ms`, and has just ended.
    pub fn new(now_ms: i64, began_ms: i64) -> Self {
        Self { heard_ms: now_ms, silence: Silence::Unexplained, hold: Hold::Leavers(began_ms), is_suspect: false }
    }

    /// The link or its trunk has brought bytes at this time.
    #[inline]
    pub fn hear(&mut self, at_ms: i64) {
        if at_ms > self.heard_ms {
            self.is_suspect |= at_ms - self.heard_ms >= SILENT_MS;
            self.heard_ms = at_ms;
            self.silence = Silence::Unexplained;
        }
    }

    /// The primary has answered the last request that was forwarded, so the link delivers.
    #[inline]
    pub fn note_answered(&mut self) {
        self.is_suspect = false;
    }

    /// Whether a request may be stuck in the link.
    pub fn may_be_stuck(&self, now_ms: i64) -> bool {
        self.is_suspect || self.has_missed_beats(now_ms)
    }

    /// Whether the link has been silent for longer than a running primary would leave it.
    pub fn has_missed_beats(&self, now_ms: i64) -> bool {
        now_ms - self.heard_ms >= SILENT_MS
    }

    /// Whether the link has missed so many heartbeats that no report can be expected over it.
    pub fn is_silent(&self, now_ms: i64) -> bool {
        now_ms - self.heard_ms >= MISSED_MS + BEAT_MS
    }

    /// Whether the link forwards no request yet.
    #[inline]
    pub fn is_held(&self) -> bool {
        self.hold != Hold::None
    }
}
