//! Rules 2 to 5: what a primary notes of one link's requests, and the receipts that it makes of that.
//!
//! A client matches replies to requests by their order alone. So the journal takes no reply for granted: a request
//! that never ends, or ends without output, has *lost* its reply, and no later reply of the link may be delivered.

use crate::mutants::{Mutant, breaks};
use crate::primary::receipts::format::{Piece, Receipt};
use crate::primary::receipts::hash;
use crate::wire::doubt::RequestKind;
use crate::wire::tag::Owner;
use alloc::vec::Vec;
use resp::Out;

/// The longest reply that is copied, and the most that a receipt carries of earlier replies.
const COPY_BYTES_MAX: u64 = 64 << 10;
/// Beyond this many bytes of a receipt, a read leaves only the hash of its reply.
const READ_COPY_BYTES_MAX: u64 = 1 << 10;
/// Such a reply is copied in any case, since its hash would save little.
const SHORT_BYTES: u64 = 32;
/// A receipt also copies the last send if that was longer than this. Such a send may still be on its way when a later
/// write has reached the replicas.
const SLOW_SEND_BYTES: u64 = 4 << 10;
/// An empty journal keeps at most this capacity.
const SPARE_BYTES: usize = 4 << 10;

/// What a request has written.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    /// The length of its effects in the stream.
    pub effect_bytes: u64,
    /// The session could move now.
    pub is_at_rest: bool,
}

/// A request that has begun, and whose reply is not noted.
#[derive(Clone, Copy, Debug)]
struct Open {
    end: u64,
    kind: RequestKind,
}

/// Positions count the link's bytes of requests, or of replies.
#[derive(Debug)]
pub struct Journal {
    owner: Owner,
    /// The ends of the last request that has a reply, and of that reply.
    answered: u64,
    replied: u64,
    open: Option<Open>,
    /// The end of the first request that has lost its reply.
    lost: Option<u64>,
    /// The end of the last reply that a request has waited for.
    awaited: u64,
    /// The replies from `first` to `replied`, as pieces of the next receipt.
    pieces: Vec<u8>,
    first: u64,
}

impl Journal {
    pub fn new(owner: Owner) -> Self {
        Self { owner, answered: 0, replied: 0, open: None, lost: None, awaited: 0, pieces: Vec::new(), first: 0 }
    }

    pub fn set_owner(&mut self, owner: Owner) {
        self.owner = owner;
    }

    /// The request that ends at `end` begins, or is tried again.
    #[inline]
    pub fn begin(&mut self, end: u64, kind: RequestKind) {
        if let Some(earlier) = self.open.replace(Open { end, kind })
            && earlier.end != end
        {
            self.lose_reply(earlier);
        }
    }

    #[cold]
    fn lose_reply(&mut self, request: Open) {
        if !breaks(Mutant::OverlooksLostReply) {
            self.lost.get_or_insert(request.end);
        }
    }

    /// Whether any request has lost its reply.
    #[inline]
    pub fn has_lost_reply(&self) -> bool {
        self.lost.is_some()
    }

    /// Whether each request before this position has its reply.
    #[inline]
    pub fn is_answered_until(&self, position: u64) -> bool {
        let unanswered = self.lost.or(self.open.map(|open| open.end));
        unanswered.is_none_or(|end| end > position)
    }

    /// The position of the open request, if nothing has been written to the link since that began.
    pub fn start_of_unanswered(&self, replied: u64) -> Option<u64> {
        (self.open.is_some() && replied == self.replied).then_some(self.answered)
    }

    /// The open request's output may be more or less than one reply, so no receipt gets it.
    pub fn hide(&mut self) {
        if let Some(open) = &mut self.open {
            open.kind = RequestKind::Other;
        }
    }

    /// The open request, if any, has its reply and needs no receipt.
    #[inline]
    pub fn end(&mut self, out: &Out, replied: u64) {
        let Some(open) = self.open.take() else { return };
        self.note_reply(open, out, replied);

        if self.pieces.len() as u64 > COPY_BYTES_MAX {
            self.forget_all();
        }
    }

