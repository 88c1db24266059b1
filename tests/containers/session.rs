//! Replays the `console` blocks of a Markdown file, so that what a reader is told to type is what is tested.
//!
//! A command begins with `$ ` and goes on in lines that begin with `> `. Without output below it, it runs once and must succeed. With
//! output, it is repeated until it prints just that, as a person waits for a server to come up. `...` stands for any text.

use crate::containers::engine::{Engine, LIMIT, ROOT};
use std::time::{Duration, Instant};

fn matches(expected: &str, printed: &str) -> bool {
    let Some((head, tail)) = expected.split_once("...") else { return expected == printed };
    let Some(rest) = printed.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches(tail, rest))
}

impl Engine {
    /// Repeats a command until it prints what is expected.
    #[track_caller]
    pub fn expect(&self, command: &str, expected: &str) {
        let deadline = Instant::now() + LIMIT;
        loop {
            let (_, printed) = self.try_run(command);
            if matches(expected, &printed) {
                return;
            }
            assert!(Instant::now() < deadline, "$ {command}\n--- expected\n{expected}\n--- printed\n{printed}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Replays a document, named from the repository's root.
    pub fn replay(&self, document: &str) {
        let text = std::fs::read_to_string(format!("{ROOT}/{document}")).unwrap();
        let blocks = text.split("\n```console").skip(1).map(|rest| rest.split("\n```").next().unwrap());
        let steps: Vec<&str> = blocks.flat_map(|block| block.split("\n$ ").skip(1)).collect();
        assert!(!steps.is_empty(), "no commands in {document}");
        for step in steps {
            let lines: Vec<&str> = step.lines().collect();
            let (command, output) = lines.split_at(1 + lines[1..].iter().take_while(|l| l.starts_with("> ")).count());
            let command = command.join("\n").replace("\n> ", "\n");
            if output.is_empty() {
                self.run(&command);
            } else {
                self.expect(&command, &output.join("\n"));
            }
        }
    }
}

#[test]
fn only_dots_stand_for_other_text() {
    assert!(matches("a...c", "a\nbc") && matches("...b...", "b"));
    assert!(!matches("OK", "NOT OK") && !matches("a...c", "abcd") && !matches("...b...", "ac"));
}
