//! Whether an instance counts as down, and since when.

/// One kind of being down, subjectively or objectively. The default has never been down.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Verdict {
    is_down: bool,
    since: Option<u64>,
}

impl Verdict {
    pub fn is_down(self) -> bool {
        self.is_down
    }

    /// When the instance last went down. This is kept after it is up again.
    pub fn last_went_down(self) -> Option<u64> {
        self.since
    }

    /// When the instance went down, if it still is.
    pub fn down_since(self) -> Option<u64> {
        if self.is_down { self.since } else { None }
    }

    pub fn go_down(&mut self, now: u64) {
        debug_assert!(!self.is_down, "only an instance that is up goes down");
        *self = Self { is_down: true, since: Some(now) };
    }

    pub fn come_up(&mut self) {
        self.is_down = false;
    }
}
