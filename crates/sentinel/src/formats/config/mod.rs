//! The configuration file: its sentinel lines as words, and the same file with new lines in it.
//!
//! `included.rs` merges the lines of other files, and `rewrite.rs` writes the file back. `commands/file/` gives the
//! lines their meaning.

mod directives;
mod included;
mod rewrite;

pub use directives::{Changed, DIRECTIVES, Directive};
pub use included::IncludedLine;
pub(crate) use rewrite::{File, Wanted, level_name};

use crate::formats::addr::{AddrError, is_host};
use crate::limits::{EPOCH_MAX, NAME_BYTES_MAX};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::config_file::{Comment, Line, Text, Words};
use core::fmt;

/// A line that cannot be understood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The included file that it stands in; none for the main file.
    pub file: Option<String>,
    /// Its number, from 1.
    pub line: usize,
    /// The line itself.
    pub text: String,
    /// What is wrong with it.
    pub reason: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: '{}': {}", self.line, self.text, self.reason)
    }
}

impl core::error::Error for ConfigError {}

/// A sentinel line, split into words, without the word `sentinel`.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    /// The included file that it stands in; none for the main file.
    file: Option<String>,
    line: usize,
    text: String,
    /// Never empty.
    words: Vec<String>,
    comment: Vec<u8>,
}

impl Statement {
    /// The statement in a line, if it is a sentinel line.
    fn read(line: Line, file: Option<&str>) -> Result<Option<Self>, ConfigError> {
        if line.keyword(0) != b"sentinel" {
            return Ok(None);
        }
        let mut statement = Self {
            file: file.map(str::to_owned),
            line: line.number,
            text: line.shown(),
            words: Vec::new(),
            comment: Vec::new(),
        };
        let values = match String::from_utf8_lossy(&line.keyword(1)).as_ref() {
            "monitor" | "known-sentinel" => 4,
            "known-replica" | "known-slave" | "rename-command" => 3,
            option if FIRST.contains(&option) => 1,
            _ => 2,
        };
        // A non-breaking space at the end is no part of the value.
        let content = core::str::from_utf8(line.content()).map_or(line.content(), |text| text.trim_end().as_bytes());
        let split = Line::new(content).words(Comment::After(2 + values));
        let Words { words, comment } = split.map_err(|error| statement.error(&error.to_string()))?;
        statement.comment = comment.to_vec();
        let words: Result<Vec<String>, _> = words.into_iter().skip(1).map(String::from_utf8).collect();
        statement.words = words.map_err(|_| statement.error("Not valid UTF-8."))?;
        if statement.words.is_empty() {
            return Err(statement.error("Unrecognized sentinel configuration statement."));
        }
        Ok(Some(statement))
    }

    pub fn words(&self) -> &[String] {
        &self.words
    }

    pub fn is_included(&self) -> bool {
        self.file.is_some()
    }

    /// Whether the option holds for all primaries.
    pub fn is_global(&self) -> bool {
        FIRST.contains(&self.option().as_str())
    }

    pub fn error(&self, reason: &str) -> ConfigError {
        let comment = String::from_utf8_lossy(&self.comment);
        let reason = Line::new(self.text.as_bytes()).explain(reason, comment.as_bytes());
        ConfigError { file: self.file.clone(), line: self.line, text: self.text.clone(), reason }
    }

    /// The option in lower case, by its present name.
    pub fn option(&self) -> String {
        match self.words[0].to_ascii_lowercase().as_str() {
            "known-slave" => "known-replica".to_owned(),
            "primary-reboot-down-after-period" => "master-reboot-down-after-period".to_owned(),
            option => option.to_owned(),
        }
    }

    /// The name of the primary that it is about.
    fn primary(&self) -> Option<&str> {
        if self.is_global() { None } else { self.words.get(1).map(String::as_str) }
    }

