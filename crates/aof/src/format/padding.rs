//! *Padding* is comment lines after the data of an incremental file. Servers with `aof-padding yes` wrote it ahead of
//! their appends, which then replaced it. Nothing writes it any more, but such files must open.
//!
//! ```text
//!   … commands #POS │ ######\n ######\n … ###\n #END:00000000000000009147 3a9d07c4\n
//!   data            │ padding                   the end line: the length of the data, and a checksum of that text
//! ```
//! The *end line* does what the size does for a file without padding. It lies in another page than the data, so a lost
//! write of the last append leaves padding *before* the end, which is a [hole](crate::format::holes). It ends in a
//! bare line feed, which no command does, so no value can pass for it.

use crate::format::record::{crc32c, number};
use persist::disk::Handle;
use std::io;

const END_PREFIX: &str = "#END:";
const END_DIGITS: usize = 20;
pub(super) const END_LINE_BYTES: usize = END_PREFIX.len() + END_DIGITS + 10;
/// No file has more padding than this.
const PADDING_BYTES_MAX: u64 = 1 << 20;
/// Padding ends at a multiple of this.
pub(crate) const LINE_BYTES_MIN: u64 = 64;

/// The start of a command that is longer than any padding. It hid an append until all of that was in the file.
const COVER: &[u8] = b"*1\r\n$4194304\r\n";

pub(super) fn end_line(data_len: u64) -> Vec<u8> {
    let text = format!("{END_PREFIX}{data_len:0END_DIGITS$}");
    format!("{text} {:08x}\n", crc32c(text.as_bytes())).into_bytes()
}

fn parse_end_line(line: &[u8; END_LINE_BYTES]) -> Option<u64> {
    let digits = &line[END_PREFIX.len()..][..END_DIGITS];
    let zeros = digits[..END_DIGITS - 1].iter().take_while(|digit| **digit == b'0').count();
    number(&digits[zeros..]).filter(|len| end_line(*len) == *line)
}

/// The length that the line at this byte states, if it is an end line, and no edit by hand has moved it.
pub(crate) fn stated_len_at(line: &[u8], place: u64) -> Option<u64> {
    let line: &[u8; END_LINE_BYTES] = line.try_into().ok()?;
    let is_in_place = (place + END_LINE_BYTES as u64).is_multiple_of(LINE_BYTES_MIN);
    if is_in_place { parse_end_line(line) } else { None }
}

/// Where the data of a file ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ending {
    /// The length without the padding.
    pub data_len: u64,
    /// The length that the end line states, unless an edit has moved that.
    pub stated_len: Option<u64>,
    /// The length without an append that neither the end line nor a mark follows. Nothing would show a hole in that.
    pub checkable_len: u64,
}

impl Ending {
    pub(crate) fn of(file: &Handle) -> io::Result<Self> {
        let file_len = file.stat()?.len;
        let without_padding = Self { data_len: file_len, stated_len: None, checkable_len: file_len };
        let Some(line_at) = file_len.checked_sub(END_LINE_BYTES as u64) else { return Ok(without_padding) };

        let mut line = [0; END_LINE_BYTES];
        file.read_exact_at(&mut line, line_at)?;
        let is_in_reach = |stated: &u64| *stated <= line_at && line_at - stated <= PADDING_BYTES_MAX;
        let Some(stated) = parse_end_line(&line).filter(is_in_reach) else { return Ok(without_padding) };

        let mut rest = vec![0; (line_at - stated) as usize];
        file.read_exact_at(&mut rest, stated)?;
        let unstated = &rest[..unstated_len(&rest)];

        let data_len = stated + unstated.len() as u64;
        let stated_len = stated_len_at(&line, line_at);
        let checkable_len = if stated_len.is_some() { stated + marked_len(unstated) as u64 } else { data_len };
        Ok(Self { data_len, stated_len, checkable_len })
    }
}

/// The length of a file without its padding.
///
/// # Errors
/// Those of the disk.
pub fn data_len(file: &Handle) -> io::Result<u64> {
    Ok(Ending::of(file)?.data_len)
}

/// The length of these bytes up to the end of their last mark.
fn marked_len(bytes: &[u8]) -> usize {
    let is_mark = |line: &[u8]| line.starts_with(b"#POS:") && line.ends_with(b"\r\n");
    let later_lines = bytes.split_inclusive(|byte| *byte == b'\n').rev().take_while(|line| !is_mark(line));
    bytes.len() - later_lines.map(<[u8]>::len).sum::<usize>()
}

/// How much data follows the stated end. A crash can come between an append and the change of the end line.
fn unstated_len(rest: &[u8]) -> usize {
    let is_data = |byte: &u8| !matches!(byte, b'#' | b'\n' | 0);
    let Some(first) = rest.iter().position(is_data) else { return 0 };
    if rest[first..].starts_with(COVER) {
        return 0;
    }

    // The last such byte of a whole append is the CR of its mark.
    let last = rest.iter().rposition(is_data).unwrap_or(first);
    rest.len().min(last + 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::fuzz::{file_of, padding_lines, read_bytes};
    use crate::format::reader::End;

    fn set(value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, [b"SET", &b"k"[..], value].into_iter());
        bytes
    }

    #[test]
    fn padding_is_short_comments_wherever_the_data_ends() {
        for len in 0..200 {
            let data = set(&vec![b'#'; len]);
            let padding = padding_lines(data.len() as u64..1024, data.len() as u64);
            for line in padding.split_inclusive(|byte| *byte == b'\n') {
                assert!(line.starts_with(b"#") && line.ends_with(b"\n") && line.len() <= 65, "{len}");
            }

            let (scan, commands) = read_bytes(&[&data[..], &padding].concat()).unwrap();
            assert_eq!((scan.end, scan.intact, commands.0.len()), (End::Whole, data.len() as u64, 1), "{len}");
        }
    }

    #[test]
    fn no_value_passes_for_padding() {
        let padding = padding_lines(0..128, 0);
        for value in [&padding[..], &padding[..127], &padding[..126]] {
            let data = set(value);
            assert_eq!(data_len(&file_of(&data)).unwrap(), data.len() as u64);
        }
    }

    #[test]
    fn padding_is_not_taken_for_the_rest_of_a_value() {
        let half = &set(&[b'v'; 100])[..60];
        let (scan, commands) = read_bytes(&[half, &padding_lines(60..1024, 0)].concat()).unwrap();
        assert_eq!((scan.end, commands.0.len()), (End::Torn, 0));
    }

    #[test]
    fn an_append_that_a_kill_has_left_covered_is_no_data() {
        let data = set(b"old");
        let mut file = [&data[..], &padding_lines(data.len() as u64..1024, data.len() as u64)].concat();
        file[data.len()..][..COVER.len()].copy_from_slice(COVER);
        assert_eq!(data_len(&file_of(&file)).unwrap(), data.len() as u64);
    }

    #[test]
    fn an_end_line_with_a_flipped_bit_states_nothing() {
        let line: [u8; END_LINE_BYTES] = end_line(9147).try_into().unwrap();
        assert_eq!(parse_end_line(&line), Some(9147));
        for (at, bit) in (0..END_LINE_BYTES).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = line;
            damaged[at] ^= 1 << bit;
            assert_eq!(parse_end_line(&damaged), None);
        }
    }
}
