//! Moving one slot, key by key, while clients use it.

use super::group::Group;
use super::{Failure, Result, show_progress};
use base::slots::Slot;

/// Whether the slot and a dot for each key are printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    Keys,
    Silent,
}

/// `CLUSTER SETSLOT slot state`, with the id of the node `about`, on the node `at`.
pub fn set_slot(group: &mut Group, at: usize, slot: Slot, state: &str, about: usize) -> Result {
    let request = format!("CLUSTER SETSLOT {slot} {state} {}", group.nodes[about].own.id);
    group.nodes[at].link.run(&request).map(drop)
}

pub fn move_slot(group: &mut Group, slot: Slot, source: usize, target: usize, progress: Progress) -> Result {
    // In this order the target is ready for the first client that the source sends to it.
    set_slot(group, target, slot, "IMPORTING", source)?;
    set_slot(group, source, slot, "MIGRATING", target)?;
    move_keys(group, slot, source, target, progress)?;
    // The target comes first again, so that the slot never lacks an owner.
    set_slot(group, target, slot, "NODE", target)?;
    let others = group.primaries().into_iter().filter(|at| ![source, target].contains(at));
    for at in [source].into_iter().chain(others) {
        // A primary that has lost its last slot becomes a replica. These nodes also learn of the new owner by gossip.
        let is_harmless = |error: &str| {
            ["ERR Please use SETSLOT only with", "UNBLOCKED", "NOREPLICAS"].iter().any(|text| error.starts_with(text))
        };
        match set_slot(group, at, slot, "NODE", target) {
            Err(Failure::Refused { error, .. }) if is_harmless(&error) => {}
            outcome => outcome?,
        }
    }
    group.nodes[source].own.slots.remove(slot);
    group.nodes[target].own.slots.insert(slot);
    Ok(())
}

/// Moves the keys of a slot that is open on the source.
pub fn move_keys(group: &mut Group, slot: Slot, source: usize, target: usize, progress: Progress) -> Result {
    let (to, options, login) = (group.nodes[target].address().clone(), &group.options.manager, &group.options.target);
    let shows = progress == Progress::Keys;
    if shows {
        show_progress(&format!("Moving slot {slot} from {} to {to}: ", group.nodes[source].address()));
    }
    let (port, timeout) = (to.port.to_string(), options.timeout_ms.to_string());
    let moved = group.nodes[source].in_each_database(|link, db| {
        let db = db.to_string();
        let mut head = vec!["MIGRATE", &to.host, &port, "", &db, &timeout];
        head.extend(options.replaces.then_some("REPLACE"));
        match (&login.user, &login.password) {
            (Some(user), Some(password)) => head.extend(["AUTH2", user, password]),
            (None, Some(password)) => head.extend(["AUTH", password]),
            (_, None) => {}
        }
        head.push("KEYS");
        loop {
            let keys = link.list(&format!("CLUSTER GETKEYSINSLOT {slot} {}", options.pipeline))?;
            if keys.is_empty() {
                return Ok(());
            }
            let names = keys.iter().filter_map(resp::Value::as_bytes);
            link.call(&head.iter().map(|word| word.as_bytes()).chain(names).collect::<Vec<_>>())?;
            if shows {
                show_progress(&".".repeat(keys.len()));
            }
        }
    });
    if shows {
        println!();
    }
    match moved {
        Err(Failure::Refused { by, error }) if error.contains("BUSYKEY") => Err(Failure::Finding(format!(
            "*** Target key exists: {by} and {to} have a key of slot {slot} with the same name.\n\
             Delete one of the two, or overwrite the target's with --cluster fix --cluster-replace."
        ))),
        outcome => outcome,
    }
}
