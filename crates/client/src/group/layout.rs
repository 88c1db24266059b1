//! Which servers of a discovered group or cluster take the writes.

use crate::Failure;
use crate::listing::{Address, Line};
use crate::topology::{Node, Report, Standing, Topology};
use base::slots::{SLOTS, Slot, SlotSet};
use std::fmt;

/// Why the servers do not agree on who takes writes. A failover explains each of these.
#[derive(Debug)]
pub enum Unsettled {
    /// No primary answers. In a cluster, the first field is the number of slots without one.
    /// The second field names a server that has failed, and may be the missing primary.
    NoPrimary(Option<usize>, Option<(Address, Failure)>),
    /// Several servers claim the same keys.
    SeveralPrimaries,
    /// Most sentinels name another primary than this one, which is about to lose its data.
    Replaced(Address),
}

impl fmt::Display for Unsettled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPrimary(slots, suspect) => {
                f.write_str(&slots.map_or("there is no primary".into(), |n| format!("{n} slots have no primary")))?;
                suspect.iter().try_for_each(|(address, failure)| write!(f, " that answers ({address}: {failure})"))
            }
            Self::SeveralPrimaries => f.write_str("several servers say that they are the primary of the same keys"),
            Self::Replaced(primary) => write!(f, "the sentinels name another primary than {primary}"),
        }
    }
}

/// The primaries that have slots, in the order of their slots, as one node lists them.
///
/// A [`Layout`] asks all servers. This is for tools that work with whichever node they were given, and with its rights.
#[derive(Clone, Debug)]
pub struct SlotOwners(Vec<Line>);

impl SlotOwners {
    /// Reads a reply to `CLUSTER NODES`.
    pub fn parse(reply: &str) -> Option<Self> {
        let mut lines = Line::parse_all(reply)?;
        lines.retain(|line| line.is_primary() && !line.slots.is_empty());
        lines.sort_by_key(|line| line.slots.iter().next());
        Some(Self(lines))
    }

    /// Whether each slot has exactly one owner.
    pub fn is_complete(&self) -> bool {
        covers_slots_once(self.0.iter().map(|line| &line.slots))
    }

    /// The owners' lines.
    pub fn into_lines(self) -> Vec<Line> {
        self.0
    }

    /// The owners with their slots. The node that has answered gets the address at which it was `asked`, since it may not know its own.
    pub fn places(self, asked: &Address) -> Vec<(Address, SlotSet)> {
        let place = |line: Line| (if line.has_flag("myself") { asked.clone() } else { line.address }, line.slots);
        self.0.into_iter().map(place).collect()
    }
}

/// Whether each slot is in exactly one of these sets.
pub fn covers_slots_once<'a>(sets: impl Iterator<Item = &'a SlotSet>) -> bool {
    let mut ranges: Vec<_> = sets.flat_map(SlotSet::ranges).collect();
    ranges.sort_unstable_by_key(|range| *range.start());

    let mut next_slot = 0;
    for range in ranges {
        if *range.start() != next_slot {
            return false;
        }
        next_slot = range.end() + 1;
    }
    usize::from(next_slot) == SLOTS
}

/// The item that occurs most often, such as the primary that most sentinels name.
pub fn most_common<T: PartialEq + Copy>(items: &[T]) -> Option<T> {
    items.iter().copied().max_by_key(|item| items.iter().filter(|other| *other == item).count())
}

/// A server that takes writes, as it was when it was last asked.
#[derive(Clone, Debug)]
pub struct Primary {
    /// The address at which it was asked.
    pub address: Address,
    /// The other addresses by which a redirection may name it.
    names: Vec<Address>,
    /// What it has reported.
    pub report: Report,
    slots: SlotSet,
}

impl Primary {
    /// The ID of its process.
    pub fn run_id(&self) -> &str {
        &self.report.server.run_id
    }

    /// The addresses that may lead to this primary.
    /// The address that the operator gave may be a load balancer's, so the address that a cluster node reports for itself is included too.
    pub fn ways(&self) -> impl Iterator<Item = &Address> {
        let own = self.report.cluster.as_ref().map(|view| &view.myself.address);
        [&self.address].into_iter().chain(own.filter(|own| **own != self.address && self.names.contains(own)))
    }

    fn has_open_slots(&self) -> bool {
        let own = self.report.cluster.as_ref().map(|view| &view.myself);
        own.is_some_and(|own| !own.migrating.is_empty() || !own.importing.is_empty())
    }
}

/// The primaries of a group. Each needed slot belongs to exactly one; outside a cluster there is only one.
#[derive(Clone, Debug)]
pub struct Layout {
    primaries: Vec<Primary>,
}

/// The report of a trusted node that calls itself a primary.
/// A server that no trusted node has named gets neither the password nor the data.
fn primary_report(node: &Node) -> Option<&Report> {
    let report = node.report.as_ref().ok().filter(|_| node.standing >= Standing::Member)?;
    (!report.is_sentinel() && report.info.is_primary()).then_some(report)
}

