//! When a member reads its files back.

/// The shortest pause before a scrub, milliseconds.
const PAUSE_MS_MIN: i64 = 10_000;
/// The pause after a scrub is this many times as long as the scrub, which keeps the reads of a large file rare.
const PAUSE_FACTOR: i64 = 9;

/// When the next scrub begins.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Schedule {
    #[default]
    Unplanned,
    DueAt(i64),
    /// It began at this time, after the rewrite with this number.
    Running(i64, u64),
}

impl Schedule {
    /// Whether a scrub begins now. `rewrite` is the number of the last rewrite.
    pub(crate) fn begin(&mut self, now_ms: i64, rewrite: u64) -> bool {
        match *self {
            Self::Unplanned => *self = Self::DueAt(now_ms + PAUSE_MS_MIN),
            Self::DueAt(due_ms) if now_ms >= due_ms => {
                *self = Self::Running(now_ms, rewrite);
                return true;
            }
            Self::DueAt(_) | Self::Running(..) => {}
        }
        false
    }

    /// The scrub has ended. Returns whether it has read the present files.
    pub(crate) fn end(&mut self, now_ms: i64, rewrite: u64) -> bool {
        let Self::Running(began_ms, after) = *self else { return false };
        *self = Self::DueAt(now_ms + (PAUSE_FACTOR * (now_ms - began_ms)).max(PAUSE_MS_MIN));
        after == rewrite
    }

    /// Makes the next scrub due at once.
    pub(crate) fn hurry(&mut self) {
        if !matches!(self, Self::Running(..)) {
            *self = Self::DueAt(i64::MIN);
        }
    }
}
