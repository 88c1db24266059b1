//! What a checker reports.

use crate::Time;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When.
    pub at: Time,
    /// Which property, and what was seen.
    pub what: String,
}
