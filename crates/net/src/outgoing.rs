//! What one send has still to deliver: a buffer, or pieces that are shared with somebody else.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// The most pieces in one system call; the kernel takes up to 1024.
pub(crate) const PIECES_MAX: usize = 256;
/// A smaller buffer is not worth the allocation of a [`Watch`].
const WATCHED_BYTES_MIN: usize = 256 << 10;

/// The bytes of [`Net::send_with`](crate::Net::send_with). A piece is let go as soon as the kernel has taken it.
#[derive(Debug)]
pub struct Outgoing {
    buf: Vec<u8>,
    /// So much of `buf` has been sent.
    done: usize,
    /// In place of `buf`, which is empty then.
    pieces: Option<Box<Pieces>>,
    /// What a [`Watch`] looks at. It is the last field, so that the bytes are freed before it.
    alive: Option<Arc<()>>,
}

/// Tells whether a large buffer is still being sent. After a close, the kernel or an I/O thread may keep it for a while.
#[derive(Debug)]
pub struct Watch {
    alive: Weak<()>,
    bytes: usize,
}

impl Watch {
    /// The buffer's size, or 0 when its send is over.
    pub fn held_bytes(&self) -> usize {
        if self.alive.strong_count() > 0 { self.bytes } else { 0 }
    }
}

#[derive(Debug)]
struct Pieces {
    /// None of them is empty.
    queue: VecDeque<Bytes>,
    /// The sum of their lengths.
    len: usize,
    /// The size of the buffer that was cut into some of them, and that nobody else holds.
    own_bytes: usize,
}

impl From<Vec<u8>> for Outgoing {
    #[inline]
    fn from(buf: Vec<u8>) -> Self {
        Self { buf, done: 0, pieces: None, alive: None }
    }
}

impl From<Vec<Bytes>> for Outgoing {
    fn from(pieces: Vec<Bytes>) -> Self {
        Self::of_pieces(pieces, 0)
    }
}

impl Outgoing {
    /// Pieces, of which some were cut from a buffer of `own_bytes` that nobody else holds.
    pub fn of_pieces(mut pieces: Vec<Bytes>, own_bytes: usize) -> Self {
        pieces.retain(|piece| !piece.is_empty());
        let len = pieces.iter().map(Bytes::len).sum();
        let pieces = Some(Box::new(Pieces { queue: pieces.into(), len, own_bytes }));
        Self { buf: Vec::new(), done: 0, pieces, alive: None }
    }

    /// Begins to watch the buffer, if it is large.
    #[inline]
    pub fn watch(&mut self) -> Option<Watch> {
        let bytes = self.pieces.as_ref().map_or(self.buf.capacity(), |pieces| pieces.own_bytes);
        (bytes >= WATCHED_BYTES_MIN).then(|| Watch { alive: Arc::downgrade(self.alive.insert(Arc::new(()))), bytes })
    }

    /// How many bytes have not been sent.
    #[inline]
    pub fn left(&self) -> usize {
        self.pieces.as_ref().map_or(self.buf.len() - self.done, |pieces| pieces.len)
    }

    /// Those bytes, unless they are in pieces.
    #[inline]
    pub(crate) fn as_slice(&self) -> Option<&[u8]> {
        self.pieces.is_none().then(|| &self.buf[self.done..])
    }

    /// Whether one system call can take all pieces.
    #[inline]
    pub(crate) fn has_few_pieces(&self) -> bool {
        self.pieces.as_ref().is_none_or(|pieces| pieces.queue.len() <= PIECES_MAX)
    }

    /// The next bytes, at most `bytes_max` of them and as many pieces as one system call takes.
    pub(crate) fn slices(&self, mut bytes_max: usize) -> impl Iterator<Item = &[u8]> {
        let pieces = self.pieces.iter().flat_map(|pieces| &pieces.queue).map(|piece| &piece[..]);
        self.as_slice().into_iter().chain(pieces).take(PIECES_MAX).map_while(move |slice| {
            let len = slice.len().min(bytes_max);
            bytes_max -= len;
            (len > 0).then(|| &slice[..len])
        })
    }

    /// The next `len` bytes have been sent.
    #[inline]
    pub(crate) fn advance(&mut self, len: usize) {
        match &mut self.pieces {
            None => self.done += len,
            Some(pieces) => pieces.advance(len),
        }
    }

    /// An empty buffer, to be used again.
    #[inline]
    pub(crate) fn into_spare(mut self) -> Vec<u8> {
        self.buf.clear();
        self.buf
    }
}

impl Pieces {
    #[inline(never)]
    fn advance(&mut self, mut len: usize) {
        self.len -= len;
        while len > 0 {
            let piece = self.queue.front_mut().expect("no more is sent than there is");
            let sent = len.min(piece.len());
            piece.advance(sent);
            len -= sent;
            if piece.is_empty() {
                self.queue.pop_front();
            }
        }
    }
}
