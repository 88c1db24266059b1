//! `rekindle server --help OPTION` and `rekindle sentinel --help OPTION`.

use super::entry::{Entry, Role};
use options::nearest::nearest;
use std::process::ExitCode;

/// The width of a paragraph, so that it fits a standard terminal with its indent.
const COLUMNS: usize = 76;

/// Prints what each of these options does, and fails if one is unknown.
pub fn explain(role: Role, words: &[&str]) -> ExitCode {
    let entries = role.entries();
    let names = words.iter().flat_map(|word| word.split_whitespace());
    let mut names: Vec<&str> = names.map(|name| name.trim_start_matches('-')).collect();
    // A directive may be given as it stands in the file.
    if names.len() > 1 && names[0].eq_ignore_ascii_case("sentinel") {
        names.remove(0);
    }
    let (mut texts, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for name in names {
        match find(&entries, name) {
            Some(entry) => texts.push(described(entry)),
            None => {
                eprintln!("{}", unknown(role, &entries, name));
                code = ExitCode::FAILURE;
            }
        }
    }
    print!("{}", texts.join("\n"));
    code
}

fn find<'a>(entries: &'a [Entry], given: &str) -> Option<&'a Entry> {
    let letters = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let given = letters(given);
    entries.iter().find(|entry| entry.names().any(|name| letters(name) == given))
}

fn unknown(role: Role, entries: &[Entry], name: &str) -> String {
    let other = if role == Role::Server { Role::Sentinel } else { Role::Server };
    let word = name.to_ascii_lowercase();
    let mentions = |entry: &&Entry| !word.is_empty() && entry.usage.to_ascii_lowercase().contains(&word);
    let related: Vec<&str> = entries.iter().filter(mentions).map(|entry| entry.name).collect();
    let advice = if let Some(entry) = find(&other.entries(), name) {
        format!("Try: rekindle {} --help {}", other.command(), entry.name)
    } else if name.eq_ignore_ascii_case("loadmodule") {
        "Rekindle has no modules: take the line out.".to_owned()
    } else if let Some(near) = nearest(name, entries.iter().flat_map(Entry::names)) {
        format!("Did you mean '{near}'?")
    } else if !related.is_empty() {
        format!("These mention it: {}.", related.join(", "))
    } else {
        format!("`man rekindle-{}` and docs/reference/configuration.md list them.", role.command())
    };
    format!("rekindle: '{name}' is not among the {}'s options. {advice}", role.command())
}

fn described(entry: &Entry) -> String {
    let mut text = format!("{}\n", entry.usage);
    for paragraph in std::iter::once(entry.description).chain(entry.notes.iter().map(String::as_str)) {
        text += &format!("  {}\n\n", wrapped(paragraph, COLUMNS).join("\n  "));
    }
    for (label, fact) in entry.facts() {
        let lines = wrapped(&fact.replace('`', ""), COLUMNS - 13);
        text += &format!("  {:13}{}\n", format!("{label}:"), lines.join(&format!("\n  {:13}", "")));
    }
    text
}

fn wrapped(text: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= columns => *line += &format!(" {word}"),
            Some(_) | None => lines.push(word.to_owned()),
        }
    }
    lines
}