impl Layout {
    /// Finds the primaries, if all servers and most sentinels agree on them.
    pub fn of(topology: &Topology) -> Result<Self, Unsettled> {
        Self::of_slots(topology, &(0..SLOTS as Slot).collect())
    }

    /// The same for a tool that needs only some slots. The shards of the others may be down, and are then left out.
    pub fn of_slots(topology: &Topology, needed: &SlotSet) -> Result<Self, Unsettled> {
        let mut primaries = Vec::new();
        for node in &topology.nodes {
            let Some(report) = primary_report(node) else { continue };
            let slots = match &report.cluster {
                Some(view) if view.myself.slots.is_empty() && view.myself.importing.is_empty() => continue,
                Some(view) => view.myself.slots.clone(),
                None if report.info.is_clustered() => continue,
                // This member has missed the conversion of its group.
                None if report.server.waits_for_quorum() && topology.is_cluster() => continue,
                None => (0..SLOTS as Slot).collect(),
            };
            let is_bystander = !slots.is_empty() && !slots.iter().any(|slot| needed.contains(slot));
            if is_bystander && (report.server.waits_for_quorum() || report.server.is_starting()) {
                continue;
            }
            let names = [&node.address].into_iter().chain(&node.aliases).cloned().collect();
            primaries.push(Primary { address: node.asked_at.clone(), names, report: report.clone(), slots });
        }
        let covered: SlotSet = primaries.iter().flat_map(|primary| primary.slots.iter()).collect();
        let lacking = needed.iter().filter(|slot| !covered.contains(*slot)).count();
        if lacking > 0 {
            return Err(why_uncovered(topology, lacking));
        }
        if primaries.iter().map(|primary| primary.slots.len()).sum::<usize>() > covered.len() {
            return Err(Unsettled::SeveralPrimaries);
        }
        let layout = Self { primaries };
        let watches = || topology.nodes.iter().filter_map(|node| node.report.as_ref().ok()?.watch.as_ref());
        let dissenting = watches().filter(|watch| layout.find(&watch.primary.address).is_none()).count();
        if dissenting * 2 > watches().count() {
            return Err(Unsettled::Replaced(layout.primaries[0].address.clone()));
        }
        Ok(layout)
    }

    /// The primaries, in the order of their addresses.
    pub fn primaries(&self) -> &[Primary] {
        &self.primaries
    }

    /// The position of the primary that has this slot.
    pub fn owner(&self, slot: Slot) -> usize {
        self.primaries.iter().position(|primary| primary.slots.contains(slot)).expect("each slot has an owner")
    }

    /// The position of the primary that has this address.
    pub fn find(&self, address: &Address) -> Option<usize> {
        self.primaries.iter().position(|primary| primary.address == *address || primary.names.contains(address))
    }

    /// Whether keys are moving one by one between two primaries.
    pub fn has_open_slots(&self) -> bool {
        self.primaries.iter().any(Primary::has_open_slots)
    }

    /// Whether the same processes have the same slots.
    pub fn is_same(&self, other: &Self) -> bool {
        let (ours, theirs) = (self.primaries.iter(), other.primaries.iter());
        ours.map(|primary| (primary.run_id(), &primary.slots))
            .eq(theirs.map(|primary| (primary.run_id(), &primary.slots)))
    }
}

/// Names a server that may be the missing primary.
fn why_uncovered(topology: &Topology, slots: usize) -> Unsettled {
    let members = || topology.nodes.iter().filter(|node| node.is_server() && node.standing >= Standing::Member);
    let failure_of = |node: &Node| match &node.report {
        Ok(report) => {
            report.refusals.iter().find(|refusal| refusal.command == "cluster|nodes").cloned().map(Failure::from)
        }
        Err(failure) => Some(failure.clone()),
    };
    let suspect = members().find_map(|node| Some((node.asked_at.clone(), failure_of(node)?)));
    Unsettled::NoPrimary(topology.is_cluster().then_some(slots), suspect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_covered_once_only_without_a_gap_and_an_overlap() {
        let covers = |ranges: &[(u16, u16)]| {
            let sets: Vec<SlotSet> = ranges.iter().map(|&(first, last)| (first..=last).collect()).collect();
            covers_slots_once(sets.iter().chain([&SlotSet::EMPTY]))
        };
        assert!(covers(&[(0, 16383)]));
        assert!(covers(&[(101, 16383), (0, 99), (100, 100)]));

        assert!(!covers(&[]));
        assert!(!covers(&[(1, 16383)]));
        assert!(!covers(&[(0, 16382)]));
        assert!(!covers(&[(0, 99), (101, 16383)]));
        assert!(!covers(&[(0, 100), (100, 16383)]));
        assert!(!covers(&[(0, 16383), (16383, 16383)]));
    }
}
