//! Whether the listed files lead to the data, and why they take no writes. The diagram in `mod.rs` has the transitions.

use crate::format::error::AofError;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Off,
    /// The listed files do not lead to the current data.
    Starting { was_off: bool },
    /// The listed files hold everything up to `written`.
    On,
}

/// The error for which writes are refused, if there is one.
#[derive(Debug, Default)]
pub(super) struct Failure {
    error: Option<AofError>,
    /// The synced offset of the listed files, while they fail only for lack of space.
    full_at: Option<u64>,
}

impl Failure {
    #[inline]
    pub fn error(&self) -> Option<&AofError> {
        self.error.as_ref()
    }

    pub fn full_at(&self) -> Option<u64> {
        self.full_at
    }

    pub fn note(&mut self, error: AofError, synced_offset: u64) {
        let lacks_only_space = error.is_append_without_space() && (self.error.is_none() || self.full_at.is_some());
        *self = Self { error: Some(error), full_at: lacks_only_space.then_some(synced_offset) };
    }

    /// The listed files hold other data now, so their offset means nothing.
    pub fn forget_offset(&mut self) {
        self.full_at = None;
    }

    /// Returns whether there was an error.
    #[inline]
    pub fn end(&mut self) -> bool {
        std::mem::take(self).error.is_some()
    }
}
