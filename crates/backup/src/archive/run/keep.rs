//! The period of retention. Only `--keep` shortens it, so one run without that option deletes nothing early.

use super::hub::say;
use crate::archive::words::{spelled, time};
use archive::catalog::Catalog;
use archive::note::{Note, Notes};

const DAY_MS: i64 = 86_400_000;
/// The period of a new archive.
const DEFAULT_MS: i64 = 7 * DAY_MS;

/// How long moments stay restorable.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    at_start_ms: i64,
    is_given: bool,
}

impl Keep {
    /// Decides the period at the start of a run, and logs it.
    pub fn choose(given_ms: Option<i64>, notes: &Notes, catalog: &Catalog, now_ms: i64) -> Self {
        let (at_start_ms, origin) = match (given_ms, notes.keep_ms()) {
            (Some(given_ms), _) => (given_ms, "--keep"),
            (None, Some(noted_ms)) => (noted_ms, "as in earlier runs; --keep changes that"),
            (None, None) if span_ms(catalog) > DEFAULT_MS => {
                (span_ms(catalog), "all that the archive has, since no note tells its period; --keep changes that")
            }
            (None, None) => (DEFAULT_MS, "--keep changes that"),
        };
        say(format_args!("Moments stay restorable for {} ({origin})", spelled(at_start_ms)));

        if let Some(noted_ms) = notes.keep_ms().filter(|noted_ms| *noted_ms > at_start_ms) {
            say(format_args!(
                "Warning: --keep shortens the archive's period of {}. Retention may delete the moments before {}",
                spelled(noted_ms),
                time(now_ms.saturating_sub(at_start_ms).max(0))
            ));
        }
        Self { at_start_ms, is_given: given_ms.is_some() }
    }

    pub fn at_start_ms(self) -> i64 {
        self.at_start_ms
    }

    /// The period for a round of retention. A run without `--keep` takes over a longer period that another archiver was
    /// given since, and keeps it in its `own` note, which outlasts the other one.
    pub fn adopt(self, notes: &Notes, own: &mut Note) -> i64 {
        if self.is_given {
            return self.at_start_ms;
        }

        own.keep_ms = own.keep_ms.max(self.at_start_ms).max(notes.keep_ms().unwrap_or(0));
        own.keep_ms
    }
}

/// The time from the oldest object to the newest, rounded up to days.
fn span_ms(catalog: &Catalog) -> i64 {
    let periods = || catalog.entries().iter().map(|entry| entry.name.period());
    let first_ms = periods().map(|period| period.first_ms).min().unwrap_or(0);
    let last_ms = periods().map(|period| period.last_ms).max().unwrap_or(0);
    ((last_ms - first_ms) / DAY_MS + 1) * DAY_MS
}
