//! A replica's side of a compressed stream. A few bytes can expand to very many, so the caller says how many it takes at once.

use crate::Sizes;
use crate::codec::Decompressor;
use crate::format::{Damage, ENVELOPE_BYTES, FRAME_BYTES_MAX, Framing, HEADER_BYTES, Header, PIECE_BYTES_MAX};

/// The most plain bytes of a frame that are decoded in one step.
const STEP_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first bytes will show whether the primary compresses.
    Unknown,
    /// The primary does not compress.
    Plain,
    Compressed(Framing),
    /// The damage has not been reported yet.
    Damaged(Damage),
    /// The damage has been reported, and nothing more is decoded.
    Ended,
}

/// Decodes the stream of one link on which the replica has offered to read zstd.
#[derive(Debug)]
pub struct StreamDecoder {
    state: State,
    decompressor: Decompressor,
    /// The bytes from `start` on are still to be decoded.
    input: Vec<u8>,
    start: usize,
    /// Nothing more can be decoded before more bytes arrive.
    needs_input: bool,
    /// Room for the plain bytes of one step.
    plain: Vec<u8>,
    /// The plain bytes that were released from the open frame, under [`Framing::Frames`]. No checksum has covered them yet.
    unchecked_bytes: usize,
}

impl StreamDecoder {
    /// A decoder for a stream that begins with `input`.
    pub fn new(input: Vec<u8>) -> Self {
        Self {
            state: State::Unknown,
            decompressor: Decompressor::new(),
            needs_input: input.is_empty(),
            input,
            start: 0,
            plain: Vec::new(),
            unchecked_bytes: 0,
        }
    }

    /// Takes bytes that have arrived.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.start >= self.waiting_bytes() {
            self.input.drain(..std::mem::take(&mut self.start));
        }
        self.input.extend_from_slice(bytes);
        self.needs_input = false;
    }

    /// The bytes that have arrived, and are not decoded yet.
    pub fn waiting_bytes(&self) -> usize {
        self.input.len() - self.start
    }

    /// Whether [`StreamDecoder::decode`] has anything to do.
    pub fn has_work(&self) -> bool {
        match self.state {
            State::Unknown | State::Plain | State::Compressed(_) => !self.needs_input,
            State::Damaged(_) => true,
            State::Ended => false,
        }
    }

    /// Whether the stream has turned out to be plain. The caller then needs no decoder.
    pub fn is_plain(&self) -> bool {
        self.state == State::Plain
    }

    /// Whether bytes were released that no checksum has covered. After damage the replica's data may then be wrong.
    pub fn has_released_unchecked(&self) -> bool {
        self.unchecked_bytes > 0
    }

    /// Gives `release` the plain bytes, until the input is used up or it has got `bytes_max`. The last step may add 256 KiB to that. A
    /// plain stream is released whole.
    ///
    /// # Errors
    /// If the next bytes are damaged. The call that releases the bytes before the damage still succeeds.
    pub fn decode(&mut self, bytes_max: usize, mut release: impl FnMut(&[u8])) -> Result<Sizes, Damage> {
        let (start, mut released) = (self.start, 0);
        while self.has_work() && released < bytes_max {
            let step = match self.state {
                State::Unknown => self.read_envelope().map(|()| 0),
                State::Plain => Ok(self.pass_on(&mut release)),
                State::Compressed(Framing::Pieces) => self.read_piece(&mut release),
                State::Compressed(Framing::Frames) => self.read_frame(&mut release),
                State::Damaged(_) if released > 0 => break,
                State::Damaged(damage) => {
                    self.state = State::Ended;
                    return Err(damage);
                }
                State::Ended => unreachable!("it has no work"),
            };
            match step {
                Ok(len) => released += len,
                Err(damage) => self.state = State::Damaged(damage),
            }
        }
        Ok(Sizes { plain: released as u64, compressed: (self.start - start) as u64 })
    }

    fn read_envelope(&mut self) -> Result<(), Damage> {
        // Only a command or a keepalive begins a plain stream. Anything else is a damaged envelope, which must not run as a command.
        if matches!(self.input.first(), Some(b'*' | b'\n')) {
            self.state = State::Plain;
            return Ok(());
        }
        let Some(envelope) = self.input.first_chunk::<ENVELOPE_BYTES>() else {
            self.needs_input = true;
            return Ok(());
        };
        let framing = [Framing::Frames, Framing::Pieces].into_iter().find(|framing| framing.envelope() == *envelope);
        let framing = framing.ok_or(Damage::Envelope(*envelope))?;
        // One byte beyond a piece's limit shows that the piece is too long.
        self.plain = vec![0; if framing == Framing::Pieces { PIECE_BYTES_MAX + 1 } else { STEP_BYTES }];
        (self.state, self.start) = (State::Compressed(framing), ENVELOPE_BYTES);
        Ok(())
    }

    fn pass_on(&mut self, release: &mut impl FnMut(&[u8])) -> usize {
        let len = self.waiting_bytes();
        release(&self.input[self.start..]);
        (self.start, self.needs_input) = (self.input.len(), true);
        len
    }

    /// Releases the next piece if it is complete, and returns its plain length.
    fn read_piece(&mut self, release: &mut impl FnMut(&[u8])) -> Result<usize, Damage> {
        let rest = &self.input[self.start..];
        let header = rest.first_chunk().copied().map(Header::parse).transpose()?;
        let Some((header, body)) = header.and_then(|header| Some((header, rest[HEADER_BYTES..].get(..header.len)?)))
        else {
            self.needs_input = true;
            return Ok(0);
        };
        header.check(body)?;
        let (read, plain) = if header.is_plain {
            (body.len(), body)
        } else {
            let step = self.decompressor.decompress(body, &mut self.plain)?;
            (step.read, &self.plain[..step.written])
        };
        if plain.len() > PIECE_BYTES_MAX {
            return Err(Damage::TooLong(PIECE_BYTES_MAX));
        }
        if read < body.len() {
            return Err(Damage::Frame("it ends within a piece"));
        }
        release(plain);
        self.start += HEADER_BYTES + header.len;
        Ok(plain.len())
    }

    /// Releases the next bytes of a frame, and returns their number.
    fn read_frame(&mut self, release: &mut impl FnMut(&[u8])) -> Result<usize, Damage> {
        let step = self.decompressor.decompress(&self.input[self.start..], &mut self.plain)?;
        if self.unchecked_bytes + step.written > FRAME_BYTES_MAX {
            return Err(Damage::TooLong(FRAME_BYTES_MAX));
        }
        self.unchecked_bytes = if step.ends_frame { 0 } else { self.unchecked_bytes + step.written };
        self.start += step.read;
        self.needs_input = self.waiting_bytes() == 0 && (step.ends_frame || step.written < self.plain.len());
        release(&self.plain[..step.written]);
        Ok(step.written)
    }
}
