//! `SHARED` does the work of `ACL`, `CONFIG` and `FUNCTION`, so it needs the rights to those commands, and obeys `rename-command` for them.

use crate::engine::core::Core;
use crate::error::{Error, Result};
use shared::{Entry, Key, Kind, Record};

/// What a subcommand does with entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Use {
    List,
    Reset,
    Merge,
}

type Words = &'static [&'static str];

/// The commands that do this with users, options and libraries.
fn commands_for(purpose: Use) -> [Words; 3] {
    match purpose {
        Use::List => [&["ACL", "USERS"], &["CONFIG", "GET", "name"], &["FUNCTION", "LIST"]],
        Use::Reset | Use::Merge => {
            [&["ACL", "SETUSER", "name"], &["CONFIG", "SET", "name", "value"], &["FUNCTION", "LOAD", "code"]]
        }
    }
}

/// The entry by which a primary shows another that it knows the new name of a command. No release merges the kind `sharing`.
fn proof(command: &str, name: &[u8]) -> Entry {
    Entry { key: Key::new(Kind::Sharing, command.as_bytes()), version: 0, value: Some(name.into()) }
}

/// The name by which clients call a command. `None` if `rename-command` has disabled it.
fn name_of_command(core: &Core, command: &str) -> Option<Vec<u8>> {
    let original = command.to_ascii_lowercase().into_bytes();
    if !core.renamed.contains_key(&original[..]) {
        return Some(original);
    }
    core.renamed.iter().find(|(_, old)| old.as_deref() == Some(&original)).map(|(new, _)| new.to_vec())
}

/// The same, only if that is not the command's usual name.
fn secret_name_of(core: &Core, command: &str) -> Option<Vec<u8>> {
    name_of_command(core, command).filter(|name| !name.eq_ignore_ascii_case(command.as_bytes()))
}

/// The entries that show another primary which renamed commands this one knows.
pub(super) fn proofs_of_names(core: &Core) -> Vec<Entry> {
    let commands = commands_for(Use::Merge).map(|words| words[0]);
    commands.into_iter().filter_map(|command| Some(proof(command, &secret_name_of(core, command)?))).collect()
}

/// Fails unless the running client could do the same with entries of this kind by the usual command. `record` is what it has sent.
pub(in crate::engine) fn check_use(core: &Core, purpose: Use, kind: &Kind, record: &Record) -> Result {
    let all = commands_for(purpose);
    let needed = match kind {
        Kind::User => &all[..1],
        Kind::Option => &all[1..2],
        Kind::Library => &all[2..],
        Kind::Sharing | Kind::Unknown(_) => &all[..],
    };
    let verb = match purpose {
        Use::List => "list",
        Use::Reset => "reset",
        Use::Merge => "merge",
    };
    for words in needed {
        let command = words[0];
        let kind = kind.word();
        if !core.may_run(words) {
            let text = format!("NOPERM Only a user who may run {command} {} can {verb} a shared {kind}", words[1]);
            return Err(Error::new(text));
        }
        // A new name works like a password. A client that has called `SHARED` by a new name knows such a password too.
        let has_used_secret = secret_name_of(core, "SHARED").is_some();
        let is_known = |name: Vec<u8>| has_used_secret || record.entries.contains(&proof(command, &name));
        if name_of_command(core, command).is_none() || !secret_name_of(core, command).is_none_or(is_known) {
            return Err(Error::new(format!(
                "NOPERM {command} is renamed or disabled (rename-command), so SHARED does not {verb} a shared {kind}"
            )));
        }
    }
    Ok(())
}
