//! The one reader of redis.conf, sentinel.conf and the ACL file: byte order marks, line ends, comments and words.
//!
//! Files are bytes, so a comment may be in any encoding. Whatever Redis accepts keeps its meaning, with one exception: a carriage
//! return ends a comment. Otherwise a file with CR-only line ends would be one comment, password and all.

use crate::words::{UnbalancedQuotes, next_arg};
use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use encoding_rs::{Encoding, UTF_8};

const BOM: &[u8] = "\u{feff}".as_bytes();

/// The text of a file.
#[derive(Clone, Debug)]
pub struct Text<'a>(Cow<'a, [u8]>);

impl<'a> Text<'a> {
    /// The text in these bytes. UTF-16 with a byte order mark, which Windows tools write, becomes UTF-8.
    pub fn new(bytes: &'a [u8]) -> Self {
        match Encoding::for_bom(bytes) {
            Some((encoding, _)) if encoding != UTF_8 => {
                Self(Cow::Owned(encoding.decode_without_bom_handling(bytes).0.into_owned().into_bytes()))
            }
            Some(_) | None => Self(Cow::Borrowed(bytes)),
        }
    }

    /// All lines, blank ones and comments included. LF, CR LF and CR each end a line.
    pub fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        let text = self.0.strip_prefix(BOM).unwrap_or(&self.0);
        let has_only_cr = text.ends_with(b"\r") && !text.contains(&b'\n');
        let lines = text.split_inclusive(|byte| *byte == b'\n').flat_map(move |line| {
            let end = line.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
            let splits = has_only_cr || has_cr_line_end(&line[..end]);
            line[..end].split(move |byte| splits && *byte == b'\r')
        });
        lines.zip(1..).map(|(bytes, number)| Line { number, bytes })
    }

    /// A file with these lines in place of the present ones. It keeps the byte order mark, and its lines end in LF.
    pub fn with_lines(&self, lines: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
        let mut file = if self.0.starts_with(BOM) { BOM.to_vec() } else { Vec::new() };
        for line in lines {
            file.extend_from_slice(line.as_ref());
            file.push(b'\n');
        }
        file
    }

    /// The same text without the borrow.
    pub fn into_owned(self) -> Text<'static> {
        Text(Cow::Owned(self.0.into_owned()))
    }
}

/// Whether the carriage returns inside an LF-terminated line end lines. They do not where they are quoted or stand between the
/// words of one line: scripts write `replicaof $HOST $PORT` with a CR at the end of `$HOST`, and Redis takes it for a space.
fn has_cr_line_end(line: &[u8]) -> bool {
    if !line.contains(&b'\r') {
        return false;
    }
    let (mut rest, mut words) = (Line::new(line).content(), 0);
    while !rest.is_empty() {
        let (word, after) = match next_arg(rest) {
            Ok((word, after)) if after.len() < rest.len() => (word, after),
            Ok(_) | Err(UnbalancedQuotes) => return true,
        };
        if rest.starts_with(b"#") && !is_password_hash(&word) {
            return rest.contains(&b'\r');
        }
        words += 1;
        rest = after.trim_ascii_start();
        let gap = &after[..after.len() - rest.len()];
        let begins_line = rest.starts_with(b"#") || gap.ends_with(b"\r") && rest[0].is_ascii_alphabetic();
        if words >= 2 && gap.contains(&b'\r') && begins_line && !is_password_hash(first_word(rest)) {
            return true;
        }
    }
    false
}

fn first_word(text: &[u8]) -> &[u8] {
    text.split(u8::is_ascii_whitespace).next().unwrap_or_default()
}

fn is_password_hash(word: &[u8]) -> bool {
    word.len() == 65 && word[0] == b'#' && word[1..].iter().all(u8::is_ascii_hexdigit)
}

/// Where a trailing comment may begin: only where a `#` cannot be part of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comment {
    /// At an unquoted word that begins with `#`, after this many words. The password of `requirepass #1` is `#1`.
    After(usize),
    /// In `user NAME RULE…`, where `#abc` is a password hash: at a `#` before a space, another `#` or text that is not ASCII.
    /// A mistyped hash stays an error, and does not hide the rules after it.
    AfterRules,
}

impl Comment {
    fn begins(self, rest: &[u8], words_before: usize) -> bool {
        match (self, rest) {
            (Self::After(words), [b'#', ..]) => words_before >= words,
            (Self::AfterRules, [b'#', more @ ..]) => {
                words_before >= 2 && more.first().is_none_or(|b| b.is_ascii_whitespace() || *b == b'#' || !b.is_ascii())
            }
            (Self::After(_) | Self::AfterRules, _) => false,
        }
    }
}

/// Why a line cannot be split into words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineError {
    /// A quote is not closed, or is followed by something other than a space.
    UnbalancedQuotes,
    /// What follows a zero byte would be lost, also of a password.
    ZeroByte,
}

