//! Rule 28: the primaries that a proxy has followed, so that it never returns to one that has been replaced.
//!
//! A site that `rekindle group recover` has replaced may run again without hearing of that, and acknowledge writes that
//! the group will never have. Only its lower epoch gives it away.
//!
//! ```text
//!   GROUP-ID EPOCH          one line for each commit quorum, and the present one last
//! ```

use crate::mutants::{Mutant, breaks};
use crate::wire::whereabouts::is_word;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// How many commit quorums are remembered. A group gets a new one only when it is founded anew.
const GROUPS_MAX: usize = 16;

/// The highest epoch that has served a proxy, for each commit quorum. The present one is last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs(Vec<(String, u64)>);

/// Why a primary must not be followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outdated {
    /// This later epoch of its commit quorum has served.
    Epoch(u64),
    /// The group was founded anew after its commit quorum had served.
    Group,
}

/// A file of epochs has an unreadable line with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadLine(pub usize);

impl fmt::Display for BadLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} is not the ID of a further group and an epoch", self.0)
    }
}

impl Epochs {
    /// Reads what [`Epochs::encode`] has written.
    ///
    /// # Errors
    /// With the first line that is unreadable.
    pub fn parse(bytes: &[u8]) -> Result<Self, BadLine> {
        let text = String::from_utf8_lossy(bytes);
        let mut epochs = Self::default();

        for (at, line) in text.trim_start_matches('\u{FEFF}').lines().enumerate() {
            let mut words = line.split_ascii_whitespace();
            let Some(group) = words.next() else { continue };
            let is_new = is_word(group.as_bytes()) && epochs.0.iter().all(|(known, _)| known != group);

            match (words.next().map(str::parse), words.next()) {
                (Some(Ok(epoch)), None) if is_new => _ = epochs.note(group, epoch),
                _ => return Err(BadLine(at + 1)),
            }
        }
        Ok(epochs)
    }

    /// The text of the file.
    pub fn encode(&self) -> String {
        self.0.iter().map(|(group, epoch)| format!("{group} {epoch}\n")).collect()
    }

    /// Whether a primary of this commit quorum and this epoch has been replaced.
    pub(crate) fn judge(&self, group: &str, epoch: u64) -> Option<Outdated> {
        if breaks(Mutant::ForgetsEpochs) {
            return None;
        }

        let ((present, highest), former) = self.0.split_last()?;
        if present == group {
            (epoch < *highest).then_some(Outdated::Epoch(*highest))
        } else {
            former.iter().any(|(known, _)| known == group).then_some(Outdated::Group)
        }
    }

    /// The highest epoch that has served, if this is the present commit quorum.
    pub(crate) fn highest(&self, group: &str) -> Option<u64> {
        let (present, highest) = self.0.last()?;
        (present == group).then_some(*highest)
    }

    /// This primary serves from now on. Returns whether that is news.
    pub(crate) fn note(&mut self, group: &str, epoch: u64) -> bool {
        if self.0.last().is_some_and(|(present, highest)| present == group && *highest >= epoch) {
            return false;
        }

        self.0.retain(|(known, _)| known != group);
        if self.0.len() == GROUPS_MAX {
            self.0.remove(0);
        }
        self.0.push((group.into(), epoch));
        true
    }
}
