//! A group with shards: whether it is founded and converted, and whether each shard is complete.
//!
//! These findings name causes. `shard_advice.rs` then drops what the rules for any cluster say of their effects.

use super::Severity::{Critical, Note, Warning};
use super::{Findings, counted, machine_name};
use crate::admin_folder::GroupFile;
use crate::group::{Picture, ShardMap};
use crate::shard_line::ShardLine;
use crate::topology::{Seen, Topology};
use base::shard::{ShardIntent, ShardNumber};
use base::slots::SLOTS;

/// What the rules know of a group with shards.
pub(super) struct Shards<'a> {
    pub topology: &'a Topology,
    pub map: ShardMap,
    groups: Vec<Picture<'a>>,
    file: Option<&'a GroupFile>,
}

impl<'a> Shards<'a> {
    /// `None` for a group without shards, and for a cluster that was made by hand.
    pub fn of(topology: &'a Topology, file: Option<&'a GroupFile>) -> Option<Self> {
        Some(Self { map: ShardMap::of(topology, file)?, groups: Picture::all_in(topology), topology, file })
    }

    /// The commit quorum of a shard, if a server that answers has its data.
    pub fn group(&self, shard: ShardNumber) -> Option<&Picture<'a>> {
        let own = self.groups.iter().filter(|group| group.members().any(|own| self.map.shard(own.at) == Some(shard)));
        own.max_by_key(|group| group.leader().is_some())
    }

    pub fn has_primary(&self, shard: ShardNumber) -> bool {
        self.group(shard).is_some_and(|group| group.primary().is_some())
    }

    pub fn line(&self, shard: ShardNumber) -> Option<&ShardLine> {
        self.file?.shard(shard)
    }

    /// A node's machine, as the commands take it.
    pub fn machine(&self, at: usize) -> String {
        self.map.place(at).map_or_else(|| machine_name(&self.topology.nodes[at]), |place| place.machine.to_string())
    }

    fn machines(&self, nodes: &[usize]) -> Vec<String> {
        nodes.iter().map(|at| self.machine(*at)).collect()
    }

    /// Whether a server is down, and only a file still names it.
    fn is_forgotten(&self, at: usize) -> bool {
        let is_listed = self.topology.listed.iter().any(|listed| listed.node == Some(at));
        let knows_cluster = !self.topology.shards.is_empty();
        knows_cluster && !is_listed && self.topology.is_down(at) && !self.topology.nodes[at].is_voter
    }

    /// Whether the admin folder has recorded the end of the founding.
    fn is_founded(&self) -> bool {
        self.file.is_some_and(|file| file.founded.is_some() || file.shards.iter().any(|line| line.id.is_some()))
    }

    /// How many slots the other shards are known to have.
    fn slots_beside(&self, shard: ShardNumber) -> usize {
        let others = self.map.shards().into_iter().filter(|other| *other != shard);
        others.map(|other| self.map.slots(self.topology, other).len()).sum()
    }

    pub fn examine(&self, found: &mut Findings) {
        // A server that is loading knows neither its shard's record nor its slots, and a lone one knows no cluster.
        if self.topology.nodes.len() == 1 || self.topology.servers().all(|seen| seen.server.is_starting()) {
            return;
        }
        if self.conversion(found) || self.founding(found) {
            return;
        }

        for shard in self.map.shards() {
            let nodes = self.map.nodes_of(shard);
            let is_idle = if self.under_way(shard, found) {
                self.slots_beside(shard) >= SLOTS
            } else {
                self.unfinished(shard, &nodes, found)
            };
            if !is_idle {
                self.lost(shard, &nodes, found);
                self.forgotten(shard, &nodes, found);
            }
        }
    }

    /// How many slots have an owner, if any node has listed its cluster.
    fn owned_slots(&self) -> Option<usize> {
        let has_listing = !self.topology.listed.is_empty();
        has_listing.then(|| self.topology.shards.iter().map(|owner| owner.slots.len()).sum())
    }

    /// Returns whether the group is in the middle of its conversion.
    fn conversion(&self, found: &mut Findings) -> bool {
        let is_plain = |seen: &Seen| seen.server.machine.is_some() && seen.server.shard.is_none();
        let plain: Vec<usize> = self.topology.servers().filter(is_plain).map(|seen| seen.at).collect();
        let copy = format!("Give {} the new rekindle.conf, and run", self.machines(&plain).join(", "));

        if self.map.shards().len() > 1 {
            if !plain.is_empty() {
                let reason = "The server has missed the conversion to shards, so it cannot become a primary.";
                let cure = format!("{copy} rekindle group convert");
                found
                    .add(Warning, "not-converted", &plain, reason, &cure)
                    .summarize("A server has missed the conversion");
            }
            return false;
        }

        let members: Vec<usize> = self.groups.iter().flat_map(Picture::members).map(|member| member.at).collect();
        let was_group =
            !members.is_empty() && (self.is_founded() || self.topology.servers().any(|seen| seen.server.keys > 0));
        let lacks_slots = self.topology.serves_as_cluster() && self.owned_slots() == Some(0);
        if plain.is_empty() && !(was_group && lacks_slots) {
            return false;
        }

        let (severity, reason) = if lacks_slots {
            (Critical, "The conversion to shards has begun, and nobody serves until it continues. No data is lost.")
        } else {
            (Warning, "The conversion to shards has begun, and some servers do not run in cluster mode yet.")
        };
        let (nodes, run) = if plain.is_empty() { (&members, "Run") } else { (&plain, copy.as_str()) };
        let cure = format!("{run} rekindle group convert. To go back, run rekindle group convert --undo");
        found.add(severity, "half-converted", nodes, reason, &cure).summarize("The conversion is unfinished");
        true
    }

    /// Returns whether the group still waits for `rekindle group found`.
    fn founding(&self, found: &mut Findings) -> bool {
        let may_have_data = self.topology.servers().any(|seen| seen.server.keys > 0 || seen.server.is_starting());
        if self.is_founded() || may_have_data || self.owned_slots().is_none_or(|count| count >= SLOTS) {
            return false;
        }

        let nodes: Vec<usize> = self.topology.servers().map(|seen| seen.at).collect();
        let reason = "The group is not founded, so the servers serve no data.";
        let cure = if nodes.len() < self.topology.nodes.len() {
            "Start the other servers. If the group is new, then run rekindle group found"
        } else {
            "If the group is new, run rekindle group found"
        };
        found.add(Critical, "shards-not-founded", &nodes, reason, cure).summarize("Not founded");
        true
    }

    /// Reports the shards with this number that are joining or leaving by their own word. Returns whether there is one.
    fn under_way(&self, shard: ShardNumber, found: &mut Findings) -> bool {
        let mut is_reported = false;
        for group in self.groups.iter().filter(|group| group.shard() == Some(shard)) {
            let Some((line, intent)) = group.line().zip(group.intent()).filter(|_| group.is_in_cluster()) else {
                continue;
            };

            let slots = self.map.slots(self.topology, shard).len();
            let (verb, progress) = match intent {
                ShardIntent::Staying => continue,
                ShardIntent::Joining => ("added", format!("has {slots} of {} slots", group.equal_share())),
                ShardIntent::Leaving => ("removed", format!("has {} left", counted(slots as u64, "slot", "slots"))),
                ShardIntent::Left => ("removed", "has only to be forgotten".to_owned()),
            };

            let command = line.command(intent);
            let mut cure = format!("Unless the command is still running, finish it with {command}");
            if intent != ShardIntent::Left {
                cure += &format!(". To call it off, run {command} --undo");
            }

            let nodes: Vec<usize> = group.machines().iter().filter_map(|server| self.topology.find(server)).collect();
            let reason = format!("Shard {shard} is being {verb}, and {progress}.");
            found
                .add(Warning, "shard-unfinished", &nodes, &reason, &cure)
                .summarize(format!("Shard {shard} is being {verb}"));
            is_reported = true;
        }
        is_reported
    }

    /// Reports what else shows that a shard is being added or removed: before it has met the cluster, or after it is
    /// forgotten. Returns whether the cluster does without the shard.
    fn unfinished(&self, shard: ShardNumber, nodes: &[usize], found: &mut Findings) -> bool {
        let line = self.line(shard);
        let is_new = self.is_founded() && line.is_some_and(|line| line.id.is_none());
        let is_idle = self.slots_beside(shard) >= SLOTS;
        if shard == ShardNumber::FIRST || !is_new && !is_idle {
            return false;
        }

        let hosts = match line {
            Some(line) => line.machines().iter().map(ToString::to_string).collect(),
            None => self.machines(nodes),
        };
        let add = format!("rekindle group add-shard {}", hosts.join(" "));
        let remove = format!("rekindle group remove-shard {shard}");

        if is_new && self.group(shard).is_some_and(Picture::has_joined_cluster) {
            let reason = format!("Shard {shard} is complete, but this directory lists it as unfinished.");
            found.add(Note, "folder-outdated", nodes, &reason, format!("To update the directory, run {add}"));
        } else if is_new && is_idle && self.group(shard).is_none() {
            let reason = format!(
                "This directory has begun to add shard {shard}, but the cluster does not have it. Somebody may have \
                 removed it since."
            );
            let cure = format!(
                "To take it out of the directory, run {add} --undo. Only if it is still wanted, start its servers, and \
                 repeat {add}"
            );
            found
                .add(Warning, "shard-unfinished", nodes, &reason, &cure)
                .summarize(format!("Shard {shard} is only in this directory"));
        } else if is_new {
            let reason = format!("Shard {shard} is being added, and is not complete.");
            let cure = format!("Start its servers. Unless the command is still running, repeat {add}");
            let cure = format!("{cure}. To call it off, run {add} --undo");
            found
                .add(Warning, "shard-unfinished", nodes, &reason, &cure)
                .summarize(format!("Shard {shard} is unfinished"));
        } else if nodes.iter().all(|at| self.is_forgotten(*at)) {
            let reason = format!("The cluster has no shard {shard}, but this directory still lists it.");
            let cure = if line.is_some() {
                format!("To update the directory, run {remove}")
            } else {
                format!("If it was removed, delete {} on this machine.", shard.file())
            };
            found.add(Note, "folder-outdated", nodes, &reason, &cure);
        } else {
            let reason = format!("Shard {shard} has no slots.");
            let mut cure = format!("If it is being removed, run {remove}, and then stop its servers");
            if line.is_none_or(|line| line.id.is_none()) {
                cure += &format!(". If it is being added, run {add}");
            }
            found
                .add(Warning, "shard-unfinished", nodes, &reason, &cure)
                .summarize(format!("Shard {shard} has no slots"));
        }
        is_idle
    }

    /// Reports a shard whose servers are all down or empty.
    fn lost(&self, shard: ShardNumber, nodes: &[usize], found: &mut Findings) {
        let down: Vec<usize> = nodes.iter().copied().filter(|at| self.topology.is_down(*at)).collect();
        let is_empty = |at: usize| {
            self.topology.server(at).is_some_and(|seen| seen.server.keys == 0 && !seen.server.is_starting())
        };
        if self.group(shard).is_some() || !nodes.iter().all(|at| down.contains(at) || is_empty(*at)) {
            return;
        }

        let reason = format!("No server that answers has the data of shard {shard}, so nobody serves its keys.");
        let mut cure = format!(
            "Only if all its disks are lost, run rekindle group found --empty-shard {shard}, and then the restore that it prints."
        );
        if !down.is_empty() {
            cure = format!("Start {} on {}. {cure}", shard.unit(), self.machines(&down).join(", "));
        }
        found.add(Critical, "shard-lost", nodes, &reason, &cure).summarize(format!("Shard {shard} is down"));
    }

    /// A shard's record has no list of removed machines, so only the cluster's silence tells of them.
    fn forgotten(&self, shard: ShardNumber, nodes: &[usize], found: &mut Findings) {
        if !self.has_primary(shard) {
            return;
        }

        for &at in nodes.iter().filter(|at| self.is_forgotten(**at)) {
            let machine = self.machine(at);
            let reason = "This directory lists a server that is not running, and that the cluster does not know.";
            let cure = format!(
                "If it was removed, update the admin directory with rekindle group remove {machine} --shard {shard}. \
                 Otherwise start it, and run rekindle group add {machine}"
            );
            found.add(Note, "folder-outdated", &[at], reason, &cure);
        }
    }
}
