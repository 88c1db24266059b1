//! Moving slots while clients use them: atomically where that works, and else one slot after the other, key by key.

use super::atomic::{self, Outcome};
use super::group::Group;
use super::node::Link;
use super::options::Method;
use super::{Failure, Result, joined, migrate_options, progress_bar, show_progress};
use base::slots::{Slot, SlotSet};
use client::listing::Line;
use resp::Value;
use std::collections::BTreeSet;

/// How many of the keys that both ends have are named.
const CONFLICTS_SHOWN: usize = 20;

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

/// Moves the keys of a slot that is open on the source. It fails at the end if some stay, since the target has them too.
pub fn move_keys(group: &mut Group, slot: Slot, source: usize, target: usize, progress: Progress) -> Result {
    let (to, options) = (group.nodes[target].address().clone(), group.options);
    let shows = progress == Progress::Keys;
    if shows {
        show_progress(&format!("Moving slot {slot} from {} to {to}: ", group.nodes[source].address()));
    }

    let (port, timeout) = (to.port.to_string(), options.manager.timeout_ms.to_string());
    let mut conflicts = Vec::new();
    let moved = group.nodes[source].in_each_database(|link, db| {
        let db = db.to_string();
        let mut head = vec!["MIGRATE", &to.host, &port, "", &db, &timeout];
        head.extend(migrate_options(options));
        head.push("KEYS");

        let sender = Sender { head, pipeline: options.manager.pipeline, shows };
        conflicts.extend(sender.send_slot(link, slot)?);
        Ok(())
    });
    if shows {
        println!();
    }

    moved?;
    if conflicts.is_empty() { Ok(()) } else { Err(describe_conflicts(group, slot, source, target, &conflicts)) }
}

/// Sends the keys of one database with `MIGRATE`.
struct Sender<'a> {
    /// The command's words before the keys.
    head: Vec<&'a str>,
    pipeline: usize,
    shows: bool,
}

impl Sender<'_> {
    /// Returns the keys that stay because the target has them.
    fn send_slot(&self, link: &mut Link, slot: Slot) -> Result<BTreeSet<Vec<u8>>> {
        let mut conflicts = BTreeSet::new();
        loop {
            // The list repeats the keys that stay. Twice their number keeps that from taking quadratic time.
            let count = 2 * conflicts.len() + self.pipeline;
            let listed = link.list(&format!("CLUSTER GETKEYSINSLOT {slot} {count}"))?;
            let keys: Vec<&[u8]> =
                listed.iter().filter_map(Value::as_bytes).filter(|key| !conflicts.contains(*key)).collect();
            if keys.is_empty() {
                return Ok(conflicts);
            }

            for batch in keys.chunks(self.pipeline) {
                // The reply names only a batch's first error, and not its key.
                if !self.send(link, batch)? {
                    for key in batch {
                        if !self.send(link, &[key])? {
                            conflicts.insert(key.to_vec());
                        }
                    }
                }
                if self.shows {
                    show_progress(&".".repeat(batch.len()));
                }
            }
        }
    }

    /// Returns false if the target has one of the keys already.
    fn send(&self, link: &mut Link, keys: &[&[u8]]) -> Result<bool> {
        let words: Vec<&[u8]> = self.head.iter().map(|word| word.as_bytes()).chain(keys.iter().copied()).collect();
        match link.call(&words) {
            Err(Failure::Refused { error, .. }) if error.contains("BUSYKEY") => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }
}

fn describe_conflicts(group: &Group, slot: Slot, source: usize, target: usize, keys: &[Vec<u8>]) -> Failure {
    let from = group.nodes[source].address();
    let to = group.nodes[target].address();
    let names = joined(keys.iter().take(CONFLICTS_SHOWN).map(|key| format!("\"{}\"", key.escape_ascii())));
    let more = if keys.len() > CONFLICTS_SHOWN { ",..." } else { "" };

    let own = &group.nodes[source].own;
    let advice = if own.slots.contains(slot) {
        format!("Clients use the values of {from}. To keep those, run --cluster fix --cluster-replace.")
    } else {
        let cure = if own.migrating.contains_key(&slot) {
            format!("CLUSTER SETSLOT {slot} STABLE")
        } else {
            "ASKING and DEL for each key, and run --cluster fix again".to_owned()
        };
        format!(
            "Clients use the values of {to}. To keep those, send {from} {cure}.\n\
             To overwrite them, run --cluster fix --cluster-replace."
        )
    };

    let count = keys.len();
    Failure::Finding(format!(
        "*** Target key exists: {from} and {to} both have {count} keys of slot {slot}: {names}{more}\n\
         The slot's other keys have moved. {advice}"
    ))
}
