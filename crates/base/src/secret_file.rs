//! The one reader of files that hold a password, a token or a hash. Editors and shells add a byte order mark, line ends and spaces, and
//! none of those belongs to the secret.

use crate::config_file::{Line, Text};
use alloc::string::String;

/// The longest file. A client may send little before its login, so a much longer password could not work.
pub const BYTES_MAX: usize = 4096;

/// Why a file has no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretError {
    /// It has only spaces and line ends.
    Empty,
    /// It is longer than [`BYTES_MAX`].
    TooLong,
    /// Its line is not UTF-8.
    NotUtf8,
    /// It has several lines, or control characters.
    NotOneLine,
}

impl core::fmt::Display for SecretError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Empty => f.write_str("it is empty"),
            Self::TooLong => write!(f, "it has more than {BYTES_MAX} bytes"),
            Self::NotUtf8 => f.write_str("it is not UTF-8"),
            Self::NotOneLine => f.write_str("it must have one line of text"),
        }
    }
}

impl core::error::Error for SecretError {}

/// The secret in a file's bytes.
///
/// # Errors
/// If the file is not one line of text.
pub fn parse(bytes: &[u8]) -> Result<String, SecretError> {
    if bytes.len() > BYTES_MAX {
        return Err(SecretError::TooLong);
    }

    let text = Text::new(bytes);
    let mut lines = text.lines().map(Line::content).filter(|line| !line.is_empty());
    let line = lines.next().unwrap_or_default();
    let secret = str::from_utf8(line).map_err(|_| SecretError::NotUtf8)?.trim();
    if lines.next().is_some() || secret.contains(char::is_control) {
        Err(SecretError::NotOneLine)
    } else if secret.is_empty() {
        Err(SecretError::Empty)
    } else {
        Ok(secret.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_an_editor_saves_it() {
        for saved in
            ["s3 #t", "s3 #t\n", "s3 #t \n", " s3 #t\t\r\n", "\ns3 #t\n  \n", "\u{feff}s3 #t\r\n", "s3 #t\u{a0}"]
        {
            assert_eq!(parse(saved.as_bytes()).as_deref(), Ok("s3 #t"), "{saved:?}");
        }
        assert_eq!(parse(b"\xff\xfes\x003\x00\r\x00\n\x00").as_deref(), Ok("s3"));
    }

    #[test]
    fn a_file_without_one_line_of_text_is_refused_with_the_cause() {
        for (bytes, error) in [
            (&b""[..], SecretError::Empty),
            (b" \n", SecretError::Empty),
            (b"a\nb\n", SecretError::NotOneLine),
            (b"s\x003\x00", SecretError::NotOneLine),
            (b"s3\xff", SecretError::NotUtf8),
            (&[b'x'; BYTES_MAX + 1], SecretError::TooLong),
        ] {
            assert_eq!(parse(bytes), Err(error), "{bytes:?}");
        }
    }
}
