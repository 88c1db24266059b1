//! What must hold, judged from the packets and the files alone, and the agreement of the views at the end.

use super::machine::Machine;
use base::host::Host;
use base::slots::{SLOTS, SlotSet};
use cluster::file::NodesFile;
use cluster::wire::{Body, Flags, Header, NodeId};
use cluster::{Cluster, Node};
use std::collections::{BTreeMap, BTreeSet};

/// What a node's last synced file says about the node.
#[derive(Debug)]
struct Synced {
    id: NodeId,
    current_epoch: u64,
    last_vote_epoch: u64,
    config_epoch: u64,
    slots: SlotSet,
}

#[derive(Debug, Default)]
pub struct Checker {
    synced: BTreeMap<usize, Synced>,
    /// The machine that got each voter's vote in each epoch.
    votes: BTreeMap<(NodeId, u64), usize>,
    /// For each vote of each epoch, the machine that got it and the voter's own slots.
    voter_slots: BTreeMap<u64, Vec<(usize, SlotSet)>>,
    /// The candidates of each epoch, each with the fewest votes that it could have needed.
    candidates: BTreeMap<(usize, u64), usize>,
    /// The candidates that did not know an owner for each slot.
    partial_views: BTreeSet<(usize, u64)>,
    /// The slots that the winners of each epoch have claimed with it.
    won: BTreeMap<u64, BTreeMap<usize, SlotSet>>,
    /// The epochs that a node took by `TAKEOVER` need no votes.
    takeovers: BTreeSet<usize>,
    /// The machines that have run `BUMPEPOCH`, each with its epoch afterwards.
    bumps: BTreeSet<(usize, u64)>,
}

fn common(a: &SlotSet, b: &SlotSet) -> SlotSet {
    SlotSet::from_bytes(&std::array::from_fn(|at| a.as_bytes()[at] & b.as_bytes()[at]))
}

fn majority(core: &Cluster) -> usize {
    core.summary().size / 2 + 1
}

impl Checker {
    /// A file is synced, or a start has found it.
    pub fn see_file(&mut self, machine: usize, file: &NodesFile) {
        let line = file.nodes.iter().find(|line| line.flags.has(Flags::MYSELF)).expect("the parser demands it");
        let NodesFile { current_epoch, last_vote_epoch, .. } = *file;
        let slots = line.slots.clone();
        self.synced
            .insert(machine, Synced { id: line.id, current_epoch, last_vote_epoch, config_epoch: line.epoch, slots });
    }

    /// The config epoch in a machine's last synced file.
    pub fn saved_epoch(&self, machine: usize) -> u64 {
        self.synced[&machine].config_epoch
    }

    pub fn see_takeover(&mut self, machine: usize) {
        self.takeovers.insert(machine);
    }

    pub fn see_bump(&mut self, machine: usize, epoch: u64) {
        self.bumps.insert((machine, epoch));
    }

    pub fn see_packet(&mut self, from: usize, to: usize, header: &Header, body: &Body<'_>) -> Result<(), String> {
        let synced = self.synced.get(&from).filter(|synced| synced.id == header.sender).ok_or("shows an unsaved id")?;
        let epoch = header.current_epoch;
        if epoch > synced.current_epoch {
            return Err(format!("shows the unsaved epoch {epoch}"));
        }
        let mut claim = header.primary.is_none().then_some((header.config_epoch, &header.slots));
        if let Body::Update { epoch, id, slots } = body
            && *id == header.sender
        {
            claim = Some((*epoch, slots));
        }
        if let Some((epoch, slots)) = claim.filter(|(_, slots)| !slots.is_empty()) {
            if epoch > synced.config_epoch || (*slots != synced.slots && common(slots, &synced.slots) != *slots) {
                return Err(format!("shows an unsaved claim: {slots:?} in epoch {epoch}"));
            }
            if self.candidates.contains_key(&(from, epoch)) {
                for (&other, won) in self.won.get(&epoch).into_iter().flatten() {
                    let is_rival = other != from && !common(won, slots).is_empty();
                    if is_rival && !self.is_known_limit(epoch, from, other) {
                        return Err(format!("is the second owner of a slot in epoch {epoch}, after machine {other}"));
                    }
                }
                self.won.entry(epoch).or_default().entry(from).or_insert_with(|| slots.clone());
            }
        }
        if *body == Body::Vote {
            if epoch > synced.last_vote_epoch {
                return Err(format!("sends an unsaved vote in epoch {epoch}"));
            }
            if self.votes.insert((header.sender, epoch), to).is_some_and(|first| first != to) {
                return Err(format!("sends a second vote in epoch {epoch}"));
            }
            self.voter_slots.entry(epoch).or_default().push((to, synced.slots.clone()));
        }
        if *body == Body::VoteRequest {
            self.candidates.entry((from, epoch)).or_insert(usize::MAX);
        }
        Ok(())
    }

