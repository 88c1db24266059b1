//! Quoting bytes for people: MONITOR, the slow log, configuration files, the client.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// Appends `bytes` in double quotes, with escapes for all that is not printable ASCII, so
/// that the inline request syntax reads it back.
pub fn quote(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in bytes {
        match byte {
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            7 => out.extend_from_slice(b"\\a"),
            8 => out.extend_from_slice(b"\\b"),
            0x20..=0x7E => out.push(byte),
            _ => {
                const HEX: &[u8; 16] = b"0123456789abcdef";
                out.extend_from_slice(&[b'\\', b'x', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
            }
        }
    }
    out.push(b'"');
}

/// `bytes` in double quotes; see [`quote`].
pub fn quoted(bytes: &[u8]) -> String {
    let mut out = Vec::with_capacity(bytes.len() + 2);
    quote(bytes, &mut out);
    out.into_iter().map(char::from).collect()
}

/// Whether some reader of lines takes this character for the end of one, or a terminal for a command.
fn breaks_line(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}')
}

/// `text` as part of one line: line breaks and other control characters become escapes such as `\n`.
pub fn as_line(text: &str) -> Cow<'_, str> {
    if !text.contains(breaks_line) {
        return text.into();
    }
    let mut line = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if breaks_line(c) { line.extend(c.escape_default()) } else { line.push(c) }
    }
    line.into()
}

/// `text` as one field of a line: line breaks, control characters and the line's `separators` become `_`.
pub fn as_field(text: &str, separators: impl Fn(char) -> bool) -> Cow<'_, str> {
    let is_special = |c| breaks_line(c) || separators(c);
    if text.contains(is_special) { text.replace(is_special, "_").into() } else { text.into() }
}

/// `text` as one field of a line whose fields are separated by spaces, as in `CLIENT LIST`.
pub fn as_word(text: &str) -> Cow<'_, str> {
    as_field(text, char::is_whitespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_unprintable_is_escaped() {
        assert_eq!(quoted(b"a\"\\\n\r\t\x07\x08\x00\xff z"), r#""a\"\\\n\r\t\a\b\x00\xff z""#);
    }

    #[test]
    fn text_stays_within_its_line_and_its_field() {
        assert_eq!(as_line("é \t\\ a\r\nb\x1b\u{2028}"), "é \t\\ a\\r\\nb\\u{1b}\\u{2028}");
        assert_eq!(as_field("a,b c\n", |c| c == ','), "a_b c_");
        assert_eq!(as_word("a,b c\u{a0}\x1e"), "a,b_c__");
    }
}
