//! The core's actions that wait for the end of a suspended script.
//!
//! The bus is served while a long script runs, so a node can lose its role or its slots in the middle of one. A script is atomic: it ends
//! with the role, the routes and the data that it began with, and all its writes are in the log of that role. No other client runs
//! a command on the data meanwhile, so the delay shows to nobody else.

use cluster::Action;
use engine::engine::Engine;
use std::collections::VecDeque;

/// The actions that wait, in their order.
#[derive(Debug, Default)]
pub struct Deferred(VecDeque<Action>);

impl Deferred {
    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps an action that has to wait, and returns any other.
    pub fn hold(&mut self, engine: &mut Engine, action: Action) -> Option<Action> {
        if !engine.script_suspended() || !changes_role_or_data(&action) {
            return Some(action);
        }
        let loses_writes = matches!(action, Action::Follow { .. } | Action::DropSlots(_)) && !engine.store().is_replica;
        if let Some(client) = engine.client_of_script().filter(|_| loses_writes) {
            // Another node may own the script's keys by now, so its client must not be told of a success.
            engine.close(client);
        }
        if self.0.back() != Some(&action) {
            self.0.push_back(action);
        }
        None
    }

    /// The next action whose wait is over.
    pub fn release(&mut self, engine: &Engine) -> Option<Action> {
        if engine.script_suspended() { None } else { self.0.pop_front() }
    }
}

/// A pause counts too, because its end must not come before the routes that send its writers elsewhere.
fn changes_role_or_data(action: &Action) -> bool {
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
