//! The keys that a selector allows: patterns, each for reading, for writing or for both.

use super::rules::{RuleError, has_spaces};
use base::glob::glob_matches;
use indexmap::IndexMap;
use indexmap::map::Entry;
use spec::request_keys::KeyUse;

/// Which keys are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// All keys, for reading and writing.
    All,
    /// Those that match one of these patterns, in the order in which they were given.
    These(IndexMap<Box<[u8]>, Access>),
}

/// What may be done with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    read: bool,
    write: bool,
}

impl Access {
    const BOTH: Self = Self { read: true, write: true };

    fn covers(self, reads: bool, writes: bool) -> bool {
        (self.read || !reads) && (self.write || !writes)
    }
}

impl Keys {
    /// No keys.
    pub fn none() -> Self {
        Self::These(IndexMap::new())
    }

    /// Adds the pattern of a rule: `~pattern`, `%R~pattern`, `%W~pattern` or `%RW~pattern`.
    pub fn add(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let Self::These(patterns) = self else { return Err(RuleError::KeyAfterAll) };
        let (access, pattern) = match rule.split_first() {
            Some((b'%', rest)) => parse_access(rest)?,
            Some((_, rest)) => (Access::BOTH, rest),
            None => return Err(RuleError::Syntax),
        };
        if has_spaces(pattern) {
            return Err(RuleError::Syntax);
        }
        match patterns.entry(pattern.into()) {
            Entry::Occupied(mut known) => {
                known.get_mut().read |= access.read;
                known.get_mut().write |= access.write;
            }
            Entry::Vacant(new) => _ = new.insert(access),
        }
        Ok(())
    }

    /// Whether this use of a key is allowed.
    pub fn allow(&self, key: &[u8], used: KeyUse) -> bool {
        match self {
            Self::All => true,
            Self::These(patterns) => {
                let (reads, writes) = (used.reads(), used.writes());
                patterns
                    .iter()
                    .any(|(pattern, access)| access.covers(reads, writes) && glob_matches(pattern, key, false))
            }
        }
    }

    /// Whether the key may be accessed in some way.
    pub fn include(&self, key: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::These(patterns) => patterns.keys().any(|pattern| glob_matches(pattern, key, false)),
        }
    }

    /// Whether all keys that match this pattern may be accessed. That is known only if the pattern is an allowed one, or
    /// begins with an allowed prefix.
    pub fn include_matches_of(&self, pattern: &[u8]) -> bool {
        let Self::These(patterns) = self else { return true };
        let is_literal = |text: &[u8]| !text.iter().any(|byte| b"*?[\\".contains(byte));
        let mut prefixes = patterns.keys().filter_map(|allowed| allowed.strip_suffix(b"*"));
        patterns.contains_key(pattern) || prefixes.any(|prefix| is_literal(prefix) && pattern.starts_with(prefix))
    }

    /// Whether any key may be read, whatever its name.
    pub fn allow_reading_all(&self) -> bool {
        match self {
            Self::All => true,
            Self::These(patterns) => patterns.get(&b"*"[..]).is_some_and(|access| access.read),
        }
    }

    /// What may be done through exactly this pattern, or through `*`.
    fn access_to(&self, pattern: &[u8]) -> Access {
        let Self::These(patterns) = self else { return Access::BOTH };
        let given = [pattern, b"*"].map(|pattern| patterns.get(pattern));
        let has = |flag: fn(&Access) -> bool| given.into_iter().flatten().any(flag);
        Access { read: has(|access| access.read), write: has(|access| access.write) }
    }

    /// Whether these allow each pattern of `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        match other {
            Self::All => self.access_to(b"*") == Access::BOTH,
            Self::These(patterns) => {
                patterns.iter().all(|(pattern, access)| self.access_to(pattern).covers(access.read, access.write))
            }
        }
    }

    /// Keeps what `other` allows too.
    pub(crate) fn intersect(&mut self, other: &Self) {
        match self {
            Self::All => self.clone_from(other),
            Self::These(patterns) => patterns.retain(|pattern, access| {
                let allowed = other.access_to(pattern);
                *access = Access { read: access.read && allowed.read, write: access.write && allowed.write };
                access.read || access.write
            }),
        }
    }

    /// Whether no key is allowed.
    pub fn is_none(&self) -> bool {
        matches!(self, Self::These(patterns) if patterns.is_empty())
    }

    /// Appends the key rules to a description, separated by spaces.
    pub fn describe(&self, text: &mut Vec<u8>) {
        match self {
            Self::All => text.extend_from_slice(b"~*"),
            Self::These(patterns) => {
                for (i, (pattern, access)) in patterns.iter().enumerate() {
                    if i > 0 {
                        text.push(b' ');
                    }
                    text.extend_from_slice(match access {
                        // `~*` stands for all keys, and no pattern may follow that.
                        &Access::BOTH if **pattern == *b"*" => b"%RW~",
                        Access { read: true, write: true } => b"~",
                        Access { read: true, write: false } => b"%R~",
                        Access { read: false, .. } => b"%W~",
                    });
                    text.extend_from_slice(pattern);
                }
            }
        }
    }
}

/// Parses the permissions before `~`, and returns the pattern after it. As in Redis, `~` may be omitted if nothing follows.
fn parse_access(rest: &[u8]) -> Result<(Access, &[u8]), RuleError> {
    let mut access = Access { read: false, write: false };
    for (i, letter) in rest.iter().enumerate() {
        match letter.to_ascii_uppercase() {
            b'R' if !access.read => access.read = true,
            b'W' if !access.write => access.write = true,
            b'~' if access.read || access.write => return Ok((access, &rest[i + 1..])),
            _ => return Err(RuleError::Syntax),
        }
    }
    if access.read || access.write { Ok((access, b"")) } else { Err(RuleError::Syntax) }
}