    /// The `len` bytes before `replied` are a push. A receipt copies it like a reply, since the relay counts all bytes.
    pub fn note_push(&mut self, out: &Out, replied: u64, len: u64) {
        // Behind other bytes that are not noted yet, the push counts as a part of the next reply.
        if len == 0 || self.replied + len != replied {
            return;
        }

        self.replied = replied;
        if self.pieces.len() as u64 + len > COPY_BYTES_MAX {
            return self.forget_all();
        }
        Piece::begin_copy(&mut self.pieces, len);
        out.read_last(len as usize, |bytes| self.pieces.extend_from_slice(bytes));
    }

    /// The last reply has ended a wait. The next requests run right after it has left, so their receipts must copy it.
    pub fn note_awaited(&mut self) {
        self.awaited = self.replied;
    }

    /// The open request has its reply, and has changed data. Appends its receipt to `stream`.
    #[inline]
    pub fn end_write(&mut self, out: &Out, replied: u64, written: Written, stream: &mut Vec<u8>) {
        let Some(open) = self.open.take() else { return };
        self.note_reply(open, out, replied);

        // A receipt has no field for a gap. So it counts one byte of replies that it does not hold, which the reader
        // takes for a gap.
        if self.has_lost_reply() {
            self.forget_all();
        }
        let replied = replied + u64::from(self.has_lost_reply());

        let receipt = Receipt {
            name: self.owner.name,
            is_at_rest: written.is_at_rest && open.kind != RequestKind::Other,
            effect_bytes: written.effect_bytes,
            executed: open.end,
            replied,
            pieces: &self.pieces,
        };
        receipt.encode(stream);
        self.forget_all();
    }

    #[inline]
    fn note_reply(&mut self, open: Open, out: &Out, replied: u64) {
        let request = core::mem::replace(&mut self.answered, open.end);
        let start = core::mem::replace(&mut self.replied, replied);
        let len = replied.wrapping_sub(start);
        if len > out.len() as u64 {
            // Some of the reply has left already.
            return self.forget_all();
        }
        // Redis itself answers some requests of the kind `Other` with nothing, such as `REPLCONF ACK`.
        if len == 0 && open.kind != RequestKind::Other {
            return self.lose_reply(open);
        }

        let is_cheap = len <= SHORT_BYTES || self.pieces.len() as u64 + len <= READ_COPY_BYTES_MAX;
        match open.kind {
            RequestKind::SetUp | RequestKind::Other => self.forget_all(),
            RequestKind::Read if !is_cheap => {
                let hash = hash::of_bytes(out, len as usize, self.owner);
                Piece::push_hash(&mut self.pieces, len, request, hash);
            }
            RequestKind::UnorderedRead(items) if !is_cheap => {
                let hash = hash::of_items(out, len as usize, self.owner, items);
                Piece::push_hash(&mut self.pieces, len, request, hash);
            }
            RequestKind::Blocking | RequestKind::Data | RequestKind::Message if len > COPY_BYTES_MAX => {
                self.forget_all()
            }
            RequestKind::Read
            | RequestKind::UnorderedRead(_)
            | RequestKind::Blocking
            | RequestKind::Data
            | RequestKind::Message => {
                Piece::begin_copy(&mut self.pieces, len);
                out.read_last(len as usize, |bytes| self.pieces.extend_from_slice(bytes));
            }
        }
    }

    /// The replies from `start` to `end` leave, so a later receipt need not have them.
    #[inline]
    pub fn note_sent(&mut self, start: u64, end: u64) {
        let may_be_overtaken = end - start > SLOW_SEND_BYTES || start < self.awaited;
        let delivered = if may_be_overtaken { start } else { end };
        if delivered >= self.replied {
            return self.forget_all();
        }

        let mut kept = &self.pieces[..];
        loop {
            let mut rest = kept;
            match Piece::take(&mut rest) {
                Some(piece) if self.first + piece.reply_len() <= delivered => self.first += piece.reply_len(),
                Some(_) | None => break,
            }
            kept = rest;
        }
        let forgotten = self.pieces.len() - kept.len();
        self.pieces.drain(..forgotten);
    }

    #[inline]
    fn forget_all(&mut self) {
        self.first = self.replied;
        self.pieces.clear();
        if self.pieces.capacity() > SPARE_BYTES {
            self.pieces = Vec::new();
        }
    }
}
