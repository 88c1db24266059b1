//! What all parts of a node work on: the settings, the stream, the mode, and the queue of actions.

pub mod mode;

use crate::api::settings::Settings;
use crate::api::{Action, Level};
use crate::context::mode::Mode;
use crate::stream::Stream;
use alloc::collections::VecDeque;
use alloc::string::String;

#[derive(Debug)]
pub struct Context {
    pub settings: Settings,
    pub stream: Stream,
    pub mode: Mode,
    /// The data is loaded, and the server has begun to serve.
    pub serves: bool,
    pub actions: VecDeque<Action>,
}

impl Context {
    pub fn new(entropy: [u8; 20], settings: Settings) -> Self {
        Self { settings, stream: Stream::new(entropy), mode: Mode::default(), serves: false, actions: VecDeque::new() }
    }

    pub fn notice(&mut self, text: String) {
        self.actions.push_back(Action::Log { level: Level::Notice, text });
    }

    pub fn warn(&mut self, text: String) {
        self.actions.push_back(Action::Log { level: Level::Warning, text });
    }
}
