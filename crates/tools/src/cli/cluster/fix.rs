//! `fix`: gives every slot one owner, which has all its keys, and closes open slots.
//!
//! Owners come first, because `MIGRATE` is refused while the cluster is down. Then interrupted migrations are finished, and keys on other
//! nodes go to the owner. No step deletes a key, and an interrupted run can be repeated.

use super::group::Group;
use super::moving::{Progress, move_keys, move_slot, set_slot};
use super::{Failure, Result, check, confirm, joined};
use base::slots::{Slot, SlotSet};
use client::listing::Line;
use resp::Value;
use std::collections::BTreeMap;

/// How many keys the primaries have in the slots that need repair.
struct Keys(BTreeMap<usize, Vec<u64>>);

impl Keys {
    fn of(&self, node: usize, slot: Slot) -> u64 {
        self.0[&node][usize::from(slot)]
    }

    fn holders(&self, slot: Slot) -> Vec<usize> {
        self.0.keys().copied().filter(|at| self.of(*at, slot) > 0).collect()
    }
}

fn claimants(group: &Group, slot: Slot) -> Vec<usize> {
    group.primaries().into_iter().filter(|at| group.nodes[*at].own.slots.contains(slot)).collect()
}

pub fn fix(group: &mut Group) -> Result {
    check::info(group)?;
    let problems = check::examine(group, true)?;
    let slots: SlotSet =
        [&problems.open, &problems.uncovered, &problems.shared].into_iter().flat_map(SlotSet::iter).collect();
    if slots.is_empty() {
        return if problems.disagrees { Err(Failure::Quiet) } else { super::atomic::require_none_stuck(group) };
    }
    if group.unreachable_primaries > 0 && !group.options.manager.fixes_without_all {
        return Err(Failure::Finding(format!(
            "*** Fixing slots with {} unreachable masters is dangerous: their slots would go to other nodes, without their keys. To do that, add --cluster-fix-with-unreachable-masters.",
            group.unreachable_primaries
        )));
    }
    let mut keys = Keys(BTreeMap::new());
    for at in group.primaries() {
        keys.0.insert(at, group.nodes[at].count_keys(&slots)?);
    }
    if !problems.uncovered.is_empty() {
        confirm_covering(&problems.uncovered, &keys)?;
    }
    let owners = choose_owners(group, &slots, &keys)?;
    assign(group, &owners, &keys)?;
    tell_importers(group, &owners)?;
    let has_strays = |slot: &Slot| keys.holders(*slot).iter().any(|at| *at != owners[slot]);
    let unsettled: SlotSet = slots.iter().filter(has_strays).chain(problems.open.iter()).collect();
    if !unsettled.is_empty() && has_changed_until_up(group)? {
        return fix(group);
    }
    for slot in unsettled.iter() {
        println!(">>> Fixing open slot {slot}");
        close_slot(group, slot, owners[&slot], &keys)?;
    }
    group.wait_for_agreement()
}

/// Waits until all nodes serve. A shard that elects a primary meanwhile may turn out to import or own a slot, which must not be closed.
fn has_changed_until_up(group: &mut Group) -> Result<bool> {
    group.wait_until_up()?;
    let mut has_changed = false;
    for node in &mut group.nodes {
        let old = node.own.clone();
        node.refresh()?;
        let new = &node.own;
        has_changed |= (&old.primary, &old.slots, &old.importing) != (&new.primary, &new.slots, &new.importing);
    }
    Ok(has_changed)
}

/// As with `redis-cli`, `--cluster-yes` does not answer these questions.
fn confirm_covering(uncovered: &SlotSet, keys: &Keys) -> Result {
    println!(">>> Fixing slots coverage...");
    let cases = [
        ("no keys across the cluster", "covering with a random node"),
        ("keys in just one node", "covering with those nodes"),
        ("keys in multiple nodes", "moving keys into a single node"),
    ];
    for (holders, (finding, remedy)) in cases.into_iter().enumerate() {
        let slots: SlotSet = uncovered.iter().filter(|slot| keys.holders(*slot).len().min(2) == holders).collect();
        if !slots.is_empty() {
            let ranges = joined(slots.ranges().map(|range| format!("[{}-{}]", range.start(), range.end())));
            println!("The following uncovered slots have {finding}:\n{ranges}");
            confirm(&format!("Fix these slots by {remedy}?"), false)?;
        }
    }
    Ok(())
}

/// A slot stays with a node that claims it. Otherwise it goes to the node with most of its keys, and a range without keys goes to the
/// primary with the fewest slots.
fn choose_owners(group: &Group, slots: &SlotSet, keys: &Keys) -> Result<BTreeMap<Slot, usize>> {
    let mut owners = BTreeMap::new();
    let mut sizes: BTreeMap<usize, usize> = keys.0.keys().map(|at| (*at, group.nodes[*at].own.slots.len())).collect();
    for range in slots.ranges() {
        let smallest = sizes.iter().min_by_key(|(_, size)| **size).map(|(at, _)| *at);
        for slot in range {
            let rank = |at: &usize| {
                let own = &group.nodes[*at].own;
                (own.slots.contains(slot), keys.of(*at, slot), own.epoch)
            };
            let best = claimants(group, slot).into_iter().chain(keys.holders(slot)).max_by_key(rank).or(smallest);
            let owner = best.ok_or(Failure::Finding("[ERR] Can't select a slot owner. Impossible to fix.".into()))?;
            *sizes.entry(owner).or_default() += 1;
            owners.insert(slot, owner);
        }
    }
    Ok(owners)
}

