//! What a checker reports.

use crate::Time;
use std::fmt;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When.
    pub at: Time,
    /// Which property, and what was seen.
    pub what: String,
}

impl Violation {
    /// A violation whose time is unknown.
    pub fn untimed(what: String) -> Self {
        Self { at: 0, what }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.at > 0 {
            write!(f, "at {} ms: ", self.at)?;
        }
        f.write_str(&self.what)
    }
}
