//! `struct`: values as bytes in a given layout, as in the library of that name (www.inf.puc-rio.br/~roberto/struct).
//!
//! ```text
//! > < !n    big endian, little endian, alignment        b h l i iN   signed, in capitals unsigned; T: a size
//! x         a byte of padding                           f d          floats
//! cN c0 s   N bytes; as many as the number before says; bytes up to a zero byte
//! ```

use crate::lua::{Callback, Lua, Type, callbacks};
use crate::shared::Scratch;
use crate::vm::charge;
use std::io::Write;

pub(super) const FUNCTIONS: &[(&str, Callback)] = &[("pack", pack), ("unpack", unpack), ("size", size)];

/// Bytes of the largest whole number.
const NUMBER_BYTES_MAX: usize = 32;
/// How many bytes are compared in the time that a letter of a format takes.
const ITEM: usize = 8;
/// The alignment that `!` means without a number.
const ALIGNMENT: usize = 8;

/// A format that is being read. A plain value: an error may jump over it.
struct Format<'a> {
    lua: Lua,
    rest: &'a [u8],
    big_endian: bool,
    alignment: usize,
}

/// One item of a format: its letter, its bytes, and the bytes of padding before it.
struct Item {
    letter: u8,
    size: usize,
    padding: usize,
}

impl Format<'_> {
    fn new(lua: Lua) -> Self {
        let text = lua.need_bytes(1);
        charge(lua, text.len().saturating_mul(ITEM));
        let rest = text.split(|b| *b == 0).next().unwrap_or_default();
        Self { lua, rest, big_endian: cfg!(target_endian = "big"), alignment: 1 }
    }

    fn count(&mut self, default: usize) -> usize {
        let digits = self.rest.iter().take_while(|b| b.is_ascii_digit()).count();
        if digits == 0 {
            return default;
        }
        let (text, rest) = self.rest.split_at(digits);
        self.rest = rest;
        let count = text.iter().try_fold(0i32, |n, digit| n.checked_mul(10)?.checked_add(i32::from(digit - b'0')));
        match count {
            Some(count) => count as usize,
            None => self.lua.fail(b"integral size overflow"),
        }
    }

    /// The next item that stands for bytes, with the padding that it needs at `position`.
    fn next(&mut self, position: usize) -> Option<Item> {
        loop {
            let (&letter, rest) = self.rest.split_first()?;
            self.rest = rest;
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'f' => 4,
                b'c' => self.count(1),
                b's' => 0,
                b'i' | b'I' => match self.count(4) {
                    size if size > NUMBER_BYTES_MAX => {
                        let mut text = [0; 80];
                        let _ =
                            write!(&mut text[..], "integral size {size} is larger than limit of {NUMBER_BYTES_MAX}");
                        self.lua.fail(text.split(|b| *b == 0).next().unwrap_or_default())
                    }
                    size => size,
                },
                other => {
                    self.control(other);
                    continue;
                }
            };
            let aligned = if letter == b'c' { 0 } else { size.min(self.alignment) };
            let padding = if aligned == 0 { 0 } else { position.wrapping_neg() & (aligned - 1) };
            return Some(Item { letter, size, padding });
        }
    }

    /// A letter that changes how the following ones are read.
    fn control(&mut self, letter: u8) {
        match letter {
            b' ' => {}
            b'>' => self.big_endian = true,
            b'<' => self.big_endian = false,
            b'!' => {
                self.alignment = self.count(ALIGNMENT);
                if !self.alignment.is_power_of_two() {
                    let mut text = [0; 80];
                    let _ = write!(&mut text[..], "alignment {} is not a power of 2", self.alignment);
                    self.lua.fail(text.split(|b| *b == 0).next().unwrap_or_default());
                }
            }
            other => {
                let mut text = [0; 40];
                let _ = write!(&mut text[..], "invalid format option '");
                text[23] = other;
                text[24] = b'\'';
                self.lua.refuse_argument(1, std::ffi::CStr::from_bytes_until_nul(&text).unwrap_or_default());
            }
        }
    }

    /// Turns bytes in the machine's order into those of the format, or back.
    fn order(&self, bytes: &mut [u8]) {
        if self.big_endian != cfg!(target_endian = "big") {
            bytes.reverse();
        }
    }
}

