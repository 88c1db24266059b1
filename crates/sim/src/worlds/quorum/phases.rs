//! The two phases of a run: anything may fail, then the faults end and the group must serve again if it can.

use super::check::{Counts, Record};
use super::driver::{Input, Order, Process};
use super::faults::Loss;
use super::plan::{Plan, Sentinels};
use super::sentinels::FAILOVER_TIMEOUT_MS;
use super::world::{RETRANSMIT_MS, World};
use crate::explore::{Explored, Outcome};
use crate::sharing::TableId;
use crate::{Time, Violation};
use member::quorum::State;

/// How a violation of liveness begins.
pub const NO_RECOVERY: &str = "the group does not recover";
/// How often the world is looked at after the faults, milliseconds.
const LOOK_MS: u64 = 50;

/// How long the effects of faults outlast them, milliseconds. The longest is a connection whose other end has vanished without a reset,
/// which `repl-timeout` (at most 3 s here) ends. A slow job of the disk (2.5 s) and a lost message (1 s) pass meanwhile.
const AFTERMATH_MS: u64 = RETRANSMIT_MS + 3000;
/// One election and the first commit, milliseconds: the rounds of `STATUS` and `ELECT`, two full syncs of 0.5 s each (the candidate's,
/// then a voter's), the pause of 1 s before a broken link is tried again, and 550 ms for the old lease.
const ELECTION_MS: u64 = 3000;

/// Under `quorum-failover-after` a group with a majority acknowledges a write this soon after the last fault, milliseconds: the
/// aftermath, then two rounds of silence (at most 0.8 s, and 0.4 s by rank and chance) and election, because two candidates may collide.
pub const SELF_FAILOVER_BOUND_MS: u64 = AFTERMATH_MS + 2 * (1200 + ELECTION_MS);
/// The same under sentinels. A sentinel that has voted waits twice `failover-timeout` before it tries again. They may need three tries: one
/// that began during the faults, one with a split vote, and one that works. Each needs `down-after-milliseconds` (at most 1 s) and an `INFO`.
pub const SENTINEL_BOUND_MS: u64 = AFTERMATH_MS + 3 * (2 * FAILOVER_TIMEOUT_MS + 2000) + ELECTION_MS;
/// The list is full this soon after that: a refused link waits up to 5 s, and two dead voters are each replaced after `repl-timeout`.
const REFILL_BOUND_MS: u64 = 5000 + 2 * (3000 + 1000);
/// How long the operator waits before repeating an order, milliseconds.
const PATIENCE_MS: u64 = ELECTION_MS;

impl World {
    /// Whether each list of a group that may still count has a majority with its ids and data, and a voter among them that may stand.
    pub(crate) fn has_majority(&self, group: usize) -> bool {
        let members: Vec<_> =
            self.processes().filter(|(_, p)| has_position(p)).map(|(s, p)| (s, p.report().id)).collect();
        let records = || self.held_records().filter(|record| record.group == group);
        let Some(latest) = records().map(|record| record.epoch).max() else { return false };
        let kept = |id: &String| members.iter().find(|(_, own)| own == id).map(|(s, _)| *s);
        records().filter(|record| record.epoch == latest).all(|record| {
            let kept: Vec<usize> = record.voters.iter().filter_map(|(id, _)| kept(id)).collect();
            // A vote in doubt needs one more than a majority. Those of servers without data are not relied on here.
            let is_sure = |s: &&usize| self.report(**s).is_none_or(|report| report.doubt.is_none());
            let (sure, majority) = (kept.iter().filter(is_sure).count(), record.voters.len() / 2 + 1);
            let has_votes = sure >= majority || kept.len() > majority || kept.len() == record.voters.len();
            has_votes && kept.iter().any(|s| self.servers[*s].machine.options.priority > 0)
        })
    }

    /// The last record of each running server that has one.
    fn held_records(&self) -> impl Iterator<Item = &Record> {
        self.processes().filter_map(|(_, process)| Some(&self.check.records[process.store.record?]))
    }