impl core::fmt::Display for LineError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::UnbalancedQuotes => "Unbalanced quotes in configuration line",
            Self::ZeroByte => "There is a zero byte in the line. Is the file in UTF-16? Save it in UTF-8",
        })
    }
}

/// The words of a line, and its comment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words<'a> {
    /// None for a blank line or a comment line.
    pub words: Vec<Vec<u8>>,
    /// From the `#` on; empty if there is no comment.
    pub comment: &'a [u8],
}

/// One line of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    /// Its number, from 1.
    pub number: usize,
    /// The line as it stands, without its end.
    pub bytes: &'a [u8],
}

impl<'a> Line<'a> {
    /// A line that is not part of a file.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { number: 0, bytes }
    }

    /// The line without the spaces around it. Any line may begin with a byte order mark, because files get concatenated.
    pub fn content(self) -> &'a [u8] {
        let mut content = self.bytes.trim_ascii();
        while let Some(rest) = content.strip_prefix(BOM) {
            content = rest.trim_ascii_start();
        }
        content
    }

    /// The line for a message.
    pub fn shown(self) -> String {
        String::from_utf8_lossy(self.content()).into_owned()
    }

    /// Whether the whole line is a comment.
    pub fn is_comment(self) -> bool {
        self.content().starts_with(b"#")
    }

    /// The word at this index in lower case, to choose a [`Comment`] by; empty if there is none.
    pub fn keyword(self, index: usize) -> Vec<u8> {
        let mut rest = if self.is_comment() { &[] } else { self.content() };
        let mut words = core::iter::from_fn(|| {
            let (word, after) = next_arg(rest).ok()?;
            rest = after.trim_ascii_start();
            Some(word)
        });
        words.nth(index).unwrap_or_default().to_ascii_lowercase()
    }

    /// The words of a line of redis.conf or sentinel.conf, quoted as in [`crate::words`].
    ///
    /// # Errors
    /// The part before the comment has a zero byte or an open quote.
    pub fn words(self, comment: Comment) -> Result<Words<'a>, LineError> {
        let (mut words, mut rest) = (Vec::new(), self.content());
        let is_comment = self.is_comment();
        while !rest.is_empty() && !is_comment && !comment.begins(rest, words.len()) {
            let problem =
                |rest: &[u8]| if rest.contains(&0) { LineError::ZeroByte } else { LineError::UnbalancedQuotes };
            let (word, after) = next_arg(rest).map_err(|_| problem(rest))?;
            if after.starts_with(&[0]) || rest[..rest.len() - after.len()].contains(&0) {
                return Err(LineError::ZeroByte);
            }
            words.push(word);
            rest = after.trim_ascii_start();
        }
        Ok(Words { words, comment: rest })
    }

    /// The words of a line of an ACL file. Quotes mean nothing there, and as in Redis only a space ends a password.
    pub fn unquoted_words(self) -> Words<'a> {
        let (mut words, mut rest) = (Vec::new(), self.content());
        let is_comment = self.is_comment();
        while !rest.is_empty() && !is_comment && !Comment::AfterRules.begins(rest, words.len()) {
            let is_password = words.len() >= 2 && matches!(rest[0], b'>' | b'<');
            let ends = |at: &usize| match rest[*at] {
                b' ' => true,
                byte if is_password => byte == b'\t' && rest[at + 1..].starts_with(b"# "),
                byte => byte.is_ascii_whitespace(),
            };
            let (word, after) = rest.split_at((0..rest.len()).find(ends).unwrap_or(rest.len()));
            words.push(word.trim_ascii().to_vec());
            rest = after.trim_ascii_start();
        }
        Words { words, comment: rest }
    }

    /// For a line that was refused: a likely cause that is hard to see. `comment` is the one that was recognized.
    pub fn hint(self, comment: &[u8]) -> Option<&'static str> {
        let content = self.content();
        let content = content.strip_suffix(comment).unwrap_or(content);
        let is_hash = |word: &[u8]| word.len() > 1 && word[0] == b'#' && word[1..].iter().all(u8::is_ascii_hexdigit);
        let is_invisible =
            |c: char| !c.is_ascii() && c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{feff}');
        let is_user = self.keyword(0) == b"user";
        let mut words = content.split(u8::is_ascii_whitespace).filter(|word| !(is_user && is_hash(word)));
        if content.contains(&b'\r') {
            Some("There is a carriage return inside the line. Save the file with LF line ends")
        } else if content.contains(&0x1b) {
            Some("There is an escape character in the line, as in the colour codes of a terminal. Type it again")
        } else if String::from_utf8_lossy(content).contains(is_invisible) {
            Some("There is a non-breaking space or an invisible character in the line. Type it again")
        } else if words.any(|word| if is_user { word.starts_with(b"#") } else { word.contains(&b'#') }) {
            Some("A comment must follow the whole value, with a space on each side of its #")
        } else {
            None
        }
    }

    /// `reason` and the [`hint`](Self::hint), if there is one.
    pub fn explain(self, reason: &str, comment: &[u8]) -> String {
        match self.hint(comment) {
            Some(hint) => alloc::format!("{}. {hint}", reason.trim_end_matches('.')),
            None => reason.into(),
        }
    }
}

