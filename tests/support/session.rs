//! Replays the `console` blocks of a Markdown file, so that what a reader is told to type is what is tested.
//!
//! A command begins with `$ ` and goes on in lines that begin with `> `. Without output below it, it runs once and must succeed. With
//! output, it is repeated until it prints just that, as a person waits for a server to come up. `...` stands for any text.

use super::{free_node_port, free_port};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Where the commands of a document are typed.
pub trait Terminal {
    /// How long a command is repeated at most.
    const LIMIT: Duration;
    /// The time between two attempts.
    const PAUSE: Duration;

    /// Runs lines of bash: whether they succeeded, and what they printed.
    fn enter_lines(&self, lines: &str) -> (bool, String);
}

/// The text of a document, named from the repository's root.
pub fn document(name: &str) -> String {
    std::fs::read_to_string(format!("{}/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// The ports that pages use, for servers and for sentinels.
const PORTS: [Range<u16>; 2] = [6379..6390, 26379..26390];
/// The ports that pages use for the nodes of a cluster.
const NODE_PORTS: Range<u16> = 7001..7010;

/// The text with a port of this test in place of each port of the page.
pub fn with_own_ports(text: &str) -> String {
    let mut own = BTreeMap::new();
    let runs = text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| str::from_utf8(run).unwrap())
        .map(|run| match run.parse() {
            Ok(port) if PORTS.iter().any(|ports| ports.contains(&port)) => {
                own.entry(port).or_insert_with(free_port).to_string()
            }
            Ok(port) if NODE_PORTS.contains(&port) => own.entry(port).or_insert_with(free_node_port).to_string(),
            Ok(_) | Err(_) => run.to_owned(),
        })
        .collect()
}

fn matches(expected: &str, printed: &str) -> bool {
    let Some((head, tail)) = expected.split_once("...") else { return expected == printed };
    let Some(rest) = printed.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches(tail, rest))
}

/// Repeats a command until it prints what is expected.
#[track_caller]
pub fn expect<T: Terminal>(terminal: &T, command: &str, expected: &str) {
    let deadline = Instant::now() + T::LIMIT;
    loop {
        let (_, printed) = terminal.enter_lines(command);
        if matches(expected, &printed) {
            return;
        }
        assert!(Instant::now() < deadline, "$ {command}\n--- expected\n{expected}\n--- printed\n{printed}");
        std::thread::sleep(T::PAUSE);
    }
}

/// Replays the text of a document.
#[track_caller]
pub fn replay(terminal: &impl Terminal, text: &str) {
    let blocks = text.split("\n```console").skip(1).map(|rest| rest.split("\n```").next().unwrap());
    let steps: Vec<&str> = blocks.flat_map(|block| block.split("\n$ ").skip(1)).collect();
    assert!(!steps.is_empty(), "the document has no commands");
    for step in steps {
        let lines: Vec<&str> = step.lines().collect();
        let (command, output) = lines.split_at(1 + lines[1..].iter().take_while(|l| l.starts_with("> ")).count());
        let command = command.join("\n").replace("\n> ", "\n");
        if output.is_empty() {
            let (succeeded, printed) = terminal.enter_lines(&command);
            assert!(succeeded, "$ {command}\n{printed}");
        } else {
            expect(terminal, &command, &output.join("\n"));
        }
    }
}

#[test]
fn only_dots_stand_for_other_text() {
    assert!(matches("a...c", "a\nbc") && matches("...b...", "b"));
    assert!(!matches("OK", "NOT OK") && !matches("a...c", "abcd") && !matches("...b...", "ac"));
}
