//! A compressed snapshot: the envelope and one frame. A replica uses a snapshot only when all of it has arrived, so one checksum is enough.

use crate::Sizes;
use crate::codec::{Compressor, Decompressor, Then};
use crate::format::{Damage, ENVELOPE_BYTES, MAGIC, SNAPSHOT_ENVELOPE};

/// Compresses one snapshot.
#[derive(Debug)]
pub struct SnapshotEncoder {
    compressor: Compressor,
    out: Vec<u8>,
    sizes: Sizes,
}

impl Default for SnapshotEncoder {
    fn default() -> Self {
        Self { compressor: Compressor::new(true), out: Vec::new(), sizes: Sizes::default() }
    }
}

impl SnapshotEncoder {
    /// Takes the next bytes of the snapshot, and returns the bytes to send. There may be none.
    pub fn encode(&mut self, plain: &[u8]) -> &[u8] {
        self.step(plain, Then::Continue)
    }

    /// Returns the last bytes to send.
    pub fn finish(&mut self) -> &[u8] {
        self.step(&[], Then::End)
    }

    /// The bytes so far.
    pub fn sizes(&self) -> Sizes {
        self.sizes
    }

    fn step(&mut self, plain: &[u8], then: Then) -> &[u8] {
        self.out.clear();
        if self.sizes.compressed == 0 {
            self.out.extend_from_slice(&SNAPSHOT_ENVELOPE);
        }
        self.compressor.compress(plain, then, &mut self.out);
        self.sizes.plain += plain.len() as u64;
        self.sizes.compressed += self.out.len() as u64;
        &self.out
    }
}

/// Decodes one snapshot.
#[derive(Debug)]
pub struct SnapshotDecoder {
    decompressor: Decompressor,
    is_finished: bool,
    sizes: Sizes,
}

impl SnapshotDecoder {
    /// A decoder for the bytes that follow `first`, or `None` if `first` begins a plain snapshot.
    ///
    /// # Errors
    /// If `first` is the envelope of something else.
    pub fn after(first: &[u8; ENVELOPE_BYTES]) -> Result<Option<Self>, Damage> {
        if !first.starts_with(MAGIC) {
            return Ok(None);
        }
        if *first != SNAPSHOT_ENVELOPE {
            return Err(Damage::Envelope(*first));
        }
        let sizes = Sizes { plain: 0, compressed: ENVELOPE_BYTES as u64 };
        Ok(Some(Self { decompressor: Decompressor::new(), is_finished: false, sizes }))
    }

    /// Decodes from `input` into `out`, and returns how many bytes it has read and written. It reads nothing beyond the snapshot.
    ///
    /// # Errors
    /// If the frame is damaged.
    ///
    /// # Panics
    /// If the snapshot has ended.
    pub fn decode(&mut self, input: &[u8], out: &mut [u8]) -> Result<(usize, usize), Damage> {
        assert!(!self.is_finished, "what follows a snapshot is not compressed");
        let step = self.decompressor.decompress(input, out)?;
        self.is_finished = step.ends_frame;
        self.sizes.plain += step.written as u64;
        self.sizes.compressed += step.read as u64;
        Ok((step.read, step.written))
    }

    /// Whether the snapshot has ended, with the right checksum.
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// The bytes so far.
    pub fn sizes(&self) -> Sizes {
        self.sizes
    }
}
