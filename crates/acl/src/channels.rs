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
    /// No channels, or all channels if `acl-pubsub-default` says so.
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

    /// Whether the list has exactly this pattern.
    pub fn has(&self, pattern: &[u8]) -> bool {
        matches!(self, Self::These(patterns) if patterns.contains(pattern))
    }

    /// Whether these have each pattern of `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        *self == Self::All || *other != Self::All && other.patterns().all(|pattern| self.has(pattern))
    }

    /// Keeps what `other` allows too.
    pub(crate) fn intersect(&mut self, other: &Self) {
        match self {
            Self::All => self.clone_from(other),
            Self::These(patterns) => patterns.retain(|pattern| other.allow(pattern, true)),
        }
    }

    /// Whether a channel may be used. A subscription to a pattern needs exactly that pattern in the list.
    pub fn allow(&self, name: &[u8], is_pattern: bool) -> bool {
        match self {
            Self::All => true,
            Self::These(patterns) if is_pattern => patterns.contains(name),
            Self::These(patterns) => patterns.iter().any(|pattern| glob_matches(pattern, name, false)),
        }
    }

    /// Appends the channel rules to a description, separated by spaces.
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
