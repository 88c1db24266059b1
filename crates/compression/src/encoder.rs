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
    /// The plain bytes that are to be encoded next.
    input: Vec<u8>,
    has_sent_envelope: bool,
    /// The plain bytes in the open frame, under [`Framing::Frames`].
    frame_bytes: usize,
    /// Under [`Framing::Pieces`].
    saving: Saving,
}

impl StreamEncoder {
    /// An encoder that has sent nothing yet.
    pub fn new(framing: Framing) -> Self {
        let compressor = Compressor::new(framing == Framing::Frames);
        Self {
            framing,
            compressor,
            input: Vec::new(),
            has_sent_envelope: false,
            frame_bytes: 0,
            saving: Saving::default(),
        }
    }

    /// The buffer to which the caller appends the next bytes of the stream.
    pub fn input(&mut self) -> &mut Vec<u8> {
        &mut self.input
    }

    /// Appends to `out` what is sent for the input, and empties the input. `now_ms` is a steady clock.
    pub fn encode(&mut self, now_ms: i64, out: &mut Vec<u8>) {
        let mut input = std::mem::take(&mut self.input);
        if !input.is_empty() && !std::mem::replace(&mut self.has_sent_envelope, true) {
            out.extend_from_slice(&self.framing.envelope());
        }
        match self.framing {
            Framing::Frames => {
                for plain in input.chunks(FRAME_BYTES) {
                    self.add_to_frame(plain, out);
                }
            }
            Framing::Pieces => {
                for plain in input.chunks(PIECE_BYTES_MAX) {
                    self.add_piece(now_ms, plain, out);
                }
            }
        }
        input.clear();
        self.input = input;
    }

    fn add_to_frame(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        self.frame_bytes += plain.len();
        if self.frame_bytes < FRAME_BYTES {
            self.compressor.compress(plain, Then::Flush, out);
        } else {
            self.compressor.compress(plain, Then::End, out);
            self.frame_bytes = 0;
        }
    }

    fn add_piece(&mut self, now_ms: i64, plain: &[u8], out: &mut Vec<u8>) {
        if self.saving.is_paused(now_ms) {
            out.extend_from_slice(&Header::encode(plain, true));
            return out.extend_from_slice(plain);
        }
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        self.compressor.compress(plain, Then::Flush, out);
        let (header, body) = out[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&Header::encode(body, false));
        self.saving.note(now_ms, plain.len(), body.len());
    }
}