    /// Whether the group has to serve again.
    pub(super) fn can_recover(&self) -> bool {
        let Some(group) = self.check.groups.len().checked_sub(1) else { return false };
        let is_related = |record: &Record| record.group == group || self.check.overrules(group, record);
        // The promise begins when the founding is committed, and a closing record ends it. Only an operator can join two groups.
        self.check.groups[group].has_answered()
            && !self.check.records.iter().any(|record| record.size == 0 && is_related(record))
            && self.held_records().all(is_related)
            && self.processes().all(|(_, p)| ["-", &self.check.groups[group].name].contains(&&*p.report().group))
            && self.has_majority(group)
    }

    /// The operator promotes the replica with the latest data.
    fn promote_somebody(&mut self) {
        let can_stand = self.processes().filter(|(_, process)| process.report().can_stand && !process.is_primary());
        let furthest = can_stand.max_by_key(|(_, process)| (process.report().epoch, process.member().offset()));
        if let Some((s, _)) = furthest {
            self.order(s, Order::Promote);
        }
    }

    /// Redis's sentinels never promote the server that they take for the primary. An operator must step in after demoting it, and
    /// where no other server may stand.
    fn may_strand_sentinels(&self) -> bool {
        let may_stand = |(s, p): &(usize, &Process)| self.servers[*s].machine.options.priority > 0 && has_position(p);
        self.plan.sentinels == Sentinels::Unaware
            && (self.plan.has_follow() || self.processes().filter(may_stand).count() <= 1)
    }

    pub(super) fn leader(&self) -> Option<usize> {
        Some(self.check.last_winner).filter(|s| self.is(*s, State::Leading))
    }

    /// Admits the removed machines again, and points the servers at the primary that cannot find it: those that an operator has led astray, those that never had a list, and all if
    /// it is in no list.
    pub(super) fn point_at_leader(&mut self) {
        let Some(leader) = self.leader() else { return };
        self.admit_removed(leader);
        let was_meddled_with = self.plan.sentinels != Sentinels::None
            || self.plan.failover_after_ms == 0
            || self.plan.has_follow()
            || self.check.counts.forces > 0
            || self.report(leader).is_some_and(|report| !report.is_voter);
        for s in (0..self.servers.len()).filter(|s| *s != leader) {
            // With seeds, a new server needs no help, unless it has followed the founder and missed the founding.
            // By rule 27 one with keys and no record needs help too, as when it has lost its voter file and its position.
            let has_followed_founder = s < usize::from(self.plan.voters) && self.servers[s].machine.runs == 1;
            let seeks = |process: &Process| {
                let may_join = !has_followed_founder && process.store.is_empty();
                self.plan.has_seeds && (may_join || process.member().group().is_some())
            };
            let is_new = self.servers[s]
                .process
                .as_ref()
                .is_some_and(|process| process.store.record.is_none() && !seeks(process));
            // A standby finds its source by itself, once it has met the primary.
            let has_holder = self.servers[s].process.as_ref().is_some_and(|process| process.store.record.is_none())
                && self.follows(s).is_some_and(|source| self.running_in(self.site_of(s)).contains(&source));
            let is_standby = self.site_of(s) != self.active_site()
                && (has_holder || self.report(s).and_then(|report| report.sites).is_some_and(|sites| sites.is_standby));
            if self.follows(s) != Some(leader) && !is_standby && (is_new || was_meddled_with) {
                self.order(s, Order::Follow(leader));
            }
        }
    }

    /// Whether the list has as many live voters as it should, or as there are.
    pub(super) fn is_list_full(&self) -> bool {
        let Some(process) = self.leader().and_then(|s| self.servers[s].process.as_ref()) else { return false };
        let size = process.store.record.map_or(0, |record| self.check.records[record].size);
        let active = self.running_in(self.active_site());
        let willing = active.iter().filter(|s| self.servers[**s].machine.options.votes).count();
        let report = process.report();
        report.voters_up >= willing.min(size.into()) && report.voters.len() <= size.into() && report.removed.is_empty()
    }

