//! Whether the data has changes that are in no replication stream, such as a client's write on a replica.
//!
//! Two servers at the same offset of one history have the same data only if they also have the same *deviation*. That is 0, or a random
//! number that stands for such changes. It is a part of the data: snapshots have it as an aux field, and the append-only file as a `PING`.

use base::rng::Rng;
use std::cell::Cell;

/// How the argument of that `PING` begins. The aux field has this name without the space.
pub const PREFIX: &str = "rekindle-deviation ";

/// The deviation of one data set.
#[derive(Debug, Default)]
pub struct Deviation {
    number: u64,
    /// No other data set has this number, so it can stand for further changes too.
    is_private: Cell<bool>,
}

impl Deviation {
    /// That of data which has come from a file or a primary.
    pub fn adopted(number: u64) -> Self {
        Self { number, is_private: Cell::new(false) }
    }

    /// The number.
    #[inline]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The number, for a snapshot. Other servers may load that.
    pub(crate) fn for_snapshot(&self) -> u64 {
        self.is_private.set(false);
        self.number
    }

    /// The data gets a change that is in no stream. Returns whether the number is a new one.
    pub(super) fn grow(&mut self, rng: &mut Rng) -> bool {
        let is_new = !self.is_private.replace(true);
        if is_new {
            self.number = 1 + rng.below(u64::MAX);
        }
        is_new
    }
}

/// A number as files and `INFO` have it.
pub fn text(number: u64) -> String {
    format!("{number:016x}")
}

/// The reverse. A malformed text still tells of a deviation.
pub fn parse(text: &[u8]) -> u64 {
    let number = str::from_utf8(text).ok().and_then(|text| u64::from_str_radix(text, 16).ok());
    number.unwrap_or(u64::MAX)
}

/// The argument of the `PING`.
pub(crate) fn record(number: u64) -> Vec<u8> {
    [PREFIX, &text(number)].concat().into_bytes()
}