    /// Whether the bus of Redis allows these two winners in one epoch. The manual states both limits.
    fn is_known_limit(&self, epoch: u64, winner: usize, rival: usize) -> bool {
        self.had_two_majorities(epoch, winner, rival)
            || self.counted_too_few_voters(epoch, winner, rival)
            || self.counted_too_few_voters(epoch, rival, winner)
    }

    /// Whether a winner needed fewer votes than its rival, because it had not yet met the owners of all slots.
    fn counted_too_few_voters(&self, epoch: u64, winner: usize, rival: usize) -> bool {
        self.partial_views.contains(&(winner, epoch))
            && self.candidates[&(winner, epoch)] < self.candidates[&(rival, epoch)]
    }

    /// Whether a replaced primary has voted for one of two winners, and its successor for the other. A cut can keep the
    /// replaced primary unaware.
    fn had_two_majorities(&self, epoch: u64, winner: usize, rival: usize) -> bool {
        let voters_of =
            |machine| self.voter_slots.get(&epoch).into_iter().flatten().filter(move |(to, _)| *to == machine);
        voters_of(winner).any(|(_, ours)| voters_of(rival).any(|(_, theirs)| !common(ours, theirs).is_empty()))
    }

    /// A replica has handled an event. The number of voters that it knows can change during its election.
    pub fn see_replica(&mut self, machine: usize, core: &Cluster) {
        if let Some((candidacy, needed)) = self.candidates.range_mut((machine, 0)..(machine + 1, 0)).next_back() {
            *needed = majority(core).min(*needed);
            if core.summary().slots_assigned < SLOTS {
                self.partial_views.insert(*candidacy);
            }
        }
    }

    pub fn see_promotion(&mut self, machine: usize, core: &Cluster) -> Result<(), String> {
        let mut epoch = core.myself().epoch();
        if core.nodes().count() == 1 {
            return Ok(());
        }

        // `BUMPEPOCH` during an election gives the candidate a greater epoch than the one that it wins.
        if self.bumps.contains(&(machine, epoch)) && !self.takeovers.contains(&machine) {
            let mut earlier = self.candidates.range((machine, 0)..(machine, epoch));
            epoch = earlier.next_back().map_or(epoch, |((_, asked_in), _)| *asked_in);
        }

        let Some(&needed) = self.candidates.get(&(machine, epoch)) else {
            return if self.takeovers.contains(&machine) {
                Ok(())
            } else {
                Err("is primary without an election".into())
            };
        };
        let votes = self.votes.iter().filter(|((_, of), to)| *of == epoch && **to == machine).count();
        if votes < needed { Err(format!("has won epoch {epoch} with {votes} of {needed} votes")) } else { Ok(()) }
    }
}

/// A machine whose process runs, as it really is.
#[derive(Clone, Copy, Debug)]
pub struct Running<'a> {
    pub at: usize,
    pub core: &'a Cluster,
    pub host: Host,
    /// The address that it replicates from.
    pub follows: Option<Host>,
    /// A manual failover holds its writers.
    pub is_paused: bool,
}

/// Why the running machines are not yet one sound cluster, if they are not.
pub fn disagreement(machines: &[Machine]) -> Option<String> {
    let running = machines.iter().enumerate().filter_map(|(at, machine)| {
        let process = machine.process.as_ref()?;
        Some(Running {
            at,
            core: &process.core,
            host: machine.host(),
            follows: process.follows,
            is_paused: process.is_paused,
        })
    });
    disagreement_of(&running.collect::<Vec<_>>())
}

/// The same for the machines of any world.
pub fn disagreement_of(running: &[Running]) -> Option<String> {
    let truth: BTreeMap<NodeId, (&Running, &Node)> =
        running.iter().map(|machine| (machine.core.myself().id(), (machine, machine.core.myself()))).collect();
    let mut epochs = BTreeSet::new();
    for &Running { at, core, follows, is_paused, .. } in running {
        let complain = |what: &str| Some(format!("machine {at} {what}"));
        let myself = core.myself();
        if core.summary().slots_assigned != SLOTS || core.is_down() {
            return complain("is down");
        }
        if is_paused || !core.serves_replicas() || core.has_unsaved_changes() {
            return complain("is paused, stands back or has not saved");
        }
        if core.summary().known_nodes != truth.len() {
            return complain("knows other nodes than there are");
        }
        if !myself.is_replica() && !epochs.insert(myself.epoch()) {
            return complain("has the epoch of another primary");
        }
        let primary = myself.primary().and_then(|id| truth.get(&id)).filter(|(_, node)| !node.is_replica());
        if myself.is_replica() != primary.is_some() || follows != primary.map(|(machine, _)| machine.host) {
            return complain("replicates from no primary, or from the wrong one");
        }
        for node in core.nodes() {
            let is_right = truth.get(&node.id()).is_some_and(|(machine, real)| {
                (node.slots(), node.primary(), node.is_replica()) == (real.slots(), real.primary(), real.is_replica())
                    && (node.is_replica() || node.epoch() == real.epoch())
                    && (node.endpoint().host == Some(machine.host) && !node.is_failed())
            });
            if !is_right {
                return complain(&format!("is wrong about node {}", node.id()));
            }
        }
    }
    None
}
