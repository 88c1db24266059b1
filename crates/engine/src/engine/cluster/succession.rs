//! The clients of a primary that has stepped down in a commit quorum, until the bus names its successor.
//!
//! Without a quorum the role and the routes change together, and waiting clients get `MOVED`. In a quorum the role
//! changes first. An answer in between could only be an error, so those clients keep waiting for a moment.

/// How long clients wait for the successor's claim. A manual failover without a quorum has the same limit.
const WAIT_MS: i64 = 5000;

/// Whether a former primary waits for its successor.
#[derive(Clone, Copy, Debug, Default)]
pub struct Succession(Option<Wait>);

#[derive(Clone, Copy, Debug)]
struct Wait {
    until_ms: i64,
    is_planned: bool,
}

impl Succession {
    pub(crate) fn begin(&mut self, steady_ms: i64, is_planned: bool) {
        self.0 = Some(Wait { until_ms: steady_ms + WAIT_MS, is_planned });
    }

    pub(crate) fn end(&mut self) {
        self.0 = None;
    }

    #[inline]
    pub(crate) fn is_overdue(self, steady_ms: i64) -> bool {
        self.0.is_some_and(|wait| steady_ms >= wait.until_ms)
    }

    /// Whether the clients that are blocked on keys stay blocked, and are not served.
    #[inline]
    pub fn holds_blocked(self) -> bool {
        self.0.is_some()
    }

    /// Whether all other clients stay connected too, and their data commands wait. A handover has committed every
    /// write, so no outcome is unknown.
    #[inline]
    pub fn holds_all(self) -> bool {
        self.0.is_some_and(|wait| wait.is_planned)
    }
}
