//! A primary's side of a compressed stream.
//!
//! Each batch is flushed, so compression holds no write back: a client's write is still on its way to the replicas when it is answered.

use crate::codec::{Compressor, Then};
use crate::format::{Framing, HEADER_BYTES, Header, PIECE_BYTES_MAX};

/// A frame ends once it has this many plain bytes, because only its end has a checksum.
const FRAME_BYTES: usize = 1 << 20;
/// How many plain bytes are compressed before the saving is judged. One small command never shrinks, so it must not decide.
const SAMPLE_BYTES: usize = 32 << 10;
/// How long pieces stay plain after a sample has saved too little, milliseconds.
const PAUSE_MS: i64 = 1000;

/// Whether compressing has been worth its time lately.
#[derive(Debug, Default)]
struct Saving {
    plain_bytes: usize,
    compressed_bytes: usize,
    paused_until_ms: Option<i64>,
}

impl Saving {
    fn is_paused(&self, now_ms: i64) -> bool {
        self.paused_until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    fn note(&mut self, now_ms: i64, plain_bytes: usize, compressed_bytes: usize) {
        self.plain_bytes += plain_bytes;
        self.compressed_bytes += compressed_bytes;
        if self.plain_bytes >= SAMPLE_BYTES {
            // The commands around random values shrink a little too, so demand that a fifth is saved.
            let is_poor = 5 * self.compressed_bytes > 4 * self.plain_bytes;
            *self = Self { paused_until_ms: is_poor.then_some(now_ms + PAUSE_MS), ..Self::default() };
        }
    }
}

/// Compresses the stream of one link.
#[derive(Debug)]
pub struct StreamEncoder {
    framing: Framing,
    compressor: Compressor,
    /// The buffer for the next batch. Before the first batch it holds the envelope.
    out: Vec<u8>,
    /// The plain bytes in the open frame, under [`Framing::Frames`].
    frame_bytes: usize,
    /// Under [`Framing::Pieces`].
    saving: Saving,
}

impl StreamEncoder {
    /// An encoder that has sent nothing yet.
    pub fn new(framing: Framing) -> Self {
        let compressor = Compressor::new(framing == Framing::Frames);
        Self { framing, compressor, out: framing.envelope().into(), frame_bytes: 0, saving: Saving::default() }
    }

    /// Replaces the next bytes of the stream with what is sent for them. `now_ms` is a steady clock.
    pub fn encode(&mut self, now_ms: i64, batch: &mut Vec<u8>) {
        match self.framing {
            Framing::Frames => batch.chunks(FRAME_BYTES).for_each(|plain| self.add_to_frame(plain)),
            Framing::Pieces => batch.chunks(PIECE_BYTES_MAX).for_each(|plain| self.add_piece(now_ms, plain)),
        }
        std::mem::swap(batch, &mut self.out);
        self.out.clear();
    }

    fn add_to_frame(&mut self, plain: &[u8]) {
        self.frame_bytes += plain.len();
        if self.frame_bytes < FRAME_BYTES {
            self.compressor.compress(plain, Then::Flush, &mut self.out);
        } else {
            self.compressor.compress(plain, Then::End, &mut self.out);
            self.frame_bytes = 0;
        }
    }

    fn add_piece(&mut self, now_ms: i64, plain: &[u8]) {
        if self.saving.is_paused(now_ms) {
            self.out.extend_from_slice(&Header::encode(plain, true));
            return self.out.extend_from_slice(plain);
        }
        let start = self.out.len();
        self.out.extend_from_slice(&[0; HEADER_BYTES]);
        self.compressor.compress(plain, Then::Flush, &mut self.out);
        let (header, body) = self.out[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&Header::encode(body, false));
        self.saving.note(now_ms, plain.len(), body.len());
    }
}
