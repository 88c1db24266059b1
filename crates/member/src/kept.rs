//! Names the copies of data that a full sync has replaced, and chooses which copies to delete when there are too many.
//!
//! Copies that follow each other within a day form a *series*. A primary in a crash loop causes a long series, and only the first copy in
//! it has the data from before the trouble. The series is part of the file name, so the folder holds all state, and a restart forgets
//! nothing.

use std::cmp::Reverse;
use std::fmt;
use std::time::{Duration, SystemTime};

/// After this long without a copy, the next one begins a series.
const SERIES_GAP: Duration = Duration::from_secs(24 * 3600);

/// A copy may be left out if the primary lacks at most so many bytes of the stream, as after any crash of a primary.
const DISPENSABLE_BYTES_MAX: u64 = 1 << 20;

/// Whether the copy of this full sync may be left out for lack of room. In a commit quorum, no copy may.
pub(crate) fn is_dispensable(sync: &repl::Reception, is_in_quorum: bool) -> bool {
    !is_in_quorum && sync.lacking_bytes.is_some_and(|bytes| bytes <= DISPENSABLE_BYTES_MAX)
}

/// Whether this ends the name under which a full sync has kept the file that a primary started from.
pub fn is_start_file_suffix(text: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text == ".replaced" || text.strip_prefix(".restored-").is_some_and(is_number)
}

/// What follows the data file's name: `.kept-SERIES-NUMBER`. Later copies compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suffix {
    series: u32,
    number: u32,
}

impl Suffix {
    /// Parses a suffix. Only the exact text that `Display` writes is accepted, so that a file that an operator has renamed is left alone.
    pub fn parse(text: &str) -> Option<Self> {
        let (series, number) = text.strip_prefix(".kept-")?.split_once('-')?;
        let suffix = Self { series: series.parse().ok()?, number: number.parse().ok()? };
        (suffix.to_string() == text).then_some(suffix)
    }

    /// The suffix of a copy that is made now, unless the numbers are used up.
    pub fn after(copies: &[KeptCopy], now: SystemTime) -> Option<Self> {
        let Some(last) = copies.iter().max_by_key(|copy| copy.suffix) else {
            return Some(Self { series: 1, number: 1 });
        };
        let Self { series, number } = last.suffix;
        if now.duration_since(last.made).is_ok_and(|age| age >= SERIES_GAP) {
            Some(Self { series: series.checked_add(1)?, number: 1 })
        } else {
            Some(Self { series, number: number.checked_add(1)? })
        }
    }
}

impl fmt::Display for Suffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ".kept-{}-{}", self.series, self.number)
    }
}

/// A copy on the disk.
#[derive(Clone, Copy, Debug)]
pub struct KeptCopy {
    /// The end of its name.
    pub suffix: Suffix,
    /// Its size.
    pub bytes: u64,
    /// When it was written.
    pub made: SystemTime,
}

/// The copies to remove so that `max` remain. In order of priority, the newest copy stays, then the first of the newest series, then the
/// largest copies.
pub fn surplus(mut copies: Vec<KeptCopy>, max: usize) -> Vec<KeptCopy> {
    let suffixes = || copies.iter().map(|copy| copy.suffix);
    let Some(newest) = suffixes().max() else { return copies };
    let first = suffixes().filter(|suffix| suffix.series == newest.series).min();
    copies.sort_by_key(|copy| Reverse((copy.suffix == newest, Some(copy.suffix) == first, copy.bytes, copy.suffix)));
    copies.split_off(max.min(copies.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of the three copies that remain, after copies of these sizes were made at these hours.
    fn remaining(made: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        let mut copies = Vec::new();
        for (hour, bytes) in made {
            let made = SystemTime::UNIX_EPOCH + Duration::from_secs(hour * 3600);
            copies.push(KeptCopy { suffix: Suffix::after(&copies, made).unwrap(), bytes, made });
            for gone in surplus(copies.clone(), 3) {
                copies.retain(|copy| copy.suffix != gone.suffix);
            }
        }
        copies.iter().map(|copy| copy.bytes).collect()
    }

    #[test]
    fn a_crash_loop_of_weeks_leaves_the_copy_from_before_it_even_if_that_is_the_smallest() {
        let before = [(0, 7000), (30, 9000), (60, 8000), (100, 5)];
        assert_eq!(remaining(before.into_iter().chain((101..=900).map(|hour| (hour, hour)))), [9000, 5, 900]);
    }

    #[test]
    fn small_copies_never_push_out_the_largest() {
        assert_eq!(remaining([(0, 1), (1, 9000), (2, 2), (3, 3), (50, 4), (51, 5), (52, 6)]), [9000, 4, 6]);
    }

    #[test]
    fn other_names_are_no_copies() {
        assert_eq!(Suffix::parse(".kept-2-10"), Some(Suffix { series: 2, number: 10 }));
        for text in ["", ".kept-1", ".kept-1-1.mine", ".kept-01-1", ".kept-1-+1", ".kept-1-99999999999"] {
            assert_eq!(Suffix::parse(text), None, "{text}");
        }
    }
}
