//! The *notes* of a commit quorum: what its next primary must know besides the data, such as the cached scripts.
//!
//! ```text
//!   rekindle-note load TEXT | eval TEXT | forget SHA | flush
//! ```
//! A note is the argument of a `PING` in the stream, or the value of an aux field in a snapshot. Other products skip
//! both. No data depends on a note, so an unknown one is skipped too, such as `cursors small` in older files.

use crate::scripts::{EVALS_MAX, Sha, parse_sha, sha_of, sha_text};
use relay::{CARRIED_BYTES_MAX, ITEM_BYTES_MAX, SCRIPTS_MAX};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first word of a note, and the name of its aux field.
pub const NAME: &[u8] = b"rekindle-note";

/// One change of the notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Note<'a> {
    /// A script of `SCRIPT LOAD`, which is kept, or of `EVAL`.
    Script { text: &'a [u8], is_kept: bool },
    /// A script makes room for another.
    Forget(Sha),
    /// `SCRIPT FLUSH`.
    Flush,
}

impl<'a> Note<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut words = bytes.strip_prefix(NAME)?.strip_prefix(b" ")?.splitn(2, |byte| *byte == b' ');
        match (words.next()?, words.next()) {
            (b"load", Some(text)) => Some(Self::Script { text, is_kept: true }),
            (b"eval", Some(text)) => Some(Self::Script { text, is_kept: false }),
            (b"forget", Some(sha)) => parse_sha(sha).map(Self::Forget),
            (b"flush", None) => Some(Self::Flush),
            _ => None,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Script { text, is_kept: true } => [NAME, b" load ", text].concat(),
            Self::Script { text, is_kept: false } => [NAME, b" eval ", text].concat(),
            Self::Forget(sha) => [NAME, b" forget ", sha_text(&sha).as_bytes()].concat(),
            Self::Flush => [NAME, b" flush"].concat(),
        }
    }
}

/// A script of the group. Only a primary compiles it, at its first use.
#[derive(Clone, Debug)]
pub(crate) struct GroupScript {
    pub text: Arc<[u8]>,
    pub is_kept: bool,
}

/// What the notes so far add up to.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    scripts: BTreeMap<Sha, GroupScript>,
    /// The total length of their texts.
    bytes: usize,
}

impl Notes {
    #[inline]
    pub(crate) fn script(&self, sha: &Sha) -> Option<&GroupScript> {
        self.scripts.get(sha)
    }

    #[inline]
    pub(crate) fn has_scripts(&self) -> bool {
        !self.scripts.is_empty()
    }

    /// The notes that make this state.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Note<'_>> {
        self.scripts.values().map(|script| Note::Script { text: &script.text, is_kept: script.is_kept })
    }

    pub(crate) fn apply(&mut self, note: Note) {
        match note {
            Note::Script { text, is_kept } => self.add(text, is_kept),
            Note::Forget(sha) => self.forget(&sha),
            Note::Flush => {
                self.scripts.clear();
                self.bytes = 0;
            }
        }
    }

    fn add(&mut self, text: &[u8], is_kept: bool) {
        if text.len() > ITEM_BYTES_MAX {
            return;
        }

        let sha = sha_of(text);
        self.forget(&sha);

        // A primary makes room first, but the bounds must hold whatever a file or a stream contains.
        while !fits(self.scripts.len() + 1, self.bytes + text.len()) {
            let first = *self.scripts.keys().next().expect("one script fits");
            self.forget(&first);
        }

        self.bytes += text.len();
        self.scripts.insert(sha, GroupScript { text: text.into(), is_kept });
    }

    fn forget(&mut self, sha: &Sha) {
        if let Some(script) = self.scripts.remove(sha) {
            self.bytes -= script.text.len();
        }
    }

    /// The scripts that have to go for a new one, or `None` if it gets no room. `last_use` is `None` for a script that
    /// this primary has not cached.
    ///
    /// The scripts of `EVAL` go first, the least recently used before the others. No restart clears the notes, so a loaded
    /// script that this primary has never used gives way to another loaded one.
    pub(crate) fn victims_for(&self, new: &GroupScript, last_use: impl Fn(&Sha) -> Option<u64>) -> Option<Vec<Sha>> {
        if new.text.len() > ITEM_BYTES_MAX {
            return None;
        }

        let mut candidates = Vec::new();
        let mut evals = usize::from(!new.is_kept);
        for (sha, script) in &self.scripts {
            evals += usize::from(!script.is_kept);
            if !script.is_kept || new.is_kept && last_use(sha).is_none() {
                candidates.push((script.is_kept, last_use(sha), sha));
            }
        }

        let mut victims = Vec::new();
        let mut bytes = self.bytes + new.text.len();
        while evals > EVALS_MAX + victims.len() || !fits(self.scripts.len() + 1 - victims.len(), bytes) {
            let first = (0..candidates.len()).min_by_key(|at| candidates[*at])?;
            let (.., sha) = candidates.swap_remove(first);
            bytes -= self.scripts[sha].text.len();
            victims.push(*sha);
        }
        Some(victims)
    }
}

fn fits(scripts: usize, bytes: usize) -> bool {
    scripts <= SCRIPTS_MAX && bytes <= CARRIED_BYTES_MAX
}
