//! What all rules share: the settings that affect their parsing, the joining of selectors that span several words, and the
//! errors.

use spec::error::up_to_zero;
use std::borrow::Cow;
use std::fmt;

/// The settings that affect how rules are parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Terms {
    /// The rules are for a sentinel, which has different commands.
    pub sentinel: bool,
    /// New users and selectors begin with all channels (`acl-pubsub-default allchannels`).
    pub all_channels: bool,
}

/// Why a rule is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleError {
    /// There is no such command or category.
    Unknown,
    /// The word is not a rule, or its pattern has spaces or zero bytes.
    Syntax,
    /// A key pattern follows a rule that allows all keys.
    KeyAfterAll,
    /// A channel pattern follows a rule that allows all channels.
    ChannelAfterAll,
    /// The password to remove does not exist.
    NoSuchPassword,
    /// The password hash is malformed.
    BadHash,
    /// The rule restricts the first argument of a subcommand: `+config|get|x`.
    FirstArgOfSubcommand,
    /// No server could have a database with this number.
    DatabaseOutOfRange,
}

/// Redis's error text.
impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "Unknown command or category name in ACL",
            Self::Syntax => "Syntax error",
            Self::KeyAfterAll => {
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns"
            }
            Self::ChannelAfterAll => {
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels"
            }
            Self::NoSuchPassword => "The password you are trying to remove from the user does not exist",
            Self::BadHash => {
                "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
            }
            Self::FirstArgOfSubcommand => "Allowing first-arg of a subcommand is not supported",
            Self::DatabaseOutOfRange => "The provided database ID is out of range",
        })
    }
}

/// Why a user's list of rules is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RulesError {
    /// The selector that begins with this rule has no closing parenthesis.
    Unmatched(Vec<u8>),
    /// This rule is wrong.
    Rule(Vec<u8>, RuleError),
}

impl RulesError {
    /// The error text for `ACL SETUSER`.
    pub fn in_command(&self) -> Vec<u8> {
        match self {
            Self::Unmatched(rule) => {
                [b"Unmatched parenthesis in acl selector starting at '", up_to_zero(rule), b"'."].concat()
            }
            Self::Rule(rule, error) => {
                let error = error.to_string();
                [b"Error in ACL SETUSER modifier '", up_to_zero(rule), b"': ", error.as_bytes()].concat()
            }
        }
    }

    /// The error text for `ACL LOAD`. It quotes only rules that cannot hold a secret.
    pub fn in_file(&self) -> String {
        match self {
            Self::Unmatched(_) => "Unmatched parenthesis in selector definition.".into(),
            Self::Rule(rule, error @ RuleError::Unknown) => {
                format!("Error in applying operation '{}': {error}. ", String::from_utf8_lossy(rule))
            }
            Self::Rule(_, error) => format!("{error}. "),
        }
    }

    /// The error text for a line of the configuration file. It never quotes a rule with a password or a hash.
    pub fn in_line(&self) -> String {
        let shown = |rule: &[u8]| match rule.first() {
            Some(b'>' | b'<' | b'#' | b'!') => String::new(),
            _ => format!(" '{}'", String::from_utf8_lossy(rule)),
        };
        match self {
            Self::Unmatched(rule) => format!("Error in user declaration{}: Unmatched parenthesis", shown(rule)),
            Self::Rule(rule, error) => format!("Error in user declaration{}: {error}", shown(rule)),
        }
    }
}

/// Whether the text has spaces or zero bytes. Names and patterns must not, because lines are split at spaces.
pub fn has_spaces(text: &[u8]) -> bool {
    text.iter().any(|b| b.is_ascii_whitespace() || matches!(b, 0 | 0x0b))
}

/// Whether a user may have this name. An empty name is invalid, because the first rule in a line would be read as the name.
pub fn is_user_name(name: &[u8]) -> bool {
    !name.is_empty() && !has_spaces(name)
}

/// A rule in lower case, unless it is too long to be a keyword. A file of many users has too many rules to allocate for each.
pub(crate) fn keyword<'a>(rule: &[u8], buffer: &'a mut [u8; 24]) -> &'a [u8] {
    let Some(word) = buffer.get_mut(..rule.len()) else { return b"" };
    word.copy_from_slice(rule);
    word.make_ascii_lowercase();
    word
}

/// Joins selectors that were given as several words: `(+get`, `~a)`.
pub fn merge_selectors<'a>(words: &[&'a [u8]]) -> Result<Vec<Cow<'a, [u8]>>, RulesError> {
    let mut merged: Vec<Cow<[u8]>> = Vec::with_capacity(words.len());
    let mut open: Option<(&[u8], Vec<u8>)> = None;
    for word in words {
        open = match open {
            Some((first, mut selector)) => {
                selector.push(b' ');
                selector.extend_from_slice(word);
                if word.ends_with(b")") {
                    merged.push(Cow::Owned(selector));
                    None
                } else {
                    Some((first, selector))
                }
            }
            None if word.starts_with(b"(") && !word.ends_with(b")") => Some((word, word.to_vec())),
            None => {
                merged.push(Cow::Borrowed(word));
                None
            }
        };
    }
    match open {
        Some((first, _)) => Err(RulesError::Unmatched(first.to_vec())),
        None => Ok(merged),
    }
}
