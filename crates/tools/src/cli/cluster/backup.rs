//! `backup`: an RDB file of each primary, and `nodes.json` with the slots of each. Every file has its own moment.

use super::group::Group;
use super::node::{Link, Node};
use super::{Failure, Result, check, joined};
use crate::cli::SaveData;
use base::slots::SlotSet;
use serde_json::{Value, json};
use std::path::Path;

const LIST: &str = "nodes.json";
/// The subfolder in which a backup is made if its folder holds an earlier one.
const UNFINISHED: &str = "unfinished";

fn failed(why: String) -> Failure {
    Failure::Finding(format!("{why}\n[ERR] Failed to back cluster!"))
}

pub fn backup(group: &mut Group, folder: &Path, save: SaveData) -> Result {
    if folder.join(LIST).is_file() {
        // The earlier backup stays whole until the new one is.
        let unfinished = folder.join(UNFINISHED);
        // The list of a failed attempt must not describe this one's files.
        let _ = std::fs::remove_file(unfinished.join(LIST));
        let names = write(group, &unfinished, save)?;
        replace(folder, &unfinished, &names).map_err(|error| failed(format!("{}: {error}", folder.display())))?;
    } else {
        write(group, folder, save)?;
    }

    println!("[OK] Backup created into: {}", folder.display());
    Ok(())
}

/// The list goes first and comes last, so that it never describes a mix of two backups.
fn replace(folder: &Path, unfinished: &Path, names: &[String]) -> std::io::Result<()> {
    std::fs::remove_file(folder.join(LIST))?;
    for name in names.iter().map(String::as_str).chain([LIST]) {
        std::fs::rename(unfinished.join(name), folder.join(name))?;
    }

    // An interrupted run may have left the file of a node that is no primary now.
    let _ = std::fs::remove_dir(unfinished);
    Ok(())
}

/// Makes the backup. Returns the names of its RDB files.
fn write(group: &mut Group, folder: &Path, save: SaveData) -> Result<Vec<String>> {
    let found = check::examine(group, true)?;
    let problems = found.count() + group.unreachable_primaries;
    std::fs::create_dir_all(folder).map_err(|error| failed(format!("{}: {error}", folder.display())))?;

    let mut names = Vec::new();
    for node in group.nodes.iter().filter(|node| node.own.is_primary()) {
        let address = node.address();
        println!(">>> Node {address} -> Saving RDB...");
        // A node's reply must not lead out of the folder.
        let name = format!("redis-node-{}-{}-{}.rdb", address.host, address.port, node.own.id).replace('/', "_");
        let link = Link::open(group.options, &group.options.target, address)?;
        link.wait_without_limit()?;
        save(link.into_connection(), &folder.join(&name)).map_err(failed)?;
        names.push(name);
    }
    let path = folder.join(LIST);
    println!("Saving cluster configuration to: {}", path.display());
    let nodes: Value = group.nodes.iter().map(|node| entry(node, problems)).collect();
    std::fs::write(&path, format!("{nodes:#}\n"))
        .map_err(|error| failed(format!("Could not save nodes to: {}: {error}", path.display())))?;
    if problems > 0 {
        println!(
            "*** Cluster seems to have some problems, please be aware of it if you're going to restore this backup."
        );
    }
    if !found.uncovered.is_empty() {
        let outcome =
            format!("The backup in {} is incomplete: it lacks {} slots.", folder.display(), found.uncovered.len());
        group.require_answers(|line| !line.slots.is_empty(), &outcome)?;
    }
    require_same_owners(group, &found.uncovered, folder)?;
    Ok(names)
}

/// Keys that have moved from a shard that was saved later to one that was saved earlier are in no file. Nor are those of a slot that no
/// saved primary has claimed, as in the middle of a failover.
fn require_same_owners(group: &Group, uncovered: &SlotSet, folder: &Path) -> Result {
    for before in group.nodes.iter().filter(|node| node.own.is_primary()) {
        // The first connection may have been closed as idle.
        let after = Node::open(group.options, before.address())?;
        let (old, new) = (&before.own, &after.own);
        if (&old.slots, &old.migrating, &old.importing) != (&new.slots, &new.migrating, &new.importing)
            || after.owners().values().any(|slots| uncovered.iter().any(|slot| slots.contains(slot)))
        {
            return Err(Failure::Finding(format!(
                "[ERR] Slots have changed their owner during the backup, as node {} tells. The backup in {} may lack their keys: run the command again.",
                before.address(),
                folder.display()
            )));
        }
    }
    Ok(())
}

/// A node's entry, with the fields that `redis-cli` writes.
fn entry(node: &Node, problems: usize) -> Value {
    let own = &node.own;
    let address = node.address();
    let slots = own.slots.ranges().map(|range| match range.into_inner() {
        (first, last) if first == last => json!([first]),
        (first, last) => json!([first, last]),
    });

    let mut entry = json!({
        "name": own.id,
        "host": address.host,
        "port": address.port,
        "replicate": own.primary,
        "slots": Value::from_iter(slots),
        "slots_count": own.slots.len(),
        "flags": joined(own.flags().filter(|flag| *flag != "myself")),
        "current_epoch": own.epoch,
    });
    if problems > 0 {
        entry["cluster_errors"] = json!(problems);
    }
    for (name, open_slots) in [("migrating", &own.migrating), ("importing", &own.importing)] {
        if !open_slots.is_empty() {
            entry[name] = json!(open_slots);
        }
    }
    entry
}
