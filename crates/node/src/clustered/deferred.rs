//! The core's actions that wait for the end of a suspended script.
//!
//! The bus is served while a long script runs, so a node can lose its role or its slots in the middle of a script. A script is atomic: it
//! ends with the role, the routes and the data that it began with, and all its writes are in the log of that role. No other client runs a
//! command on the data meanwhile, so no other client can notice the delay.

use cluster::Action;
use std::collections::VecDeque;

/// The actions that wait, in their order.
#[derive(Debug, Default)]
pub struct Deferred(VecDeque<Action>);

impl Deferred {
    /// Whether nothing waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps an action until the script has ended.
    pub fn hold(&mut self, action: Action) {
        if self.0.back() != Some(&action) {
            self.0.push_back(action);
        }
    }

    /// Takes the oldest action that waits.
    #[inline]
    pub fn release(&mut self) -> Option<Action> {
        self.0.pop_front()
    }
}

/// Whether an action has to wait for the script. Pausing and resuming writes wait too: writes must not resume before the new routes
/// redirect the paused writers.
pub fn changes_role_or_data(action: &Action) -> bool {
    match action {
        Action::Changed
        | Action::Follow { .. }
        | Action::Promote
        | Action::Flush
        | Action::DropSlots(_)
        | Action::Group(_)
        | Action::Move(_)
        | Action::PauseWrites
        | Action::ResumeWrites => true,
        Action::Connect { .. }
        | Action::Resolve { .. }
        | Action::Send { .. }
        | Action::Close(_)
        | Action::Save { .. }
        | Action::Deliver { .. }
        | Action::Reply { .. }
        | Action::Exit
        | Action::Log { .. } => false,
    }
}
