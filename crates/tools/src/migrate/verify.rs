//! Compares the data of the two servers while clients write.
//!
//! A key that differs is read again each time the target has caught up, and counts as equal as soon as one reading agrees. Keys that
//! are written too often for that are read while the source pauses its writers. That pause expires by itself.

use super::node::Node;
use super::sync::catch_up;
use super::{Halt, progress_bar, say};
use crate::diff::{self, Comparison, ComparisonError, Difference, Mismatch, Which};
use std::ops::ControlFlow;
use std::time::{Duration, Instant, SystemTime};

/// How often a key is read again before writers are paused for it.
const READINGS: usize = 3;
const PAUSE: Duration = Duration::from_secs(1);
/// Each server hides an expired key by its own clock, so this close to its expiry a key may be missing on one of them.
const CLOCK_SKEW_MS: u64 = 10_000;
/// How many differing keys are shown.
const SHOWN_MAX: usize = 10;

/// Keys that have differed in every reading.
struct Suspects {
    keys: Vec<Vec<u8>>,
    /// For each key, its last reading, and whether the source's key has changed between any two.
    readings: Vec<Option<(Mismatch, bool)>>,
}

impl Suspects {
    fn read_again(&mut self, comparison: &mut Comparison) -> Result<(), String> {
        let mismatches = comparison.compare(&self.keys).map_err(words)?;
        let earlier = std::mem::take(&mut self.keys).into_iter().zip(std::mem::take(&mut self.readings));
        for ((key, before), mismatch) in earlier.zip(mismatches) {
            let Some(mismatch) = mismatch else { continue };
            let is_changing =
                before.is_some_and(|(before, was_changing)| was_changing || before.state != mismatch.state);
            self.keys.push(key);
            self.readings.push(Some((mismatch, is_changing)));
        }
        Ok(())
    }
}

struct Verifier<'a> {
    from: &'a mut Node,
    to: &'a mut Node,
    patience: Duration,
    /// The lines of `rekindle diff` for keys that differ.
    differing: Vec<String>,
    /// Keys that were written during every reading.
    undecided: u64,
}

fn words(error: ComparisonError) -> String {
    match error {
        ComparisonError::Failed(which, failure) => {
            format!("{}: {failure}", if which == Which::A { "FROM" } else { "TO" })
        }
        ComparisonError::Unsuitable(..) | ComparisonError::SameServer => error.to_string(),
    }
}

impl Verifier<'_> {
    fn catch_up(&mut self) -> Result<(), String> {
        match catch_up(self.from, self.to, self.patience)? {
            true => Ok(()),
            false => Err(format!("{} does not catch up with {}. Its log may have the cause", self.to, self.from)),
        }
    }

    /// Returns whether the readings ended before the pause did.
    fn read_paused(&mut self, suspects: &mut Suspects, comparison: &mut Comparison) -> Result<bool, String> {
        let began = Instant::now();
        self.from.ask("client|pause", &[&PAUSE.as_millis().to_string(), "write"])?;
        let is_level = catch_up(self.from, self.to, PAUSE)?;
        if is_level {
            suspects.read_again(comparison)?;
        }
        let was_paused = began.elapsed() < PAUSE;
        self.from.ask("client|unpause", &[])?;
        Ok(is_level && was_paused)
    }

    fn judge(&mut self, comparison: &mut Comparison, db: u32, keys: &[Vec<u8>]) -> Result<(), String> {
        let mut suspects = Suspects { keys: keys.to_vec(), readings: keys.iter().map(|_| None).collect() };
        for _ in 0..READINGS {
            self.catch_up()?;
            suspects.read_again(comparison)?;
            if suspects.keys.is_empty() {
                return Ok(());
            }
        }
        let is_exact = self.read_paused(&mut suspects, comparison)?;
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
        for (key, (mismatch, is_changing)) in suspects.keys.iter().zip(suspects.readings.into_iter().flatten()) {
            let is_expiring = matches!(mismatch.difference, Difference::OnlyIn(_))
                && mismatch.expires_ms.is_some_and(|at| at.abs_diff(now_ms) < CLOCK_SKEW_MS);
            if is_expiring || (is_changing && !is_exact) {
                self.undecided += 1;
            } else {
                self.differing.push(diff::line(db, key, &mismatch.difference));
            }
        }
        Ok(())
    }
}

/// Compares all keys, and ends at the first ones that differ.
pub fn verify(from: &mut Node, to: &mut Node, patience: Duration) -> Result<(), Halt> {
    let mut verifier = Verifier { from, to, patience, differing: Vec::new(), undecided: 0 };
    verifier.catch_up()?;
    let bar = progress_bar("Verifying {wide_bar} {pos}/{len} keys {eta}", verifier.from.report()?.keys());
    let mut comparison =
        Comparison::new(verifier.from.side(patience)?.into(), verifier.to.side(patience)?.into(), 0).map_err(words)?;
    let mut outcome = Ok(());
    let mut judge = |comparison: &mut Comparison, db, keys: &[Vec<u8>]| {
        outcome = verifier.judge(comparison, db, keys);
        Ok(if outcome.is_ok() && verifier.differing.is_empty() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        })
    };
    let keys = comparison.run_with(&mut judge, &|keys| bar.set_position(keys)).map_err(words)?;
    drop(bar);
    outcome?;
    let Verifier { from, to, differing, undecided, .. } = verifier;
    if !differing.is_empty() {
        differing.iter().take(SHOWN_MAX).for_each(|line| say(line.trim_end()));
        return Err(Halt::Refused(format!(
            "the data differs, and rekindle diff {from} {to} lists all such keys. For a new copy, send {to} REPLICAOF NO ONE, \
             FLUSHALL and FUNCTION FLUSH, and run this again"
        )));
    }
    say(&format!("Verified: no key differs. Keys compared: {}.", keys.saturating_sub(undecided)));
    if undecided > 0 {
        say(&format!("Note: Keys that changed or expired during every reading, and were not compared: {undecided}."));
    }
    Ok(())
}
