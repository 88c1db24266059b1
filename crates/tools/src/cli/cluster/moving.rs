//! Moving slots while clients use them: atomically where that works, and else one slot after the other, key by key.

use super::atomic::{self, Outcome};
use super::group::Group;
use super::options::Method;
use super::{Failure, Result, migrate_options, progress_bar, show_progress};
use base::slots::{Slot, SlotSet};
use client::listing::Line;

/// What is printed of a slot that moves key by key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// A line with a dot for each key.
    Keys,
    /// One `#`.
    Mark,
    Silent,
}

/// `CLUSTER SETSLOT slot state`, with the id of the node `about`, on the node `at`.
pub fn set_slot(group: &mut Group, at: usize, slot: Slot, state: &str, about: usize) -> Result {
    let request = format!("CLUSTER SETSLOT {slot} {state} {}", group.nodes[about].own.id);
    group.nodes[at].link.run(&request).map(drop)
}

/// Moves slots of one primary to another. On a terminal a bar takes the place of `progress`.
pub fn move_slots(group: &mut Group, slots: &SlotSet, source: usize, target: usize, progress: Progress) -> Result {
    let (method, bar) = (group.options.manager.method, progress_bar(slots.len() as u64, "slots"));
    let route = format!("from {} to {}", group.nodes[source].address(), group.nodes[target].address());
    if method != Method::KeyByKey {
        match atomic::move_slots(group, slots, source, target, |state| bar.set_message(state.to_owned()))? {
            Outcome::Moved => {
                drop(bar);
                println!("Moved {} slots {route} atomically", slots.len());
                return Ok(());
            }
            // Key by key, a cache would evict its keys after all, and another target would fail with a slot open.
            Outcome::NoRoom(why) => {
                return Err(Failure::Finding(format!(
                    "[ERR] Atomic slot migration failed: {why}\nThese slots have not moved. If the target may evict any number of its keys for them, use --cluster-use-classic-slot-migration."
                )));
            }
            Outcome::NotOffered(why) | Outcome::Failed(why) if method == Method::Atomic => {
                return Err(Failure::Finding(format!(
                    "[ERR] Atomic slot migration failed: {why}\nWithout --cluster-use-atomic-slot-migration the slots move key by key."
                )));
            }
            Outcome::NotOffered(_) => {}
            // For example, the nodes may lack `masterauth`, while MIGRATE gets the password from this program.
            Outcome::Failed(why) if !are_primaries(group, [source, target])? => {
                return Err(Failure::Finding(format!(
                    "[ERR] Atomic slot migration failed: {why}\nOne of the two primaries has failed or was replaced. Run the command again."
                )));
            }
            Outcome::Failed(why) => {
                bar.suspend(|| {
                    println!("[WARNING] The slots move key by key, because their atomic migration failed: {why}")
                });
            }
        }
    }
    bar.set_message(route);
    let progress = if bar.is_hidden() { progress } else { Progress::Silent };
    for slot in slots.iter() {
        move_slot(group, slot, source, target, progress).inspect_err(|_| {
            bar.suspend(|| println!("[WARNING] Slot {slot} may be left open. Finish its move with --cluster fix."));
        })?;
        bar.inc(1);
        if progress == Progress::Mark {
            show_progress("#");
        }
    }
    if progress == Progress::Mark {
        println!();
    }
    Ok(())
}

/// Whether each of two nodes takes both for working primaries. One that has stalled may not know yet that it was replaced.
fn are_primaries(group: &mut Group, ends: [usize; 2]) -> Result<bool> {
    let ids = ends.map(|at| group.nodes[at].own.id.clone());
    for at in ends {
        let node = &mut group.nodes[at];
        node.refresh()?;
        // A successor's claim comes before the old primary says that it is a replica.
        let has_lost_slots = |line: &Line| line.id == ids[0] && line.slots.is_empty();
        let is_out = |line: &Line| !line.is_primary() || line.has_flag("fail") || has_lost_slots(line);
        if node.others.iter().chain([&node.own]).any(|line| ids.contains(&line.id) && is_out(line)) {
            return Ok(false);
        }
    }
    Ok(true)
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
    let (to, options) = (group.nodes[target].address().clone(), group.options);
    let shows = progress == Progress::Keys;
    if shows {
        show_progress(&format!("Moving slot {slot} from {} to {to}: ", group.nodes[source].address()));
    }
    let (port, timeout) = (to.port.to_string(), options.manager.timeout_ms.to_string());
    let moved = group.nodes[source].in_each_database(|link, db| {
        let db = db.to_string();
        let mut head = vec!["MIGRATE", &to.host, &port, "", &db, &timeout];
        head.extend(migrate_options(options));
        head.push("KEYS");
        loop {
            let keys = link.list(&format!("CLUSTER GETKEYSINSLOT {slot} {}", options.manager.pipeline))?;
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
