//! The sentinel lines of included files, which are obeyed and never written.
//!
//! Of two lines for one option the later one counts, wherever it stands. The exception is state: the sentinel's ID, its
//! epochs and the address of a primary. The main file gets the newest state, so its line always counts.
//!
//! An included value is not copied into the main file, so a password stays in its secrets file and can be rotated
//! there. A value that has changed at run time is written below the `include`.

use super::rewrite::SIGNATURE;
use super::{ConfigError, Statement, line};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::config_file::{Line, Text};

/// A sentinel line of an included file.
#[derive(Clone, Debug)]
pub struct IncludedLine {
    /// The name of that file.
    pub file: String,
    /// Its number there, from 1.
    pub line: usize,
    /// The line.
    pub bytes: Vec<u8>,
    /// The number of the `include` line in the main file. An `include` on the command line has none, and counts as
    /// standing between the operator's lines and those that the sentinel has added.
    pub included_at: Option<usize>,
}

/// What a rewrite has to know of the included files.
#[derive(Debug, Default)]
pub(super) struct Includes {
    /// By key, the last included line of each option.
    pub options: BTreeMap<String, Statement>,
    /// The numbers of the main file's lines that an included line overrides.
    pub overridden: BTreeSet<usize>,
    /// The primaries that included lines name, each with one such file.
    pub primaries: BTreeMap<String, String>,
}

impl Statement {
    /// The line that turns this line's option off.
    pub(super) fn undoing(&self) -> String {
        let option = self.option();
        match (option.as_str(), self.primary(), self.words.get(2)) {
            ("rename-command", Some(name), Some(command)) => line(&[&option, name, command, command]),
            ("announce-port", ..) => line(&[&option, "0"]),
            (_, Some(name), _) => line(&[&option, name, ""]),
            (_, None, _) => line(&[&option, ""]),
        }
    }
}

/// The statements that count, of the main file and the included ones.
pub(super) fn merge(
    text: &Text,
    mut statements: Vec<Statement>,
    included: &[IncludedLine],
) -> Result<(Vec<Statement>, Includes), ConfigError> {
    let signature = text.lines().find(|line| line.bytes == SIGNATURE.as_bytes()).map_or(usize::MAX, |line| line.number);
    let last_in_main: BTreeMap<String, usize> = statements.iter().map(|s| (s.key(), s.line)).collect();
    let mut includes = Includes::default();
    // By key: the `include` line of its last included line.
    let mut positions = BTreeMap::new();
    for IncludedLine { file, line, bytes, included_at } in included {
        let Some(statement) = Statement::read(Line { number: *line, bytes }, Some(file))? else { continue };
        let key = statement.key();
        includes.primaries.extend(statement.primary().map(|name| (name.into(), file.clone())));
        match statement.option().as_str() {
            "known-replica" | "known-sentinel" | "current-epoch" => statements.push(statement),
            "monitor" | "myid" | "config-epoch" | "leader-epoch" if last_in_main.contains_key(&key) => {}
            "myid" | "config-epoch" | "leader-epoch" => statements.push(statement),
            "monitor" => {
                statements.push(statement.clone());
                includes.options.insert(key, statement);
            }
            _ => {
                positions.insert(key.clone(), included_at.unwrap_or(signature));
                includes.options.insert(key, statement);
            }
        }
    }
    let is_overridden = |s: &mut Statement| s.file.is_none() && positions.get(&s.key()).is_some_and(|at| s.line < *at);
    includes.overridden = statements.extract_if(.., is_overridden).map(|s| s.line).collect();
    let counting = positions.iter().filter(|(key, at)| last_in_main.get(*key).is_none_or(|line| line < at));
    statements.extend(counting.map(|(key, _)| includes.options[key].clone()));
    Ok((statements, includes))
}
