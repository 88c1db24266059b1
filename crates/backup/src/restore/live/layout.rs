//! Which servers of a discovered group or cluster take the writes. Nothing here has I/O.

use super::error::LiveError;
use super::needs::dialect_of;
use base::slots::{SLOTS, Slot, SlotSet};
use client::Failure;
use client::listing::Address;
use client::topology::{Node, Report, Standing, Topology};
use options::values::RdbDialect;

/// A server that takes writes, as it was when it was last asked.
#[derive(Clone, Debug)]
pub struct Primary {
    pub address: Address,
    /// The other addresses by which a redirection may name it.
    names: Vec<Address>,
    pub report: Report,
    /// The form of payloads that it reads.
    pub dialect: RdbDialect,
    slots: SlotSet,
}

impl Primary {
    pub fn run_id(&self) -> &str {
        self.report.info.get("run_id")
    }

    /// The addresses that may lead to it. The operator's may be that of a load balancer, so a node of a cluster has its own word too.
    pub fn ways(&self) -> impl Iterator<Item = &Address> {
        let own = self.report.cluster.as_ref().map(|view| &view.myself.address);
        [&self.address].into_iter().chain(own.filter(|own| **own != self.address && self.names.contains(own)))
    }

    fn has_open_slots(&self) -> bool {
        let own = self.report.cluster.as_ref().map(|view| &view.myself);
        own.is_some_and(|own| !own.migrating.is_empty() || !own.importing.is_empty())
    }
}

/// The primaries of a target. Each slot belongs to exactly one; outside a cluster there is only one.
#[derive(Clone, Debug)]
pub struct Layout {
    primaries: Vec<Primary>,
}

/// The report of a node that calls itself a primary. A server that only hearsay names gets neither the password nor the data.
fn primary_report(node: &Node) -> Option<&Report> {
    let report = node.report.as_ref().ok().filter(|_| node.standing >= Standing::Member)?;
    (!report.is_sentinel() && report.info.get("role") == "master").then_some(report)
}

impl Layout {
    /// # Errors
    /// If the servers do not agree on who takes writes, as during a failover.
    pub fn of(topology: &Topology) -> Result<Self, LiveError> {
        let mut primaries = Vec::new();
        for node in &topology.nodes {
            let Some(report) = primary_report(node) else { continue };
            let slots = match &report.cluster {
                Some(view) if view.myself.slots.is_empty() && view.myself.importing.is_empty() => continue,
                Some(view) => view.myself.slots.clone(),
                None if report.info.get("cluster_enabled") == "1" => continue,
                None => (0..SLOTS as Slot).collect(),
            };
            let names = [&node.address].into_iter().chain(&node.aliases).cloned().collect();
            primaries.push(Primary {
                address: node.asked_at.clone(),
                names,
                report: report.clone(),
                dialect: dialect_of(report),
                slots,
            });
        }
        let covered: SlotSet = primaries.iter().flat_map(|primary| primary.slots.iter()).collect();
        if covered.len() < SLOTS {
            return Err(why_uncovered(topology, SLOTS - covered.len()));
        }
        if primaries.iter().map(|primary| primary.slots.len()).sum::<usize>() > SLOTS {
            return Err(LiveError::Passing("several servers say that they are the primary of the same keys".into()));
        }
        let layout = Self { primaries };
        layout.check_sentinels(topology)?;
        Ok(layout)
    }

    /// A primary that the sentinels have given up is about to lose its data.
    fn check_sentinels(&self, topology: &Topology) -> Result<(), LiveError> {
        let watches = || topology.nodes.iter().filter_map(|node| node.report.as_ref().ok()?.watch.as_ref());
        let dissenting = watches().filter(|watch| self.find(&watch.primary.address).is_none()).count();
        if dissenting * 2 > watches().count() {
            let primary = &self.primaries[0].address;
            return Err(LiveError::Passing(format!("the sentinels name another primary than {primary}")));
        }
        Ok(())
    }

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
fn why_uncovered(topology: &Topology, slots: usize) -> LiveError {
    let members = || topology.nodes.iter().filter(|node| node.is_server() && node.standing >= Standing::Member);
    let failure_of = |node: &Node| match &node.report {
        Ok(report) => {
            report.refusals.iter().find(|refusal| refusal.command == "cluster|nodes").cloned().map(Failure::from)
        }
        Err(failure) => Some(failure.clone()),
    };
    let lack =
        if topology.is_cluster() { format!("{slots} slots have no primary") } else { "there is no primary".into() };
    LiveError::Passing(match members().find_map(|node| Some((&node.asked_at, failure_of(node)?))) {
        Some((address, failure)) => format!("{lack} that answers ({address}: {failure})"),
        None => lack,
    })
}
