//! The current epoch: the number of the latest attempt at a failover that this sentinel has heard of.

use crate::api::LogLevel;
use crate::context::Context;
use crate::limits::{EPOCH_LEAP_MAX, EPOCH_LEAP_PERIOD_MS, EPOCH_MAX, EPOCH_STEP_MAX};
use crate::view::instance::InstanceId;
use alloc::string::ToString;

/// The epoch only grows.
#[derive(Debug, Default)]
pub(crate) struct Epochs {
    current: u64,
    /// When a message may next take the epoch further than failovers explain.
    leap_not_before: u64,
}

impl Epochs {
    pub fn current(&self) -> u64 {
        self.current
    }

    /// Takes an epoch from the configuration file.
    pub fn load(&mut self, epoch: u64) {
        self.current = self.current.max(epoch);
    }

    /// Moves towards a greater epoch that a message names. Returns whether the current epoch has changed.
    fn approach(&mut self, epoch: u64, now: u64) -> bool {
        let is_leap = epoch - self.current > EPOCH_STEP_MAX;
        if epoch > EPOCH_MAX || (is_leap && now < self.leap_not_before) {
            return false;
        }

        if is_leap {
            self.leap_not_before = now + EPOCH_LEAP_PERIOD_MS;
        }
        self.current = epoch.min(self.current + EPOCH_LEAP_MAX);
        true
    }
}

impl Context {
    /// Takes a new epoch for this sentinel's own failover of a primary, `step` after the current one.
    pub fn take_new_epoch(&mut self, primary: InstanceId, step: u64) -> u64 {
        self.epochs.current += step;
        self.announce_epoch(primary);
        self.epochs.current
    }

    /// A message about a primary names an epoch. Returns whether the current epoch is now at least that one.
    ///
    /// An impossible epoch is ignored, and a distant one is only approached. So no message can take this sentinel to
    /// the last epoch, after which no election would be possible.
    pub fn observe_epoch(&mut self, primary: InstanceId, epoch: u64) -> bool {
        if epoch <= self.epochs.current {
            return true;
        }

        let has_changed = self.epochs.approach(epoch, self.now);
        if has_changed {
            self.announce_epoch(primary);
        }
        epoch == self.epochs.current
    }

    fn announce_epoch(&mut self, primary: InstanceId) {
        self.saving.epoch_changed();
        self.emit_text(LogLevel::Warning, "+new-epoch", primary, self.epochs.current.to_string());
    }
}