/// A rewritten line with the trailing comment of the line that it replaces.
pub fn with_comment(line: impl Into<Vec<u8>>, comment: &[u8]) -> Vec<u8> {
    let mut line = line.into();
    if !comment.is_empty() {
        line.push(b' ');
        line.extend_from_slice(comment);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::string::ToString;
    use proptest::prelude::*;

    fn lines(text: &[u8]) -> Vec<String> {
        Text::new(text).lines().map(Line::shown).collect()
    }

    fn split(line: &str, comment: Comment) -> Result<(Vec<String>, String), LineError> {
        let Words { words, comment } = Line::new(line.as_bytes()).words(comment)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_string();
        Ok((words.iter().map(|word| text(word)).collect(), text(comment)))
    }

    #[test]
    fn every_line_end_ends_a_line() {
        let expected = ["# it's mine", "port 1 # one", "", "requirepass x"];
        for text in [
            "# it's mine\nport 1 # one\n\nrequirepass x",
            "# it's mine\r\nport 1 # one\r\n\r\nrequirepass x\r\n",
            "# it's mine\r\r\nport 1 # one\r\r\n\r\r\nrequirepass x\r\r\n",
            "# it's mine\rport 1 # one\r\rrequirepass x\r",
            "# it's mine\r  port 1 # one\r\r  requirepass x\n",
            "# it's mine\nport 1 # one\r\r\trequirepass x\n",
            "\u{feff}# it's mine\n\u{feff}port 1 # one\n\nrequirepass x",
        ] {
            assert_eq!(lines(text.as_bytes()), expected, "{text:?}");
        }
        for text in ["port 1\rrequirepass x", "port 1\rrequirepass x\n", "port 1\r  requirepass x\r"] {
            assert_eq!(lines(text.as_bytes()), ["port 1", "requirepass x"], "{text:?}");
        }
    }

    #[test]
    fn a_carriage_return_that_redis_reads_as_part_of_the_line_stays_there() {
        let user = format!("user a\r #{}\r ~* +@all", "a".repeat(64));
        for line in ["replicaof 10.0.0.1\r 6379", "requirepass \"a\rb\"", "requirepass\rword", &user] {
            assert_eq!(lines(format!("{line}\n").as_bytes()), [line]);
        }
    }

    #[test]
    fn utf16_with_a_byte_order_mark_is_decoded() {
        let text = "\u{feff}# Größe\r\nport 1\r\n";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
            assert_eq!(lines(&bytes), ["# Größe", "port 1"]);
        }
    }

    #[test]
    fn a_comment_begins_only_where_it_cannot_be_part_of_the_value() {
        for (line, rule, words, comment) in [
            ("port 1 # don't", Comment::After(2), &["port", "1"][..], "# don't"),
            ("port 1\t#x", Comment::After(2), &["port", "1"], "#x"),
            ("requirepass #1", Comment::After(2), &["requirepass", "#1"], ""),
            ("requirepass #1 #2", Comment::After(2), &["requirepass", "#1"], "#2"),
            ("requirepass a#b", Comment::After(2), &["requirepass", "a#b"], ""),
            ("requirepass \"a # b\" \"#\"", Comment::After(2), &["requirepass", "a # b", "#"], ""),
            ("user # #12 on # off", Comment::AfterRules, &["user", "#", "#12", "on"], "# off"),
            ("user a on #管理", Comment::AfterRules, &["user", "a", "on"], "#管理"),
            ("  # \"\0", Comment::After(2), &[], "# \"\0"),
        ] {
            let expected = (words.iter().map(ToString::to_string).collect(), comment.into());
            assert_eq!(split(line, rule), Ok(expected), "{line}");
        }
        assert_eq!(split("a \"b\"# c", Comment::After(2)), Err(LineError::UnbalancedQuotes));
        for line in ["a b\0c", "a \"b\0\"", "\0a", "a \0"] {
            assert_eq!(split(line, Comment::After(2)), Err(LineError::ZeroByte), "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn written_lines_are_read_back(text in "[ab#\"' \t\r\n\u{feff}]{0,24}") {
            let first = Text::new(text.as_bytes());
            let written = first.with_lines(first.lines().map(|line| line.bytes));
            prop_assert_eq!(lines(&written), lines(text.as_bytes()));
        }

        #[test]
        fn a_line_without_a_comment_has_the_words_of_an_inline_request(line in "[ab\"'\\\\ \t\r]{0,16}") {
            let words = Line::new(line.as_bytes()).words(Comment::After(2)).map(|split| split.words);
            prop_assert_eq!(words.ok(), crate::words::split_args(line.trim_ascii().as_bytes()).ok());
        }
    }
}
