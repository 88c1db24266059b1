//! Connections as ordered pipes of bytes, one each way, with a buffer that fills.
//!
//! ```text
//!   replica (end 0)  ── on the way ──► inbox ──► read, a little or all of it    primary (end 1)
//!                    ◄───────────────────────
//!   what was sent and is not read yet counts against the buffer: when that is full nothing more is sent
//! ```
//! What is sent into a cut waits there. When the cut heals it comes through, or the connection turns out to be dead, for one end or both.
//! An end whose process is gone answers what still comes with a reset, unless its whole machine is gone: then nobody hears anything.

use crate::Time;
use std::collections::VecDeque;

/// A connection in the table of connections.
pub type ConnId = usize;

/// What travels.
#[derive(Clone, Debug)]
pub enum Parcel {
    /// Somebody wants to connect.
    Syn,
    /// It is open.
    SynAck,
    /// Bytes.
    Bytes(Vec<u8>),
    /// The other end has closed it, or knows nothing of it.
    End,
}

/// One end.
#[derive(Debug)]
pub struct End {
    /// Whose.
    pub server: usize,
    /// Which run of it.
    pub run: u32,
    /// It has not been closed here, and nobody has said that it was there.
    pub open: bool,
    /// When the last parcel arrives here.
    pub last_at: Time,
    /// What waits for a cut to heal before it comes here.
    pub stalled: VecDeque<Parcel>,
    /// What has arrived.
    pub inbox: VecDeque<Parcel>,
    /// The inbox is read on at a time that is fixed.
    pub reads_later: bool,
    /// Bytes that this end has sent and the other has not read.
    pub unread: usize,
    /// It would send more.
    pub is_blocked: bool,
}

impl End {
    fn new(server: usize, run: u32) -> Self {
        Self {
            server,
            run,
            open: false,
            last_at: 0,
            stalled: VecDeque::new(),
            inbox: VecDeque::new(),
            reads_later: false,
            unread: 0,
            is_blocked: false,
        }
    }
}

/// A connection from a replica to its primary.
#[derive(Debug)]
pub struct Conn {
    /// The replica, which made it, and the primary.
    pub ends: [End; 2],
    /// What the kernel of the primary keeps back.
    pub kept_back: Vec<u8>,
    /// What its data was when it asked for the role: the target must have that.
    pub offered: Option<super::data::Data>,
    /// How often the replica's data had been replaced when it connected, and by what came over this connection since then.
    pub replaced: u32,
    /// Since when the kernel keeps something back.
    pub kept_since: Time,
}

impl Conn {
    /// One that is being made.
    pub fn new(from: usize, run: u32, to: usize, replaced: u32) -> Self {
        let ends = [End { open: true, ..End::new(from, run) }, End::new(to, 0)];
        Self { ends, kept_back: Vec::new(), kept_since: 0, offered: None, replaced }
    }
}
