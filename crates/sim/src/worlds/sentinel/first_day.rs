//! Operators who put the first day's files back on any machines, and restart them in any order, as Ansible does.
//! Some also reset the sentinels.
//!
//! Such files can leave Redis without a primary too, so these worlds need not agree in the end. Four things must hold:
//!
//! - Some server is a primary in the end, if some server's file has no `replicaof`. If the sentinels all name such a
//!   server, it is a primary or is linked to one.
//! - The sentinels do not all name a server that is linked to the choice of earlier sentinels.
//! - A server that has never been a primary leads no sentinel to another server.
//! - A server that has followed a primary for a while does not start as a primary, unless its file was put back.

use super::faults::{Fault, FaultKind};
use super::node::Node;
use super::plan::Plan;
use super::server::Disk;
use super::world::{Happening, World};
use crate::Time;
use crate::Violation;
use crate::replication::server_at;
use base::rng::Rng;
use member::StopMode;

/// How long a server may follow a primary before its file must say so.
const RECORDING_MS: u64 = 3000;
/// How long a server gets for a clean stop.
const STOP_MS: u64 = 500;

/// Whether a server's file must make it a replica.
#[derive(Debug, Default)]
pub(crate) struct Following {
    /// Since when it has been linked to a primary without a disturbance.
    since: Option<Time>,
    /// That has lasted long enough, and it has been a replica ever since.
    is_settled: bool,
    /// An operator has changed its role in this run, without rewriting its file.
    is_meddled_with: bool,
}

impl Plan {
    /// Adds a failover, and after it an operator who restores some of the machines.
    pub(crate) fn add_operator(&mut self, rng: &mut Rng, begin: Time) {
        let away_ms = self.down_after_ms + 1000 + rng.below(2000);
        let crash = FaultKind::CrashServer { server: Some(0), reset: true, disk: Disk::Whole };
        self.faults.push(Fault { at: begin, ms: away_ms, kind: crash.clone() });

        let mut at = begin + away_ms + rng.below(8000);
        if rng.below(3) == 0 {
            self.faults.push(Fault { at, ms: 100, kind: crash });
            at += rng.below(2000);
        }

        let is_clean = rng.below(2) == 0;
        let servers = (0..self.servers).map(|server| FaultKind::RestoreServer { server, is_clean });
        let sentinels = (0..self.sentinels).map(|sentinel| FaultKind::RestoreSentinel { sentinel });
        let takes_all = rng.below(2) == 0;
        let mut steps: Vec<FaultKind> = servers.chain(sentinels).collect();
        if !takes_all {
            steps.retain(|_| rng.below(2) == 0);
        }

        let is_in_order = rng.below(2) == 0;
        let longest_gap_ms = [50, 500, 3000][rng.below(3) as usize];
        while !steps.is_empty() {
            let next = if is_in_order { 0 } else { rng.below(steps.len() as u64) as usize };
            at += rng.below(longest_gap_ms);
            self.faults.push(Fault { at, ms: 50 + rng.below(1000), kind: steps.remove(next) });
        }

        if rng.below(4) == 0 {
            let first_at = begin + rng.below(at - begin);
            for sentinel in 0..self.sentinels {
                let kind = FaultKind::ResetSentinel { sentinel };
                self.faults.push(Fault { at: first_at + rng.below(2000), ms: 0, kind });
            }
        }

        self.faults.sort_by_key(|fault| fault.at);
        self.heal_at = self.heal_at.max(at + STOP_MS + 2000);
    }

    /// Whether an operator restores a file or resets a sentinel in this world.
    pub fn has_operator(&self) -> bool {
        self.faults.iter().any(|fault| {
            matches!(
                fault.kind,
                FaultKind::RestoreServer { .. } | FaultKind::RestoreSentinel { .. } | FaultKind::ResetSentinel { .. }
            )
        })
    }
}

impl World {
    /// Ends a server, and starts it with its first day's file after `ms`.
    pub fn restore_server(&mut self, server: usize, is_clean: bool, ms: u64) {
        if is_clean && self.server_runs(server) {
            self.remember_data(server);
            self.group.stop(server, StopMode { save: true, ..StopMode::default() }, STOP_MS, None);
            return self.plan_at(self.now + STOP_MS, Happening::RestoreServer { server, ms });
        }

        self.put_file_back(server, Disk::Whole, ms);
    }

    /// The time for a clean stop is over. A server that has stopped starts from the file that it has saved.
    pub(crate) fn restore_stopped_server(&mut self, server: usize, ms: u64) {
        let has_stopped = self.group.servers[server].node.is_none();
        self.put_file_back(server, if has_stopped { Disk::Old } else { Disk::Whole }, ms);
    }

