//! Replays the `console` blocks of documents with a container engine at hand.

use crate::support::docker::{Engine, LIMIT};
use crate::support::session::{self, Terminal};
use std::time::Duration;

impl Terminal for Engine {
    const LIMIT: Duration = LIMIT;
    const PAUSE: Duration = Duration::from_millis(200);

    fn enter_lines(&self, lines: &str) -> (bool, String) {
        self.try_run(lines)
    }
}

impl Engine {
    /// Repeats a command until it prints what is expected.
    #[track_caller]
    pub fn expect(&self, command: &str, expected: &str) {
        session::expect(self, command, expected);
    }

    /// Replays a document, named from the repository's root.
    #[track_caller]
    pub fn replay(&self, document: &str) {
        session::replay(self, &session::document(document));
    }
}
