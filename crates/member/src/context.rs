//! What the parts of a member share: the node, the options, and one ordered queue of actions.

use crate::api::{Action, EngineState, SaveState, Settings};
use repl::{Level, Node};
use std::collections::VecDeque;

/// What all parts of a member read and change: the node, the options, and the queue of actions.
#[derive(Debug)]
pub(crate) struct Context {
    pub node: Node,
    pub settings: Settings,
    pub engine: EngineState,
    pub saving: SaveState,
    /// The offset after the last change that the engine has recorded in this epoch.
    /// After this offset the log has only the commit quorum's records and heartbeats.
    pub changes_end: u64,
    /// Actions that precede those still queued in the node.
    actions: VecDeque<Action>,
}

impl Context {
    pub fn new(entropy: [u8; 20], settings: Settings) -> Self {
        let node = Node::new(entropy, settings.replication);
        let (engine, saving) = (EngineState::default(), SaveState::default());
        Self { node, settings, engine, saving, changes_end: 0, actions: VecDeque::new() }
    }

    /// Whether a failed snapshot makes the server refuse writes.
    #[inline]
    pub fn save_stops_writes(&self) -> bool {
        self.saving.last_failed && self.settings.stops_writes_on_save_error && self.settings.has_save_points
    }

    /// Queues an action behind everything that the node has asked for so far.
    pub fn push(&mut self, action: Action) {
        while let Some(earlier) = self.node.poll_action() {
            self.actions.push_back(Action::Replication(earlier));
        }
        self.actions.push_back(action);
    }

    pub fn notice(&mut self, text: impl Into<String>) {
        self.push(Action::Log(Level::Notice, text.into()));
    }

    pub fn warn(&mut self, text: impl Into<String>) {
        self.push(Action::Log(Level::Warning, text.into()));
    }

    #[inline]
    pub fn has_actions(&self) -> bool {
        !self.actions.is_empty() || self.node.has_actions()
    }

    pub fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front().or_else(|| self.node.poll_action().map(Action::Replication))
    }
}
