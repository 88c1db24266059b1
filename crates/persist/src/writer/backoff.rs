//! Decides which strings are not worth an attempt to compress them.
//!
//! An attempt on random or encrypted bytes costs more than writing them, and gains nothing. After a long run of such
//! *misses*, the writer tries only a sample of the strings. The gap to the next sample is a small share of that run, so
//! the file grows little if the data turns compressible. The first sample that shrinks ends the run.

use base::rng::Rng;

/// Strings are judged by the power of two of their length, so that keys which shrink do not vouch for their values.
const CLASSES: usize = 24;
/// A string is a miss unless it shrinks by this part of its length.
const GAIN_DIVISOR: usize = 128;
/// A gap is at most this part of the run of misses before it.
const GAP_DIVISOR: u64 = 64;
/// A gap is at most this many times as long as the string before it.
const GAP_STRINGS_MAX: u64 = 64;

/// The run of misses among strings of similar length.
#[derive(Clone, Copy, Default)]
struct Run {
    /// The bytes since the last string that shrank.
    bytes: u64,
    /// The bytes that may still be written without an attempt.
    gap_bytes: u64,
}

/// What a writer has learned from its attempts.
pub struct Backoff {
    runs: [Run; CLASSES],
    /// Gaps of a fixed length could meet the same kind of string each time in data that alternates.
    rng: Rng,
}

impl Backoff {
    /// The seed is fixed, so that the same data gives the same file.
    pub fn new() -> Self {
        Self { runs: [Run::default(); CLASSES], rng: Rng::new(0) }
    }

    /// Whether to try the next string, which has this length.
    pub fn tries(&mut self, len: usize) -> bool {
        let run = &mut self.runs[class_of(len)];
        let Some(gap_bytes) = run.gap_bytes.checked_sub(len as u64) else { return true };

        *run = Run { bytes: run.bytes + len as u64, gap_bytes };
        false
    }

    /// Notes the result of an attempt. `compressed_len` is `None` if the string has not shrunk.
    pub fn note(&mut self, len: usize, compressed_len: Option<usize>) {
        let run = &mut self.runs[class_of(len)];
        if compressed_len.is_some_and(|compressed_len| compressed_len <= len - len / GAIN_DIVISOR) {
            *run = Run::default();
            return;
        }

        let bytes = run.bytes + len as u64;
        let gap_bytes_max = (bytes / GAP_DIVISOR).min(len as u64 * GAP_STRINGS_MAX);
        *run = Run { bytes, gap_bytes: self.rng.below(gap_bytes_max + 1) };
    }
}

fn class_of(len: usize) -> usize {
    (len.max(1).ilog2() as usize).min(CLASSES - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRINGS: u64 = 200_000;

    /// The length of the string with this number, and whether it shrinks to nothing, which is the worst case for a gap.
    type Data = fn(u64, &mut Rng) -> (usize, bool);

    /// The number of misses, the bytes written, and the bytes that an attempt on each string would leave.
    fn write(data: Data) -> (u64, usize, usize) {
        let mut backoff = Backoff::new();
        let mut rng = Rng::new(1);
        let (mut misses, mut written, mut fewest) = (0, 0, 0);

        for number in 0..STRINGS {
            let (len, shrinks) = data(number, &mut rng);
            let best = if shrinks { 0 } else { len };
            fewest += best;

            if backoff.tries(len) {
                backoff.note(len, shrinks.then_some(0));
                misses += u64::from(!shrinks);
                written += best;
            } else {
                written += len;
            }
        }
        (misses, written, fewest)
    }

    #[test]
    fn few_strings_that_never_shrink_are_tried() {
        let cases: [(&str, Data); 3] = [
            ("one length", |_, _| (200, false)),
            ("many lengths", |_, rng| (21 + rng.below(5000) as usize, false)),
            ("keys that shrink", |number, _| if number.is_multiple_of(2) { (30, true) } else { (200, false) }),
        ];
        for (case, data) in cases {
            let (misses, ..) = write(data);
            assert!(misses < STRINGS / 15, "{case}: {misses}");
        }
    }

    #[test]
    fn mixed_data_grows_by_at_most_three_percent() {
        let cases: [(&str, Data); 10] = [
            ("all shrink", |_, _| (200, true)),
            ("one in two", |_, rng| (200, rng.below(2) == 0)),
            ("one in 50", |_, rng| (200, rng.below(50) == 0)),
            ("one in 300", |_, rng| (200, rng.below(300) == 0)),
            ("a rare longer one", |_, rng| if rng.below(300) == 0 { (255, true) } else { (128, false) }),
            ("a rare huge one", |_, rng| if rng.below(9000) == 0 { (1 << 20, true) } else { (200, false) }),
            ("short runs", |number, _| (200, number % 110 >= 100)),
            ("long runs", |number, _| (200, number % 4200 >= 4100)),
            ("random, then compressible", |number, _| (200, number >= 5000)),
            ("random, then alternating", |number, _| (200, number >= 5000 && number.is_multiple_of(2))),
        ];
        for (case, data) in cases {
            let (_, written, fewest) = write(data);
            assert!(written * 100 <= fewest * 103, "{case}: {written} bytes instead of {fewest}");
        }
    }
}
