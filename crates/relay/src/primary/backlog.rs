//! Reads the commands in a primary's backlog, where a successor finds what its predecessor has done.

use alloc::vec::Vec;

/// The end of a replication stream.
pub trait Backlog {
    /// The offset after its last byte.
    fn end(&self) -> u64;

    /// The last offset up to `offset` that is kept, and at which a command is known to begin. An offset from a relay
    /// is no such proof: it could point into a value that imitates commands (rule 20).
    fn boundary_before(&self, offset: u64) -> Option<u64>;

    /// Some bytes from `offset` on. Empty if that offset is not kept.
    fn read(&self, offset: u64) -> &[u8];
}

/// Reads commands across the blocks of a backlog. Each method returns `None` if the bytes are not what it expects.
pub struct Cursor<'a, B> {
    backlog: &'a B,
    offset: u64,
    /// The bytes from `offset` on that are at hand.
    bytes: &'a [u8],
}

impl<'a, B: Backlog> Cursor<'a, B> {
    pub fn new(backlog: &'a B, offset: u64) -> Self {
        Self { backlog, offset, bytes: &[] }
    }

    #[inline]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    #[inline]
    pub fn byte(&mut self) -> Option<u8> {
        if self.bytes.is_empty() {
            self.bytes = self.backlog.read(self.offset);
        }

        let (byte, rest) = self.bytes.split_first()?;
        self.bytes = rest;
        self.offset += 1;
        Some(*byte)
    }

    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let mut array = [0; N];
        for byte in &mut array {
            *byte = self.byte()?;
        }
        Some(array)
    }

    /// Appends the next `len` bytes to `out`.
    pub fn copy(&mut self, len: u64, out: &mut Vec<u8>) -> Option<()> {
        let end = self.offset.checked_add(len)?;
        while self.offset < end {
            if self.bytes.is_empty() {
                self.bytes = self.backlog.read(self.offset);
            }
            if self.bytes.is_empty() {
                return None;
            }

            let taken = (end - self.offset).min(self.bytes.len() as u64);
            out.extend_from_slice(&self.bytes[..taken as usize]);
            self.seek(self.offset + taken);
        }
        Some(())
    }

    /// Continues at a later offset.
    #[inline]
    pub fn seek(&mut self, offset: u64) {
        self.bytes = self.bytes.get((offset - self.offset) as usize..).unwrap_or_default();
        self.offset = offset;
    }

    /// Reads a line such as `$12`.
    #[inline]
    pub fn header(&mut self, kind: u8) -> Option<u64> {
        if self.byte()? != kind {
            return None;
        }

        let mut number: u64 = 0;
        loop {
            match self.byte()? {
                digit @ b'0'..=b'9' => number = number.checked_mul(10)?.checked_add((digit - b'0').into())?,
                b'\r' if self.byte()? == b'\n' => return Some(number),
                _ => return None,
            }
        }
    }

    /// Reads the header of a word. Returns the word's length, and the offset after its line break.
    #[inline]
    pub fn word(&mut self) -> Option<(u64, u64)> {
        let len = self.header(b'$')?;
        Some((len, self.offset.checked_add(len)?.checked_add(2)?))
    }
}
