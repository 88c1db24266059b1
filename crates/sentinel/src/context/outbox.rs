//! The actions that the driver has not fetched yet.

use crate::api::{Action, LogLevel};
use alloc::collections::VecDeque;
use alloc::string::String;

/// Others may repeat a bad message often, so refusals are logged at most once in this time.
const REFUSAL_PERIOD_MS: u64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    actions: VecDeque<Action>,
    refusal_logged_at: Option<u64>,
}

impl Outbox {
    pub fn push(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    pub fn pop(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Writes a line to the log.
    pub fn log(&mut self, level: LogLevel, text: String) {
        self.push(Action::Log { level, text });
    }

    /// Emits an event that concerns no instance.
    pub fn emit(&mut self, level: LogLevel, name: &'static str, text: String) {
        self.push(Action::Emit { level, name, text });
    }

    /// Says that this sentinel refuses something that it was told.
    pub fn log_refusal(&mut self, now: u64, reason: String) {
        if self.refusal_logged_at.is_none_or(|at| now >= at + REFUSAL_PERIOD_MS) {
            self.refusal_logged_at = Some(now);
            self.emit(LogLevel::Warning, "-refused", reason);
        }
    }
}