    /// A primary that has missed the founding serves outside the promise, until it reads the option from its file.
    fn restart_outsiders(&mut self, is_excused: impl Fn(&Process) -> bool) {
        let outsiders = self.processes().filter(|(_, process)| process.serves_outside() && is_excused(process));
        for s in outsiders.map(|(s, _)| s).collect::<Vec<_>>() {
            self.crash(s, Loss::Process, 0);
        }
    }

    /// Ends the faults, and waits for the group. Returns how long it took to acknowledge a write, if it had to.
    fn recover(&mut self) -> Option<Time> {
        self.heal_network();
        self.servers.iter_mut().filter_map(|server| server.process.as_mut()).for_each(|p| p.disarm_faults());
        self.restart_outsiders(|_| true);
        let is_automatic = self.plan.failover_after_ms > 0;
        if self.plan.sentinels == Sentinels::Unaware && is_automatic {
            // They would undo each election, which is safe and useless.
            self.sentinels.iter_mut().for_each(|sentinel| sentinel.stop(&mut self.wire));
        }
        let (healed_at, first_call) = (self.now(), self.check.history.calls.len() as u32);
        let congested_ms = self.wire.congested_ms();
        // A stop may still take a majority's memory, if it is under way or waits for a slow command.
        let is_settled = |p: &Process| {
            let awaits_stop = p.inbox.iter().any(|input| matches!(input, Input::Order(Order::Stop(_))));
            !p.member().is_starting() && p.member().stop_deadline_ms().is_none() && !awaits_stop
        };
        self.run_until(AFTERMATH_MS, LOOK_MS, |world| {
            world
                .servers
                .iter()
                .all(|server| server.machine.is_retired || server.process.as_deref().is_some_and(is_settled))
        });
        let is_manual = !is_automatic && (self.plan.sentinels == Sentinels::None || self.may_strand_sentinels());
        let bound_ms = if self.plan.sentinels == Sentinels::None { SELF_FAILOVER_BOUND_MS } else { SENTINEL_BOUND_MS };
        // A real link would send its queue at full speed now. These keep their pace, so their repair ends later.
        let bound_ms = bound_ms + congested_ms;
        let mut next_order_at = healed_at + 500;
        let serves = self.run_until(healed_at + bound_ms - self.now(), LOOK_MS, |world| {
            // Redis's sentinels may promote the next server that has missed the founding, and are then content.
            let are_unaware = world.plan.sentinels == Sentinels::Unaware;
            if world.can_recover() {
                // An order from the time of the faults may have waited for a slow command.
                world.restart_outsiders(|process| are_unaware || process.is_told_to_serve_alone);
            }
            if is_manual && world.now() >= next_order_at && world.leader().is_none() {
                next_order_at = world.now() + PATIENCE_MS;
                world.promote_somebody();
            }
            world.check.last_write >= Some(first_call) || world.now() >= healed_at + 1500 && !world.can_recover()
        });
        if !serves {
            self.check.fail(format!("{NO_RECOVERY}: it acknowledges no write within {bound_ms} ms"));
        }
        let took_ms = self.now() - healed_at;
        if self.check.last_write < Some(first_call) || !self.can_recover() {
            return None;
        }
        self.check.counts.recoveries += 1;
        self.reads_from = Some(self.check.history.calls.len() as u32);
        let mut next_order_at = self.now() + 300;
        let is_whole = self.run_until(bound_ms + REFILL_BOUND_MS, LOOK_MS, |world| {
            if world.now() >= next_order_at {
                next_order_at = world.now() + 1000;
                world.point_at_leader();
                if is_manual && world.leader().is_none() {
                    next_order_at = world.now() + PATIENCE_MS;
                    world.promote_somebody();
                }
            }
            world.unread_key().is_none() && world.is_list_full() || !world.can_recover()
        });
        if !is_whole {
            self.check.fail(match self.unread_key() {
                Some(key) => format!("{NO_RECOVERY}: the last read of key {key} gets no answer"),
                None => format!("{NO_RECOVERY}: its list does not fill up"),
            });
        } else if self.plan.shares {
            self.compare_tables(bound_ms + REFILL_BOUND_MS, is_manual);
        }
        if let Some(retirement) = self.plan.retirement.filter(|_| self.is_calm()) {
            self.try_retirement(retirement);
        }
        if let Some(trial) = self.plan.trial {
            self.try_when_calm(trial);
        }
        if self.plan.tries_full_disk && self.is_calm() {
            self.try_full_disk();
        }
        if let Some(trial) = self.plan.disk_trial.filter(|_| self.is_calm()) {
            self.try_disks(trial);
        }
        if let Some(trial) = self.plan.illness_trial
            && self.is_calm()
        {
            self.try_illness(trial);
        }
        if let Some(trial) = self.plan.zone_trial {
            self.try_zones(trial);
        }
        if let Some(trial) = self.plan.site_trial {
            self.try_sites(trial);
        }
        Some(took_ms)
    }

