//! The calls into zstd, with the level and the limit of memory.

use crate::format::Damage;
use std::fmt;
use zstd::zstd_safe::zstd_sys::ZSTD_EndDirective;
use zstd::zstd_safe::{CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer, compress_bound, get_error_name};

/// zstd's fastest regular level, because the stream is compressed on the event loop.
const LEVEL: i32 = 1;
/// A frame may ask for a window of at most 8 MiB, which RFC 8878 recommends that every decoder accepts. Ours ask for 512 KiB.
const WINDOW_LOG_MAX: u32 = 23;

/// What follows the bytes that are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// More bytes follow soon, so zstd may hold some back.
    Continue,
    /// The reader must be able to decode everything so far.
    Flush,
    /// The frame ends.
    End,
}

pub struct Compressor(CCtx<'static>);

impl Compressor {
    pub fn new(has_checksum: bool) -> Self {
        let mut context = CCtx::create();
        for parameter in [CParameter::CompressionLevel(LEVEL), CParameter::ChecksumFlag(has_checksum)] {
            context.set_parameter(parameter).expect("the parameter is valid");
        }
        Self(context)
    }

    /// Appends the compressed form of `plain` to `out`.
    pub fn compress(&mut self, plain: &[u8], then: Then, out: &mut Vec<u8>) {
        let directive = match then {
            Then::Continue => ZSTD_EndDirective::ZSTD_e_continue,
            Then::Flush => ZSTD_EndDirective::ZSTD_e_flush,
            Then::End => ZSTD_EndDirective::ZSTD_e_end,
        };
        let (mut input, mut held) = (InBuffer::around(plain), 0);
        loop {
            out.reserve(compress_bound(plain.len() - input.pos()) + held);
            let len = out.len();
            let result = self.0.compress_stream2(&mut OutBuffer::around_pos(out, len), &mut input, directive);
            held = result.expect("any bytes can be compressed");
            if input.pos() == plain.len() && (held == 0 || then == Then::Continue) {
                return;
            }
        }
    }
}

/// The result of one call of [`Decompressor::decompress`].
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub read: usize,
    pub written: usize,
    /// A frame has ended, and its checksum is right if it has one.
    pub ends_frame: bool,
}

pub struct Decompressor(DCtx<'static>);

impl Decompressor {
    pub fn new() -> Self {
        let mut context = DCtx::create();
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).expect("the parameter is valid");
        Self(context)
    }

    /// Decodes until `input` is used up, `out` is full, or a frame ends.
    pub fn decompress(&mut self, input: &[u8], out: &mut [u8]) -> Result<Step, Damage> {
        let (mut input, mut out) = (InBuffer::around(input), OutBuffer::around(out));
        let wanted =
            self.0.decompress_stream(&mut out, &mut input).map_err(|code| Damage::Frame(get_error_name(code)))?;
        Ok(Step { read: input.pos(), written: out.pos(), ends_frame: wanted == 0 })
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Compressor")
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decompressor")
    }
}
