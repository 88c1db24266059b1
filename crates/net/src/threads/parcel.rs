//! What crosses between the first thread and an I/O thread: orders one way, parcels of reports the other.

use crate::{ConnId, Detached, Lent, Outgoing, SendFlags};
use std::any::Any;
use std::io;

/// What an I/O thread finds out about received bytes, so that the first thread need not. Each parcel has its own notes.
pub trait Notes: Any + Send {
    /// Looks at the next piece of the parcel. Returns how many bytes at its end belong to something unfinished. The thread puts those in
    /// front of the connection's next piece: see [`Noted::repeated`].
    fn take(&mut self, piece: &[u8]) -> usize;

    /// The parcel is used again.
    fn clear(&mut self);

    /// The bytes that the notes have allocated.
    fn capacity(&self) -> usize;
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
    Send(ConnId, Outgoing, SendFlags),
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
pub(super) struct InputBatch {
    pub(super) reports: Vec<(ConnId, Report)>,
    pub(super) bytes: Vec<u8>,
    pub(super) pieces: Vec<Piece>,
    pub(super) notes: Box<dyn Notes>,
}

impl InputBatch {
    pub(super) fn new(notes: Box<dyn Notes>) -> Self {
        Self { reports: Vec::new(), bytes: Vec::new(), pieces: Vec::new(), notes }
    }

    /// Adds bytes. The capacity stays a power of two, to which the allocator adds nothing that [`InputBatch::capacity`] would miss.
    pub(super) fn append(&mut self, bytes: &[u8]) {
        let len = self.bytes.len();
        self.bytes.reserve_exact((len + bytes.len()).next_power_of_two() - len);
        self.bytes.extend_from_slice(bytes);
    }

    /// The memory that grows with the bytes of one poll. Only the I/O thread changes it.
    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity() + self.notes.capacity()
    }

    /// Makes it as new. It keeps its memory.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.pieces.clear();
        self.notes.clear();
    }
}
