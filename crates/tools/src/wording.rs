//! The sentences of `init` and `group`. Results go to the standard output; progress and warnings go to the standard error.

use std::fmt::Display;
use std::io::{self, BufRead, Read, Write};

/// Prints a result. A closed output must not stop a command halfway, so a failure to print is ignored.
pub fn say(text: impl Display) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Prints what a command is doing or waiting for.
pub fn progress(text: impl Display) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints a warning, which is given without a full stop.
pub fn warn(text: impl Display) {
    progress(format_args!("Warning: {text}."));
}

/// Has the operator type yes in order to do something, and returns whether that was the answer.
pub fn confirm(deed: impl Display) -> bool {
    let _ = write!(io::stderr(), "Type yes to {deed}: ");
    let mut answer = String::new();
    if io::stdin().lock().take(100).read_line(&mut answer).unwrap_or(0) == 0 {
        progress("");
    }
    answer.trim().eq_ignore_ascii_case("yes")
}

/// `a`, `a and b`, or `a, b and c`.
pub fn list(items: impl IntoIterator<Item: Display>) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.pop() {
        Some(last) if !items.is_empty() => format!("{} and {last}", items.join(", ")),
        last => last.unwrap_or_default(),
    }
}

/// `1 day`, or `2 days`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Rows of equal length as lines of aligned columns. A column that is empty throughout takes no room.
pub fn columns(rows: &[Vec<String>]) -> String {
    let width = |column: usize| match rows.iter().map(|row| row[column].chars().count()).max() {
        Some(chars @ 1..) => chars + 2,
        Some(_) | None => 0,
    };
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();

    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text += cells.concat().trim_end();
        text.push('\n');
    }
    text
}

/// What the operator has to do after a command. Several shards may give the same note, which is printed once.
#[derive(Default)]
pub struct Notes(Vec<String>);

impl Notes {
    pub fn add(&mut self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            if !self.0.contains(&note) {
                self.0.push(note);
            }
        }
    }

    pub fn print(self) {
        for note in self.0 {
            say(note);
        }
    }
}
