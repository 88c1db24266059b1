//! `COMPAT.md` tells the truth about which commands there are.

use spec::SPECS;
use std::collections::BTreeSet;
use std::path::Path;

#[test]
fn the_table_of_commands_is_as_the_program_has_it() {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/COMPAT.md")).unwrap();
    assert!(
        text.contains(&engine::compat::command_table()),
        "COMPAT.md's table is out of date: put what `cargo run -p engine --example compat` prints in its place"
    );
}

/// Adds the text of all Rust files and recorded requests under a folder.
fn read_sources(folder: &Path, text: &mut String) {
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            read_sources(&path, text);
        } else if path.extension().is_some_and(|extension| extension == "rs" || extension == "txt") {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

/// The first word of each piece of text, and its first two, written as names of commands: `CONFIG` and `CONFIG|GET`.
fn names<'a>(pieces: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let start = |piece: &str, words| piece.split_whitespace().take(words).collect::<Vec<_>>().join("|");
    pieces.flat_map(|piece| [start(piece, 1), start(piece, 2)]).collect()
}

#[test]
fn every_command_is_sent_by_a_test_or_has_a_reason_to_be_missing() {
    let (root, mut sources) = (Path::new(env!("CARGO_MANIFEST_DIR")), String::new());
    for folder in
        ["tests/config", "tests/it", "tests/server", "tests/support", "crates/engine/tests", "crates/sentinel/tests"]
    {
        read_sources(&root.join(folder), &mut sources);
    }
    // A request begins a string, or a line of one. Its words may be strings of their own.
    let sent = names(sources.split(['"', '\n']).chain(sources.replace("\", \"", " ").split('"')));
    // The generated table has no backquotes, so it is not taken for a reason.
    let compat = std::fs::read_to_string(root.join("COMPAT.md")).unwrap();
    let first_cells = compat.lines().filter_map(|row| row.strip_prefix("| ")?.split(" | ").next());
    let explained: BTreeSet<_> = first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();

    let tables = [engine::engine::server_commands(), engine::engine::sentinel_commands()];
    let implemented: BTreeSet<_> =
        tables.iter().flat_map(|table| table.iter_all()).map(|command| command.spec.name).collect();
    let is_explained =
        |name: &str| !implemented.contains(name) && explained.contains(&*name.to_uppercase().replace('|', " "));
    let (mut untested, mut unexplained) = (Vec::new(), Vec::new());
    for spec in SPECS {
        if !implemented.contains(spec.name) {
            if !is_explained(spec.name) && !spec.container.is_some_and(|at| is_explained(SPECS[usize::from(at)].name)) {
                unexplained.push(spec.name);
            }
        } else if !sent.contains(&spec.name.to_uppercase()) {
            untested.push(spec.name);
        }
    }
    assert!(
        untested.is_empty() && unexplained.is_empty(),
        "no test sends {untested:?}; COMPAT.md has no row for the missing {unexplained:?}"
    );
}
