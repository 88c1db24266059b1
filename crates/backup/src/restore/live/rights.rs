//! Whether the target lets the restore run each of its commands on each of its keys. The probes leave the data as it
//! was.

use super::batch::Write;
use super::contents::{self, Deletion};
use super::target::Target;
use crate::restore::error::live::LiveError;
use crate::restore::part::{LoadedPart, MARKER_PREFIX};
use crate::restore::slots::Slots;
use client::Refusal;
use client::listing::Address;
use std::collections::BTreeMap;

/// How many keys one pipeline probes.
const PAGE_KEYS: usize = 4096;
/// The placeholder for each argument of a probe. Where an option or a number belongs, it makes the command fail after
/// the check of the rights.
const FILLER: &[u8] = b"x";

/// Commands that write keys, by their names in ACL rules, each with a number of arguments after the key that it takes.
#[derive(Debug, Default)]
pub struct Commands(BTreeMap<&'static str, usize>);

impl Commands {
    /// Adds the command of a request.
    pub fn add(&mut self, words: &[&[u8]]) {
        let name_words = if words[0] == b"XGROUP" { 2 } else { 1 };
        let name = String::from_utf8_lossy(&words[..name_words].join(&b'|')).to_lowercase();
        if !self.0.contains_key(&*name) {
            // A refusal names its command for the life of the process, and there are about twenty.
            self.0.insert(name.leak(), words.len() - name_words - 1);
        }
    }
}

/// Sends a probe to all primaries. Returns the first refusal that `is_denial` holds for.
fn probe(
    target: &mut Target,
    command: &'static str,
    args: &[&[u8]],
    is_denial: fn(&Refusal) -> bool,
) -> Result<Option<LiveError>, LiveError> {
    for primary in target.primaries() {
        let denial = target.ask(&primary.address, |link| {
            link.session.select(0)?;
            Ok(link.session.try_run(command, args)?.err().filter(is_denial))
        })?;
        if let Some(refusal) = denial {
            return Ok(Some(LiveError::Refused(primary.address, refusal.into())));
        }
    }
    Ok(None)
}

/// Fails unless all primaries let the user run a command. With these arguments it must change nothing.
pub fn require(target: &mut Target, command: &'static str, args: &[&[u8]]) -> Result<(), LiveError> {
    probe(target, command, args, Refusal::denies_command)?.map_or(Ok(()), Err)
}

fn allows(target: &mut Target, command: &'static str, args: &[&[u8]]) -> Result<bool, LiveError> {
    Ok(probe(target, command, args, Refusal::denies_command)?.is_none())
}

/// How `--replace` deletes. Where `FLUSHALL` is disabled or forbidden, it deletes all keys one by one.
pub fn choose_deletion<'a>(target: &mut Target, pattern: Option<&'a str>) -> Result<Deletion<'a>, LiveError> {
    Ok(match pattern {
        Some(pattern) => Deletion::Matching(pattern),
        None if allows(target, "flushall", &[FILLER])? => Deletion::Flush,
        None => Deletion::Matching("*"),
    })
}

/// Checks the rights to the commands that write keys and the marker, and to those of a deletion.
pub fn check_commands(target: &mut Target, commands: &Commands, deletion: Option<Deletion>) -> Result<(), LiveError> {
    // A probe may create this key, so a later restore must recognize it as no data.
    let tag = target.slots().map(Slots::tag).unwrap_or_default();
    let scratch = format!("{MARKER_PREFIX}probe{tag}").into_bytes();
    // No server takes an empty payload.
    require(target, "restore", &[&scratch, b"0", b""])?;
    let scans = matches!(deletion, Some(Deletion::Matching(_)));
    if scans || !commands.0.is_empty() || allows(target, "set", &[&scratch, FILLER, FILLER])? {
        require(target, "unlink", &[&scratch])?;
    }
    if scans {
        require(target, "scan", &[FILLER])?;
        for primary in target.primaries() {
            for db in target.databases(&primary) {
                target.ask(&primary.address, |link| link.session.select(db))?;
            }
        }
    }
    for (command, count) in &commands.0 {
        let args = [&[&scratch[..]][..], &vec![FILLER; *count]].concat();
        let outcome = require(target, command, &args);
        require(target, "unlink", &[&scratch])?;
        outcome?;
    }
    Ok(())
}

/// Returns the refusal if the user's rights end at some keys. No pattern but `*` matches a key that nobody has thought
/// of.
pub fn limit_on_keys(target: &mut Target) -> Result<Option<LiveError>, LiveError> {
    let key = format!("\x01{:x}\x01", crate::tool::now_ms());
    probe(target, "restore", &[key.as_bytes(), b"0", b""], |refusal| refusal.missing_rule().is_some())
}

/// Checks that a user with such a limit may write each key of a part.
pub fn check_source_keys(target: &mut Target, part: &LoadedPart) -> Result<(), LiveError> {
    for (number, db) in part.keyspace.iter().enumerate().filter(|(_, db)| !db.is_empty()) {
        let mut cursor = 0;
        loop {
            let mut by_owner: BTreeMap<Address, Vec<Write>> = BTreeMap::new();
            cursor = db.scan(cursor, PAGE_KEYS, |entry| {
                let (write, layout) = (probe_of(entry.key()), target.layout());
                let owner = &layout.primaries()[layout.owner(write.slot())].address;
                by_owner.entry(owner.clone()).or_default().push(write);
            });
            for (owner, probes) in by_owner {
                check_keys(target, &owner, number, &probes)?;
            }
            if cursor == 0 {
                break;
            }
        }
    }
    Ok(())
}

/// Checks that a user with such a limit may delete each key of the target that matches.
pub fn check_doomed_keys(target: &mut Target, pattern: &str) -> Result<(), LiveError> {
    contents::scan(target, pattern, &mut |target, address, db, keys| {
        check_keys(target, address, db, &keys.iter().map(|key| probe_of(key)).collect::<Vec<_>>())
    })
}

fn probe_of(key: &[u8]) -> Write {
    Write::command("RESTORE", key, &[b"0", b""])
}

fn check_keys(target: &mut Target, primary: &Address, db: usize, probes: &[Write]) -> Result<(), LiveError> {
    let errors = target.ask(primary, |link| {
        link.session.select(db)?;
        link.write(probes)
    })?;
    for (probe, error) in probes.iter().zip(errors) {
        if let Some(refusal) = error.filter(|refusal| refusal.missing_rule().is_some()) {
            return Err(LiveError::KeyRefused(primary.clone(), db, probe.key().into(), refusal));
        }
    }
    Ok(())
}