    fn put_file_back(&mut self, server: usize, disk: Disk, ms: u64) {
        self.crash_server(server, true);
        self.group.servers[server].follows = self.plan.follows[server];
        self.servers[server].following = Following::default();
        self.plan_at(self.now + ms, Happening::StartServer { server, disk });
    }

    /// Ends a sentinel, and starts it with its first day's file after `ms`.
    pub fn restore_sentinel(&mut self, node: usize, ms: u64) {
        self.crash_sentinel(node, true);
        self.nodes[node].durable = Node::first_file(&self.plan);
        self.checker.file_is_lost();
        self.plan_at(self.now + ms, Happening::StartSentinel { node });
    }

    /// A sentinel that is reset forgets its peers, so it needs fewer votes, as one with its first day's file does.
    pub(crate) fn reset_sentinel(&mut self, node: usize) {
        if self.nodes[node].runs(self.now) {
            self.checker.file_is_lost();
            self.command(node, &["SENTINEL", "RESET", "mymaster"]);
        }
    }

    /// An operator sends a server `REPLICAOF`.
    pub fn order(&mut self, server: usize, follows: Option<usize>) {
        self.fault(FaultKind::Meddle { server, follows }, 0, false);
    }

    /// An operator has sent a server `REPLICAOF`. One who manages files also has them rewritten.
    pub(crate) fn note_meddling(&mut self, server: usize) {
        if self.plan.has_operator() && self.group.servers[server].serves() {
            self.group.save_role(server);
        } else {
            self.servers[server].following.is_meddled_with = true;
        }
    }

    /// Called after each step.
    pub(crate) fn note_following(&mut self, server: usize) {
        let Some(member) = self.group.servers[server].member() else { return };
        let is_replica = member.is_replica();
        let follows_primary = member.is_linked()
            && self.group.follows(server).is_some_and(|primary| self.is_undisturbed(server, primary));

        let following = &mut self.servers[server].following;
        following.since = if follows_primary { following.since.or(Some(self.now)) } else { None };
        following.is_settled |= following.since.is_some_and(|since| self.now > since + RECORDING_MS);
        following.is_settled &= is_replica;
    }

    /// Called after each step. An operator may be about to promote a standby that new sentinels are to watch.
    pub(crate) fn check_redirection(&mut self, server: usize) {
        let group = &self.group.servers[server];
        let Some(member) = group.member() else { return };

        let process = &mut self.servers[server];
        process.has_been_primary |= !member.is_replica();
        if !process.has_been_primary && member.sentinels_name_of_primary().is_some() {
            let what = format!("server {server} has never been a primary, and would turn new sentinels away");
            self.checker.violations.push(Violation { at: self.now, what });
        }
    }

    /// Whether a replica can talk to the server that it follows, and that one is a primary.
    fn is_undisturbed(&self, replica: usize, primary: usize) -> bool {
        let is_primary = self.group.servers[primary].serves() && self.group.follows(primary).is_none();
        let net = &self.group.net;
        let is_reached = net.reaches(replica, primary) && net.reaches(primary, replica);
        is_primary && is_reached && self.server_runs(replica) && self.server_runs(primary)
    }

    pub(crate) fn check_file_at_start(&mut self, server: usize) {
        let following = std::mem::take(&mut self.servers[server].following);
        let group = &self.group.servers[server];
        if following.is_settled && !following.is_meddled_with && group.follows.is_none() && !group.has_read_only_file {
            let what = format!("server {server} has followed a primary, and its file still makes it one");
            self.checker.violations.push(Violation { at: self.now, what });
        }
    }

    /// Whether there is a primary, as far as the servers' files allow one.
    pub(crate) fn has_primary_by_files(&self) -> Result<(), String> {
        let running = || (0..self.servers.len()).filter(|server| self.group.servers[*server].node.is_some());
        let is_primary_by_file = |server: &usize| self.group.servers[*server].follows.is_none();
        if running().any(|server| is_primary_by_file(&server))
            && !running().any(|server| self.group.accepts_writes(server))
        {
            return Err("a server's file has no replicaof, and no server is a primary".into());
        }

        let named: Vec<_> = (0..self.nodes.len()).filter_map(|node| server_at(&self.view(node)?.host)).collect();
        let is_named = |server: &usize| named.iter().all(|named| named == server);
        let follows_choice = |server: &usize| {
            let member = self.group.servers[*server].member().expect("it runs");
            member.is_linked() && member.sentinels_name_of_primary().is_some()
        };
        if let Some(server) = running().filter(follows_choice).find(is_named) {
            return Err(format!("all sentinels name server {server}, which follows the choice of earlier ones"));
        }

        match running().filter(is_primary_by_file).find(is_named) {
            Some(server) if !self.group.accepts_writes(server) && !self.is_linked(server) => Err(format!(
                "server {server} is the primary by its file and by all sentinels, and follows nobody who leads"
            )),
            Some(_) | None => Ok(()),
        }
    }
}
