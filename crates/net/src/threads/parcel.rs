//! What crosses between the first thread and an I/O thread: orders one way, parcels of reports the other.

use crate::{ConnId, Detached, How, Lent, Outgoing};
use std::any::Any;
use std::io;

/// What an I/O thread finds out about received bytes, so that the first thread need not. Each parcel has its own notes.
pub trait Notes: Any + Send {
    /// Looks at the next piece of the parcel. Returns how many bytes at its end belong to something unfinished. The thread puts those in
    /// front of the connection's next piece: see [`Noted::repeated`].
    fn take(&mut self, piece: &[u8]) -> usize;

    /// The parcel is used again.
    fn clear(&mut self);
}

/// A piece of received bytes, with what its I/O thread has found out.
pub struct Noted<'a> {
    /// The notes of its parcel.
    pub notes: &'a dyn Any,
    /// How many pieces came before it in the parcel.
    pub number: usize,
    /// The bytes that were delivered before, and that the notes saw once more in front of the new ones.
    pub repeated: &'a [u8],
    /// Where those and the new bytes are.
    pub whole: crate::DataSlot,
}

/// What the first thread asks of an I/O thread. It names connections by its own ids.
pub(super) enum Order {
    /// Take this connection over.
    Adopt(ConnId, Box<Detached>),
    Receive(ConnId),
    Pause(ConnId),
    Send(ConnId, Outgoing, How),
    /// Tell how much of the buffer is left.
    Measure(ConnId),
    Close(ConnId),
    /// Give it back as soon as nothing is being sent.
    Return(ConnId),
    /// Somebody waits for the quiet sends.
    Hasten,
    Stop,
}

/// Where a piece is among the bytes of its parcel.
#[derive(Clone, Copy)]
pub(super) struct Piece {
    pub(super) start: usize,
    /// See [`Noted::repeated`].
    pub(super) repeated: usize,
    pub(super) end: usize,
}

/// What has happened on a connection of an I/O thread.
pub(super) enum Report {
    /// With the number of the piece.
    Data(u32),
    Eof,
    Error(io::Error),
    Sent(Vec<u8>),
    /// The answer to [`Order::Measure`].
    Unsent(usize),
    /// The answer to [`Order::Return`], and the last report.
    Returned(Box<Lent>),
}

/// The reports of one or more polls of an I/O thread, in their order.
pub(super) struct Parcel {
    pub(super) reports: Vec<(ConnId, Report)>,
    pub(super) bytes: Vec<u8>,
    pub(super) pieces: Vec<Piece>,
    pub(super) notes: Box<dyn Notes>,
    /// [`crate::Net::tls_buffer_bytes`] of the thread.
    pub(super) tls_buffer_bytes: usize,
}

impl Parcel {
    pub(super) fn new(bytes: usize, notes: Box<dyn Notes>) -> Self {
        Self { reports: Vec::new(), bytes: Vec::with_capacity(bytes), pieces: Vec::new(), notes, tls_buffer_bytes: 0 }
    }

    /// Makes it as new, with room for so many bytes.
    pub(super) fn clear(&mut self, bytes: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(bytes);
        self.pieces.clear();
        self.notes.clear();
    }
}