    /// The option with its subject. Of two lines with one key the later counts, unless they name instances.
    fn key(&self) -> String {
        match (self.option(), self.primary(), self.words.get(2)) {
            (option, Some(name), Some(command)) if option == "rename-command" => {
                format!("{option} {name} {}", command.to_ascii_uppercase())
            }
            (option, Some(name), _) => format!("{option} {name}"),
            (option, None, _) => option,
        }
    }

    pub fn names_an_instance(&self) -> bool {
        matches!(self.option().as_str(), "known-replica" | "known-sentinel")
    }
}

/// Options that are needed before the first primary is known.
const FIRST: [&str; 10] = [
    "announce-ip",
    "announce-port",
    "deny-scripts-reconfig",
    "sentinel-user",
    "sentinel-pass",
    "sentinel-pass-file",
    "current-epoch",
    "myid",
    "resolve-hostnames",
    "announce-hostnames",
];

/// Reads the main file, and merges the lines of included files into it.
pub(crate) fn parse(bytes: &[u8], included: &[IncludedLine]) -> Result<(File, Vec<Statement>), ConfigError> {
    let text = Text::new(bytes);
    let statements: Result<Vec<_>, _> =
        text.lines().filter_map(|line| Statement::read(line, None).transpose()).collect();
    let (statements, includes) = included::merge(&text, statements?, included)?;
    Ok((File::new(text.into_owned(), includes), statements))
}

pub(crate) fn yes_or_no(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("yes") {
        Some(true)
    } else if text.eq_ignore_ascii_case("no") {
        Some(false)
    } else {
        None
    }
}

pub(crate) fn positive_ms(text: &str) -> Result<u64, String> {
    let limit = i64::MAX.unsigned_abs() / 1000;
    match u64::try_from(whole_number(text)?) {
        Ok(0) | Err(_) => Err("negative or zero time parameter.".into()),
        Ok(ms) if ms > limit => Err(format!("The time must be at most {limit} milliseconds.")),
        Ok(ms) => Ok(ms),
    }
}

pub(crate) fn whole_number(text: &str) -> Result<i64, &'static str> {
    use core::num::IntErrorKind::{NegOverflow, PosOverflow};
    match text.parse::<i64>() {
        Ok(number) => Ok(number),
        Err(error) if matches!(error.kind(), PosOverflow | NegOverflow) => Err("The number has too many digits."),
        Err(_) => Err("The value must be a whole number without a unit. Times are in milliseconds."),
    }
}

pub(crate) fn epoch(text: &str) -> Result<u64, String> {
    text.parse().ok().filter(|e| *e <= EPOCH_MAX).ok_or_else(|| "Invalid epoch.".into())
}

pub(crate) fn not_empty(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|t| !t.is_empty())
}

/// Whether `name` can be the name of a primary: it stands in hellos, events and lines.
pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && !name.contains(|c: char| c == ',' || c.is_whitespace() || c.is_control())
}

/// Why an option and its file cannot be set together.
pub(crate) fn conflict(option: &str) -> String {
    format!("{option} and {option}-file cannot both be set: make one of them empty")
}

/// What to say about an address that cannot be used.
pub(crate) fn address_reason(error: AddrError) -> &'static str {
    match error {
        AddrError::Host => "Can't resolve instance hostname.",
        AddrError::Name => {
            "Can't resolve instance hostname. A host name needs the line `sentinel resolve-hostnames yes`."
        }
    }
}

/// `word`, quoted if the file would not give it back otherwise.
pub(crate) fn word(text: &str) -> String {
    let plain =
        !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'"' | b'\'' | b'\\' | b'#'));
    if plain || (is_host(text) && !text.is_empty()) { text.to_owned() } else { base::text::quoted(text.as_bytes()) }
}

/// A sentinel line of the file.
pub(crate) fn line(words: &[&str]) -> String {
    words.iter().fold(String::from("sentinel"), |line, w| format!("{line} {}", word(w)))
}
