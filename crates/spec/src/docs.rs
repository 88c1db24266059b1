//! What `COMMAND DOCS` and `cli` say about each command: its summary, its complexity and its history.

use std::collections::HashMap;
use std::sync::OnceLock;

/// The summary and complexity of each command: lines of `name<TAB>sentence<TAB>complexity`.
static SUMMARIES: &str = include_str!("../summaries.txt");

/// What later versions of Redis changed: lines of `name<TAB>version<TAB>sentence`.
static HISTORY: &str = include_str!("../history.txt");

/// The line of a command in `SUMMARIES`, after its name.
fn said_of(name: &str) -> &'static str {
    static BY_NAME: OnceLock<HashMap<&'static str, &'static str>> = OnceLock::new();
    BY_NAME
        .get_or_init(|| SUMMARIES.lines().filter_map(|line| line.split_once('\t')).collect())
        .get(name)
        .copied()
        .unwrap_or("")
}

/// A command's one-sentence summary, or an empty string.
pub fn summary(name: &str) -> &'static str {
    if name.ends_with("|help") {
        return "Lists the subcommands and what they do.";
    }
    said_of(name).split('\t').next().unwrap_or("")
}

/// A command's time complexity, or an empty string.
pub fn complexity(name: &str) -> &'static str {
    if name.ends_with("|help") {
        return "O(1)";
    }
    said_of(name).split_once('\t').map_or("", |(_, complexity)| complexity)
}

/// Versions that changed a command, and what they changed.
pub fn history(name: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let changes = HISTORY.lines().filter_map(|line| line.split_once('\t'));
    changes.filter(move |(of, _)| *of == name).filter_map(|(_, change)| change.split_once('\t'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SPECS;

    #[test]
    fn the_history_names_versions_that_changed_the_command() {
        for line in HISTORY.lines() {
            let Some((name, (version, change))) =
                line.split_once('\t').and_then(|(n, c)| Some((n, c.split_once('\t')?)))
            else {
                panic!("{line:?} has no three parts")
            };
            let spec = SPECS.iter().find(|spec| spec.name == name).unwrap_or_else(|| panic!("there is no {name}"));
            assert!(spec.changed_in.contains(&version) && change.ends_with('.'), "{line}");
        }
    }
}