/// Makes the chosen owners the only claimants.
fn assign(group: &mut Group, owners: &BTreeMap<Slot, usize>, keys: &Keys) -> Result {
    let mut gains: BTreeMap<usize, Vec<Slot>> = BTreeMap::new();
    for (&slot, &owner) in owners {
        let claimants = claimants(group, slot);
        if claimants == [owner] {
            continue;
        }
        // A node that hears of a newer claim to its own slot deletes the keys. So it lets go first.
        for at in claimants.into_iter().filter(|at| *at != owner) {
            group.nodes[at].link.run(&format!("CLUSTER DELSLOTS {slot}"))?;
        }
        for at in keys.holders(slot).into_iter().filter(|at| *at != owner) {
            unbind_kept_slot(group, at, slot)?;
            set_slot(group, at, slot, "NODE", owner)?;
            set_slot(group, at, slot, "IMPORTING", owner)?;
        }
        gains.entry(owner).or_default().push(slot);
    }
    for (owner, slots) in gains {
        let node = &mut group.nodes[owner];
        slots.iter().for_each(|slot| println!(">>> Covering slot {slot} with {}", node.address()));
        // No gossip comes between the steps of a transaction.
        let mut requests = vec!["MULTI".to_owned()];
        requests.extend(slots.iter().map(|slot| format!("CLUSTER DELSLOTS {slot}")));
        requests.push(format!("CLUSTER ADDSLOTS {}", joined(&slots).replace(',', " ")));
        requests.extend(["CLUSTER BUMPEPOCH".into(), "EXEC".into()]);
        if let Some(Value::Array(replies)) = node.link.run_all(&requests)?.pop() {
            // DELSLOTS fails for a slot that has no owner in this node's eyes.
            replies.into_iter().skip(slots.len()).try_for_each(|reply| node.link.checked(reply).map(drop))?;
        }
    }
    group.nodes.iter_mut().try_for_each(|node| node.refresh())
}

/// Redis 7.0 ignores the claims to a slot that it imports. So after a failover of the source it knows no owner, and stays down.
fn tell_importers(group: &mut Group, owners: &BTreeMap<Slot, usize>) -> Result {
    for at in group.primaries() {
        for (&slot, &owner) in owners {
            let node = &group.nodes[at];
            let is_owner = |line: &Line| line.id == group.nodes[owner].own.id && line.slots.contains(slot);
            if at != owner && node.own.importing.contains_key(&slot) && !node.others.iter().any(is_owner) {
                set_slot(group, at, slot, "NODE", owner)?;
            }
        }
    }
    Ok(())
}

/// Brings all keys of a slot to one node, and closes the slot everywhere.
fn close_slot(group: &mut Group, slot: Slot, owner: usize, keys: &Keys) -> Result {
    let target = group.nodes[owner].own.migrating.get(&slot).and_then(|id| group.find(id));
    if let Some(target) = target.filter(|at| group.nodes[*at].own.is_primary())
        && group.nodes[target].own.importing.contains_key(&slot)
    {
        // Clients may have written to the target, so the migration goes forward.
        move_slot(group, slot, owner, target, Progress::Keys)?;
        return gather(group, slot, target, keys, &[owner, target]);
    }
    close(group, owner, slot)?;
    gather(group, slot, owner, keys, &[owner])
}

/// Moves stray keys to the owner, and closes the slot on all nodes but those that are `done`.
fn gather(group: &mut Group, slot: Slot, owner: usize, keys: &Keys, done: &[usize]) -> Result {
    for at in group.primaries().into_iter().filter(|at| !done.contains(at)) {
        if keys.of(at, slot) == 0 && !group.nodes[at].own.is_open(slot) {
            continue;
        }
        move_strays(group, slot, at, owner)?;
        println!(">>> Setting {slot} as STABLE in {}", group.nodes[at].address());
        close(group, at, slot)?;
    }
    Ok(())
}

/// `MIGRATE` runs on another node than the owner only while the slot is open there.
fn move_strays(group: &mut Group, slot: Slot, holder: usize, owner: usize) -> Result {
    // A node that has kept the keys of a lost slot deletes them when the slot is closed, which is how an operator settles a conflict.
    // It sends them as they are, but never with `REPLACE`.
    let has_kept = group.nodes[holder].own.migrating.contains_key(&slot);
    if has_kept && !group.options.manager.replaces {
        match move_keys(group, slot, holder, owner, Progress::Keys) {
            Err(Failure::Refused { error, .. }) if error.starts_with("MOVED") => {}
            outcome => return outcome,
        }
    }

    if unbind_kept_slot(group, holder, slot)? {
        set_slot(group, holder, slot, "NODE", owner)?;
    }
    set_slot(group, holder, slot, "IMPORTING", owner)?;
    group.nodes[holder].refresh()?;
    move_keys(group, slot, holder, owner, Progress::Keys)
}

/// A node deletes the keys that it has kept of a lost slot when it imports that slot, unless `DELSLOTS` has come first, as in the `fix`
/// of Redis. Returns whether this has sent that command.
fn unbind_kept_slot(group: &mut Group, at: usize, slot: Slot) -> Result<bool> {
    let node = &mut group.nodes[at];
    let is_kept = node.own.migrating.contains_key(&slot) && !node.own.slots.contains(slot);
    if !is_kept {
        return Ok(false);
    }

    match node.link.run(&format!("CLUSTER DELSLOTS {slot}")) {
        Err(Failure::Refused { error, .. }) if error.contains("already unassigned") => Ok(true),
        outcome => outcome.map(|_| true),
    }
}

fn close(group: &mut Group, at: usize, slot: Slot) -> Result {
    group.nodes[at].link.run(&format!("CLUSTER SETSLOT {slot} STABLE")).map(drop)
}
