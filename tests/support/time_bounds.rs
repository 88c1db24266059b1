//! Upper bounds on elapsed time. A busy machine breaks any such bound, so only `.ci/nightly` checks them, by `TIME_BOUNDS=1`.
//!
//! The tests of several crates include this file, so it uses only the standard library.

use std::time::Duration;

/// Whether this run checks the bounds.
pub fn are_checked() -> bool {
    std::env::var("TIME_BOUNDS").as_deref() == Ok("1")
}

/// Asserts that `what` took less than `bound`, if this run checks the bounds.
#[track_caller]
pub fn expect_within(bound: Duration, elapsed: Duration, what: &str) {
    if are_checked() {
        assert!(elapsed < bound, "{what} took {elapsed:?}, and the bound is {bound:?}");
    }
}
