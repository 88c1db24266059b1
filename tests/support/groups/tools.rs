//! A tool that runs beside a test, and how it has ended.

use crate::support::waiting::{Ending, SILENCE_LIMIT};
use crate::support::{Folder, Killed, PATIENCE, holds_within, signals};
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// How a tool has ended.
#[derive(Debug)]
pub struct Outcome {
    pub status: Option<i32>,
    /// The standard output and the standard error.
    pub printed: String,
}

impl Outcome {
    /// Repeats a tool until it ends with this status and prints each of these texts. Returns what it has printed.
    #[track_caller]
    pub(super) fn await_one(status: i32, texts: &[&str], mut run: impl FnMut() -> Self) -> String {
        let mut last = Self { status: None, printed: String::new() };
        holds_within(PATIENCE, || {
            last = run();
            last.matches(status, texts)
        });
        last.expect(status, texts).printed
    }

    fn matches(&self, status: i32, texts: &[&str]) -> bool {
        self.status == Some(status) && texts.iter().all(|text| self.printed.contains(text))
    }

    /// Asserts the exit status, and that each of these texts was printed.
    #[track_caller]
    pub fn expect(self, status: i32, texts: &[&str]) -> Self {
        let is_right = self.matches(status, texts);
        assert!(
            is_right,
            "expected the status {status} and {texts:?}, but got {:?} and:\n{}",
            self.status, self.printed
        );
        self
    }
}

/// A tool that is running. It is killed at the end.
pub struct Running {
    process: Killed,
    output: String,
}

impl Running {
    /// Starts a command, which writes its output into a new file of the folder.
    pub fn start(command: &mut Command, folder: &Folder) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let output = folder.file(&format!("{}.out", NEXT.fetch_add(1, Ordering::Relaxed)));
        let file = fs::File::create(&output).unwrap();
        Self { process: Killed(command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap()), output }
    }

    pub fn printed(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) {
        signals::send(self.process.0.id(), name);
    }

    /// Stops its process, and waits until it has stopped.
    pub fn freeze(&self) {
        signals::freeze(self.process.0.id());
    }

    pub fn thaw(&self) {
        signals::thaw(self.process.0.id());
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.0.try_wait().unwrap().is_some()
    }

    #[track_caller]
    pub fn wait_for(&self, text: &str) {
        assert!(holds_within(PATIENCE, || self.printed().contains(text)), "no '{text}' in:\n{}", self.printed());
    }

    #[track_caller]
    pub fn finish(mut self) -> Outcome {
        assert!(holds_within(SILENCE_LIMIT, || self.has_ended()), "the tool does not end:\n{}", self.printed());
        Outcome { status: self.process.0.wait_for_end().code(), printed: self.printed() }
    }
}