callbacks! {
    fn pack(lua) {
        let mut format = Format::new(lua);
        let mut out = Scratch::new(lua);
        let (mut position, mut argument) = (0, 2);
        while let Some(Item { letter, size, padding }) = format.next(position) {
            out.push(&[0; ALIGNMENT * 4][..padding.min(ALIGNMENT * 4)]);
            let mut written = size;
            match letter {
                b'x' => out.push(&[0]),
                b'f' => {
                    let mut bytes = (lua.need_number(argument) as f32).to_ne_bytes();
                    format.order(&mut bytes);
                    out.push(&bytes);
                    argument += 1;
                }
                b'd' => {
                    let mut bytes = lua.need_number(argument).to_ne_bytes();
                    format.order(&mut bytes);
                    out.push(&bytes);
                    argument += 1;
                }
                b'c' | b's' => {
                    let text = lua.need_bytes(argument);
                    argument += 1;
                    written = if size == 0 { text.len() } else { size };
                    if text.len() < written {
                        lua.refuse_argument(argument, c"string too short");
                    }
                    out.push(&text[..written]);
                    if letter == b's' {
                        out.push(&[0]);
                        written += 1;
                    }
                }
                _ => {
                    let value = lua.need_number(argument);
                    // A number below zero keeps its sign; one above 2^63 has none.
                    let value = match value {
                        // What C makes of them here.
                        _ if value.is_nan() => 1 << 63,
                        _ if value >= 18_446_744_073_709_551_616.0 => 0,
                        _ if value < 0.0 => value as i64 as u64,
                        _ => value as u64,
                    };
                    // Bytes beyond the eighth are zero, as in the original, whatever the sign.
                    let mut bytes = [0; NUMBER_BYTES_MAX];
                    bytes[..8].copy_from_slice(&value.to_le_bytes());
                    let bytes = &mut bytes[..size];
                    if format.big_endian {
                        bytes.reverse();
                    }
                    out.push(bytes);
                    argument += 1;
                }
            }
            position += padding + written;
        }
        out.finish();
        1
    }

    fn unpack(lua) {
        let mut format = Format::new(lua);
        let data = lua.need_bytes(2);
        let from = lua.int_or(3, 1);
        if from < 1 {
            lua.refuse_argument(3, c"offset must be 1 or greater");
        }
        let mut position = from as usize - 1;
        let mut results = 0;
        let bytes = |position: usize, size: usize| {
            let end = position.checked_add(size);
            match end.and_then(|end| data.get(position..end)) {
                Some(bytes) => bytes,
                None => lua.refuse_argument(2, c"data string too short"),
            }
        };
        while let Some(Item { letter, mut size, padding }) = format.next(position) {
            position = position.saturating_add(padding);
            let taken = bytes(position, size);
            lua.need_room(2, c"too many results");
            match letter {
                b'x' => results -= 1,
                b'f' => {
                    let mut value = [0; 4];
                    value.copy_from_slice(taken);
                    format.order(&mut value);
                    lua.push_number(f64::from(f32::from_ne_bytes(value)));
                }
                b'd' => {
                    let mut value = [0; 8];
                    value.copy_from_slice(taken);
                    format.order(&mut value);
                    lua.push_number(f64::from_ne_bytes(value));
                }
                b'c' if size == 0 => {
                    if results == 0 || !lua.is(-1, Type::Number) {
                        lua.fail(b"format 'c0' needs a previous size");
                    }
                    // A negative size wraps, and is too long for any data.
                    size = lua.number(-1) as i64 as usize;
                    lua.pop(1);
                    results -= 1;
                    lua.push_bytes(bytes(position, size));
                }
                b'c' => lua.push_bytes(taken),
                b's' => {
                    let rest = &data[position..];
                    match rest.iter().position(|b| *b == 0) {
                        Some(len) => {
                            lua.push_bytes(&rest[..len]);
                            size = len + 1;
                        }
                        None => lua.fail(b"unfinished string in data"),
                    }
                }
                _ => {
                    let join = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
                    let value = if format.big_endian {
                        taken.iter().fold(0, join)
                    } else {
                        taken.iter().rev().fold(0, join)
                    };
                    let unused = 64 - 8 * size.clamp(1, 8) as u32;
                    if letter.is_ascii_lowercase() {
                        lua.push_number(((value << unused) as i64 >> unused) as f64);
                    } else {
                        lua.push_number(value as f64);
                    }
                }
            }
            results += 1;
            position += size;
        }
        lua.push_number(position as f64 + 1.0);
        results + 1
    }

    fn size(lua) {
        let mut format = Format::new(lua);
        let mut position = 0usize;
        while let Some(Item { letter, size, padding }) = format.next(position) {
            match letter {
                b's' => lua.refuse_argument(1, c"option 's' has no fixed size"),
                b'c' if size == 0 => lua.refuse_argument(1, c"option 'c0' has no fixed size"),
                _ => position = position.saturating_add(padding + size),
            }
        }
        lua.push_number(position as f64);
        1
    }
}
