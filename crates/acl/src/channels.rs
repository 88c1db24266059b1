//! The channels of Pub/Sub that a selector allows.

use super::rules::{RuleError, has_spaces};
use base::glob::glob_matches;
use indexmap::IndexSet;

/// Which channels are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channels {
    /// All, and all patterns.
    All,
    /// Those that match one of these patterns, in the order in which they were given.
    These(IndexSet<Box<[u8]>>),
}

impl Channels {
    /// None, or all where that is the default.
    pub fn by_default(all: bool) -> Self {
        if all { Self::All } else { Self::These(IndexSet::new()) }
    }

    /// Adds a pattern.
    pub fn add(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        match self {
            Self::All => Err(RuleError::ChannelAfterAll),
            Self::These(_) if has_spaces(pattern) => Err(RuleError::Syntax),
            Self::These(patterns) => {
                patterns.insert(pattern.into());
                Ok(())
            }
        }
    }

    /// The patterns; none where all channels are allowed.
    pub fn patterns(&self) -> impl Iterator<Item = &[u8]> {
        let patterns = match self {
            Self::All => None,
            Self::These(patterns) => Some(patterns),
        };
        patterns.into_iter().flatten().map(|pattern| &**pattern)
    }

    /// Whether this very pattern is one of them.
    pub fn has(&self, pattern: &[u8]) -> bool {
        matches!(self, Self::These(patterns) if patterns.contains(pattern))
    }

    /// Whether a channel may be used. A client that subscribes to a pattern needs that very pattern.
    pub fn allow(&self, name: &[u8], is_pattern: bool) -> bool {
        match self {
            Self::All => true,
            Self::These(patterns) if is_pattern => patterns.contains(name),
            Self::These(patterns) => patterns.iter().any(|pattern| glob_matches(pattern, name, false)),
        }
    }

    /// Adds them to a description, separated by spaces.
    pub fn describe(&self, text: &mut Vec<u8>) {
        match self {
            Self::All => text.extend_from_slice(b"&*"),
            Self::These(patterns) => {
                for (i, pattern) in patterns.iter().enumerate() {
                    text.extend_from_slice(if i > 0 { b" &" } else { b"&" });
                    text.extend_from_slice(pattern);
                }
            }
        }
    }
}