    /// A running server whose shared users and options are not those of the last primary.
    fn server_with_other_table(&self) -> Option<usize> {
        let table = self.servers[self.check.last_winner].process.as_ref().map(|process| process.store.table);
        self.processes().find(|(_, process)| Some(process.store.table) != table).map(|(s, _)| s)
    }

    /// The clients stop changing the shared users and options, and all servers must get the same.
    fn compare_tables(&mut self, bound_ms: u64, is_manual: bool) {
        self.clients.iter_mut().for_each(|client| client.shares = false);
        let mut next_order_at = self.now();
        self.run_until(bound_ms + self.wire.under_way_ms(), LOOK_MS, |world| {
            if world.server_with_other_table().is_none() || !world.can_recover() {
                return true;
            }
            if world.now() >= next_order_at {
                next_order_at = world.now() + 1000;
                world.point_at_leader();
                if is_manual && world.leader().is_none() {
                    next_order_at = world.now() + PATIENCE_MS;
                    world.promote_somebody();
                }
            }
            false
        });
        if !self.can_recover() {
            return;
        }
        match self.server_with_other_table() {
            Some(s) => self.check.fail(format!("{NO_RECOVERY}: server {s} ends with other users or settings")),
            None => {
                let has_entries = self.processes().any(|(_, process)| process.store.table != TableId::EMPTY);
                self.check.counts.equal_tables += u64::from(has_entries);
            }
        }
    }
}

fn has_position(process: &Process) -> bool {
    process.store.record.is_some() && process.member().position().is_some()
}

/// Runs a plan, and says how much has happened.
///
/// # Errors
/// What was wrong first.
pub fn run(plan: &Plan, verbose: bool) -> Result<(Outcome, Counts), Violation> {
    let mut world = World::new(plan.clone(), verbose);
    world.run_for(plan.heal_at);
    let agreed_after_ms = if world.check.violations.is_empty() { world.recover().unwrap_or(0) } else { 0 };
    if verbose {
        world.processes().for_each(|(s, p)| eprintln!("server {s} follows {:?}: {:?}", world.follows(s), p.report()));
    }
    let counts = world.finish()?;
    Ok((Outcome { trace: world.trace, steps: world.steps, agreed_after_ms }, counts))
}

impl Explored for Plan {
    const SIMPLER: &'static [fn(&mut Self)] = &[
        |plan| plan.lost_per_mille = 0,
        |plan| plan.expires_one_in = 0,
        |plan| plan.has_footprints = false,
        |plan| plan.shares = false,
        |plan| plan.listeners.clear(),
        |plan| plan.trial = None,
        |plan| plan.retirement = None,
        |plan| plan.tries_full_disk = false,
        |plan| plan.disk_trial = None,
        |plan| plan.illness_trial = None,
        |plan| plan.zone_trial = None,
        |plan| plan.site_trial = None,
        |plan| plan.delay_ms = (1, 1),
        |plan| plan.servers.iter_mut().for_each(|server| server.clock_rate = 1000),
    ];

    fn from_seed(seed: u64) -> Self {
        Self::from_seed(seed)
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(self, verbose).map(|(outcome, _)| outcome)
    }

    fn faults(&self) -> usize {
        self.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.faults.remove(fault);
    }
}
