//! `info` and `check`.

use super::group::Group;
use super::{Failure, Result, atomic, joined, quorum};
use base::slots::{SLOTS, Slot, SlotSet};

/// What is wrong with a cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Problems {
    pub disagrees: bool,
    pub open: SlotSet,
    pub uncovered: SlotSet,
    /// Slots that several primaries claim or have keys of. Only `--cluster-search-multiple-owners` finds them.
    pub shared: SlotSet,
}

impl Problems {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How many kinds of problems there are.
    pub fn count(&self) -> usize {
        usize::from(self.disagrees)
            + [&self.open, &self.uncovered, &self.shared].iter().filter(|slots| !slots.is_empty()).count()
    }
}

pub fn info_of_all(group: &mut Group) -> Result {
    info(group)?;
    group.require_answers(|line| !line.slots.is_empty(), "The keys there are not counted.")
}

pub fn info(group: &mut Group) -> Result {
    let (primaries, mut all) = (group.primaries(), 0);
    for &at in &primaries {
        let replicas = group.replicas_of(at).len();
        let node = &mut group.nodes[at];
        let keys: u64 = node.used_databases()?.iter().map(|(_, keys)| keys).sum();
        let (id, slots) = (&node.own.id, node.own.slots.len());
        println!("{} ({id:.8}...) -> {keys} keys | {slots} slots | {replicas} slaves.", node.address());
        all += keys;
    }
    println!("[OK] {all} keys in {} masters.", primaries.len());
    println!("{:.2} keys per slot on average.", all as f64 / SLOTS as f64);
    Ok(())
}

pub fn check(group: &mut Group) -> Result {
    info(group)?;
    require_health(group)?;
    quorum::require_service(group)?;
    atomic::require_none_stuck(group)
}

/// Prints the check, and fails if it finds anything.
pub fn require_health(group: &mut Group) -> Result {
    if examine(group, true)?.is_empty() { Ok(()) } else { Err(Failure::Quiet) }
}

/// Prints the check, and returns what it finds.
pub fn examine(group: &mut Group, shows_nodes: bool) -> Result<Problems> {
    println!(">>> Performing Cluster Check (using node {})", group.nodes[0].address());
    if shows_nodes {
        (0..group.nodes.len()).for_each(|at| println!("{}", group.describe(at, "")));
    }
    let disagrees = !group.agrees();
    if disagrees {
        println!("[ERR] Nodes don't agree about configuration!");
    } else {
        println!("[OK] All nodes agree about slots configuration.");
    }
    let open = open_slots(group);
    println!(">>> Check slots coverage...");
    let is_covered = |slot: &Slot| group.nodes.iter().any(|node| node.own.slots.contains(*slot));
    let uncovered: SlotSet = (0..SLOTS as Slot).filter(|slot| !is_covered(slot)).collect();
    if uncovered.is_empty() {
        println!("[OK] All {SLOTS} slots covered.");
    } else {
        println!("[ERR] Not all {SLOTS} slots are covered by nodes.\n");
    }
    let shared = if group.options.manager.searches_owners { shared_slots(group)? } else { SlotSet::default() };
    Ok(Problems { disagrees, open, uncovered, shared })
}

fn open_slots(group: &Group) -> SlotSet {
    println!(">>> Check for open slots...");
    let mut open = SlotSet::default();
    // Valkey's replicas repeat the open slots of their primaries.
    for node in group.nodes.iter().filter(|node| node.own.is_primary()) {
        for (state, slots) in [("migrating", &node.own.migrating), ("importing", &node.own.importing)] {
            if !slots.is_empty() {
                println!("[WARNING] Node {} has slots in {state} state {}.", node.address(), joined(slots.keys()));
                open.extend(slots.keys().copied());
            }
        }
    }
    if !open.is_empty() {
        println!("[WARNING] The following slots are open: {}.", joined(open.iter()));
    }
    open
}

fn shared_slots(group: &mut Group) -> Result<SlotSet> {
    println!(">>> Check for multiple slot owners...");
    let mut owners = vec![Vec::new(); SLOTS];
    for at in group.primaries() {
        let node = &mut group.nodes[at];
        let counts = node.count_keys(&(0..SLOTS as Slot).filter(|slot| !node.own.slots.contains(*slot)).collect())?;
        for slot in (0..SLOTS).filter(|slot| counts[*slot] > 0 || node.own.slots.contains(*slot as Slot)) {
            owners[slot].push(at);
        }
    }
    let mut shared = SlotSet::default();
    for (slot, owners) in owners.iter().enumerate().filter(|(_, owners)| owners.len() > 1) {
        println!("[WARNING] Slot {slot} has {} owners:", owners.len());
        owners.iter().for_each(|at| println!("    {}", group.nodes[*at].address()));
        shared.insert(slot as Slot);
    }
    if shared.is_empty() {
        println!("[OK] No multiple owners found.");
    }
    Ok(shared)
}
