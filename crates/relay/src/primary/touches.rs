//! Rule 42: which keys the commands in a primary's backlog may have changed.
//!
//! The rule needs no knowledge of where a command has its keys: each argument counts as one. A value that equals a
//! watched key's name so fails an `EXEC` needlessly, and so does a collision of hashes. Neither lets one succeed.

use crate::mutants::{Mutant, breaks};
use crate::primary::backlog::{Backlog, Cursor};
use crate::wire::watches::{NAMES_BYTES_MAX, Watches};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// At most so much of the backlog is searched, since all clients wait meanwhile.
const SEARCHED_BYTES_MAX: u64 = 64 << 20;
/// The index has at most so many words.
const WORDS_MAX: usize = 1_000_000;
/// What one word takes in the index.
const WORD_BYTES: usize = 32;
/// The commands of a stream that change no key.
const HARMLESS: [&str; 7] = ["exec", "multi", "ping", "publish", "replconf", "select", "spublish"];

/// The words of a part of one backlog. That part is parsed once for all sessions.
#[derive(Debug, Default)]
pub struct Touches {
    /// Commands begin at both ends.
    parsed: Range<u64>,
    /// For the hash of each word, the end of the last command that has it.
    words: BTreeMap<u64, u64>,
    /// Any key may have changed up to this offset.
    all_until: u64,
}

impl Touches {
    /// About how much memory it takes, bytes.
    pub fn memory_bytes(&self) -> usize {
        self.words.len() * WORD_BYTES
    }

    /// Whether the backlog proves that none of these keys has changed. `names_keys` gets a command's name and its first
    /// argument, and says whether that command changes no key but those among its arguments.
    pub fn spare(
        &mut self,
        watches: &Watches,
        backlog: &impl Backlog,
        names_keys: impl Fn(&[u8], &[u8]) -> bool,
    ) -> bool {
        let since = watches.since();
        let end = backlog.end();
        let Some(first) = backlog.boundary_before(since) else { return breaks(Mutant::WatchesTrustShortBacklog) };
        if since > end || end - first > SEARCHED_BYTES_MAX || since < self.all_until {
            return false;
        }

        if self.parsed.end < first {
            *self = Self { parsed: first..first, ..Self::default() };
        }
        let is_stale = !self.parsed.is_empty() && breaks(Mutant::TouchesGoStale);
        for part in [first..self.parsed.start, if is_stale { end..end } else { self.parsed.end..end }] {
            if self.parse(backlog, part, &names_keys).is_none() {
                self.words.clear();
                self.all_until = end;
                break;
            }
        }
        self.parsed = first.min(self.parsed.start)..end;

        let is_spared = |name: &[u8]| self.words.get(&xxh3_64(name)).is_none_or(|last| *last <= since);
        self.all_until <= since && watches.keys().iter().all(|key| is_spared(&key.name))
    }

    /// `None` if the backlog has a hole there, or too many words.
    fn parse(
        &mut self,
        backlog: &impl Backlog,
        part: Range<u64>,
        names_keys: &impl Fn(&[u8], &[u8]) -> bool,
    ) -> Option<()> {
        let mut cursor = Cursor::new(backlog, part.start);
        let mut name = Vec::new();
        let mut word = Vec::new();

        while cursor.offset() < part.end {
            let arguments = cursor.header(b'*')?.checked_sub(1)?;
            read_word(&mut cursor, &mut name)?;
            let is_harmless = HARMLESS.iter().any(|harmless| name.eq_ignore_ascii_case(harmless.as_bytes()));

            let mut touches_all = !is_harmless;
            let mut hashes = Vec::new();
            for index in 0..arguments {
                if is_harmless {
                    let (_, end) = cursor.word()?;
                    cursor.seek(end);
                    continue;
                }

                let is_read = read_word(&mut cursor, &mut word)?;
                touches_all &= index > 0 || !names_keys(&name, &word);
                if is_read {
                    hashes.push(xxh3_64(&word));
                }
                if self.words.len() + hashes.len() > WORDS_MAX {
                    return None;
                }
            }

            let end = cursor.offset();
            if touches_all {
                self.all_until = self.all_until.max(end);
            }
            for hash in hashes {
                let last = self.words.entry(hash).or_default();
                *last = end.max(*last);
            }
        }
        (part.is_empty() || cursor.offset() == part.end).then_some(())
    }
}

/// Puts the next word into `word`. Returns false, and leaves `word` empty, if it is too long for a watched key.
fn read_word(cursor: &mut Cursor<impl Backlog>, word: &mut Vec<u8>) -> Option<bool> {
    let (len, end) = cursor.word()?;
    let fits = len <= NAMES_BYTES_MAX as u64;

    word.clear();
    if fits {
        cursor.copy(len, word)?;
    }
    cursor.seek(end);
    Some(fits)
}
