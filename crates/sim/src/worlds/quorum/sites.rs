//! Groups with a standby site behind a slow link.
//!
//! Cuts of the link, outages of a site, switches and promotions are mixed into the faults. Once the group has recovered, one site must serve,
//! one copy of the stream must cross the link, and the group must pass a [`SiteTrial`].

use super::driver::Order;
use super::faults::{Fault, FaultKind, Loss, Moment, Target, Way};
use super::phases::SELF_FAILOVER_BOUND_MS;
use super::plan::{Plan, Sentinels, ServerPlan, between, pick};
use super::relays::{Proxy, Relaying};
use super::standbys::UNIX_ORIGIN_MS;
use super::wire::PROXY;
use super::world::World;
use crate::Time;
use base::rng::Rng;
use member::quorum::State;

/// The names of the sites.
pub const SITES: [&str; 2] = [base::site::DEFAULT, "far"];
/// How the violation of a failed trial begins.
pub const SITES_FAIL: &str = "the sites do not work";
/// The time in which a switch ends and the standby catches up, milliseconds. A refused link waits up to 5 s, and so may its replicas.
const SETTLING_MS: u64 = 30_000;
/// A standby that keeps up names a time that is at most this old, milliseconds: a heartbeat's period, and its way.
const FRESH_MS: i64 = 1500;
const FOR_EVER_MS: u64 = 1_000_000;

/// What a group with a standby site must do after it has recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteTrial {
    /// It moves to the other site.
    Switch,
    /// The link fails. So many milliseconds later the active site crashes in this way, or keeps serving. The standby site is promoted, and
    /// the other site returns.
    Disaster(u64, Option<Loss>),
    /// The active site crashes in this way, and the standby site is promoted. So many milliseconds after the old site's return the
    /// promoted one loses its power, and later returns too.
    SecondDisaster(Loss, u64),
    /// The primary changes three times while the link is down, and then the standby site's holder restarts.
    Elections,
}

impl Plan {
    /// The same plan with a standby site. A site trial replaces the other trials.
    pub fn with_sites(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0xFA_4517E);
        self.servers.truncate(usize::from(self.voters) + 1);
        let home = self.servers.len();
        for index in 0..pick(rng, &[3, usize::from(self.voters)]) {
            let priority = pick(rng, if index < 2 { &[100, 100, 50] } else { &[100, 200, 0] });
            self.servers.push(ServerPlan { site: 1, votes: true, priority, ..self.servers[index % home] });
        }
        self.site_link = (pick(rng, &[10, 30, 30, 80]), pick(rng, &[5000, 200, 40]));
        // A standby site needs a few seconds for its first copy, so most faults come after that.
        let delay_ms = pick(rng, &[0, 3500, 3500]);
        for fault in &mut self.faults {
            fault.at += delay_ms;
        }
        self.heal_at += delay_ms;
        self.add_site_faults(rng, delay_ms.max(800));
        (self.trial, self.retirement, self.tries_full_disk, self.zone_trial) = (None, None, false, None);
        if self.sentinels == Sentinels::None && self.failover_after_ms > 0 {
            let loss = pick(rng, &[None, Some(Loss::Process), Some(Loss::Power), Some(Loss::Disk)]);
            let disaster = SiteTrial::Disaster(pick(rng, &[0, 50, 700]), loss);
            let trial = pick(rng, &[SiteTrial::Switch, SiteTrial::Elections, disaster, disaster]);
            let longest_ms = pick(rng, &[500, 2500, 6000]);
            let second = SiteTrial::SecondDisaster(loss.unwrap_or(Loss::Power), between(rng, 0, longest_ms));
            self.site_trial = Some(if rng.below(4) == 0 { second } else { trial });
        }
        self
    }

    /// Half of the plans get relays and a proxy, which reaches both sites.
    pub fn perhaps_with_proxy(self) -> Self {
        let has_proxy = Rng::new(self.seed ^ 0x9A0C5).below(2) == 0;
        Self { relaying: has_proxy.then_some(Relaying::USUAL), ..self }
    }

    fn add_site_faults(&mut self, rng: &mut Rng, begin: Time) {
        let fault = |at, ms, target, kind| Fault { at, waits_for: None, ms, target, kind };
        let far = Target::Other(self.servers.len() - 1 - rng.below(2) as usize);
        for _ in 0..pick(rng, &[0, 1, 1, 3]) {
            let (at, ms) = (between(rng, begin, self.heal_at - 300), between(rng, 100, 3000));
            let cut = FaultKind::SiteCut(pick(rng, &[Way::Both, Way::Both, Way::In, Way::Out]));
            let outage = FaultKind::SiteOutage(pick(rng, &[Loss::Process, Loss::Power]));
            self.faults.push(fault(at, ms, pick(rng, &[Target::Primary, far, far]), pick(rng, &[cut, cut, outage])));
        }
        for site in [1, 0, 1].into_iter().take(pick(rng, &[0, 1, 1, 2, 3])) {
            let at = between(rng, begin, self.heal_at - 300);
            self.faults.push(fault(at, 0, Target::Primary, FaultKind::Order(Order::Switch(site))));
            let blow = pick(rng, &[FaultKind::Crash(Loss::Power), FaultKind::SiteCut(Way::Both), FaultKind::Lag]);
            let waits_for = Some((Moment::Change, pick(rng, &[0, 20, 200, 400, 600])));
            self.faults
                .extend((rng.below(2) == 0).then(|| Fault { waits_for, ..fault(at - 1, 1500, Target::Cause, blow) }));
        }
        if rng.below(6) == 0 {
            let at = between(rng, begin, self.heal_at);
            self.faults.push(fault(at, 4000, far, FaultKind::SiteCut(Way::Both)));
            let order = FaultKind::Order(pick(rng, &[Order::ForceAnyway, Order::ForceAlone]));
            self.faults.push(fault(at + between(rng, 1000, 3000), 0, far, order));
            self.heal_at = self.heal_at.max(at + 4500);
            // `FORCE` may lose the deletion of a user like any other write.
            self.shares = false;
        }
    }
}

impl World {
    pub(super) fn site_of(&self, s: usize) -> usize {
        self.servers[s].machine.options.site
    }

    /// The servers in the site of this one.
    pub(super) fn site_mates(&self, s: usize) -> Vec<usize> {
        (0..self.servers.len()).filter(|other| self.site_of(*other) == self.site_of(s)).collect()
    }

    /// The running servers of a site.
    pub fn running_in(&self, site: usize) -> Vec<usize> {
        self.processes().map(|(s, _)| s).filter(|s| self.site_of(*s) == site).collect()
    }

    /// The site that the primary's record calls active.
    pub(super) fn active_site(&self) -> usize {
        let primary = self.check.last_winner;
        let sites = self.report(primary).and_then(|report| report.sites);
        sites.and_then(|sites| SITES.iter().position(|name| *name == sites.active)).unwrap_or(self.site_of(primary))
    }

    /// The time up to which a server says that it has all writes, Unix milliseconds.
    pub fn complete_until_ms(&self, s: usize) -> Option<i64> {
        self.report(s)?.sites?.complete_until_ms
    }

    /// The bytes of the stream, and the snapshots, that have been sent from one site to the other.
    pub fn crossed(&self) -> (u64, u64) {
        self.wire.crossed
    }

    /// The standby that follows the primary, if there is exactly one, all others follow it, all keep up, and all voters are in the primary's site.
    pub fn holder(&self) -> Option<usize> {
        let primary = self.leader()?;
        let (report, standbys) = (self.report(primary)?, self.running_in(1 - self.site_of(primary)));
        let holder = *standbys.iter().find(|s| self.follows(**s) == Some(primary))?;
        let keeps_up = |s: &usize| {
            let is_fresh = self.complete_until_ms(*s) >= Some(UNIX_ORIGIN_MS + self.now() as i64 - FRESH_MS);
            let is_linked = self.servers[*s].process.as_ref().is_some_and(|process| process.member().is_linked());
            is_fresh && is_linked && (*s == holder || self.follows(*s) == Some(holder))
        };
        let is_whole = report.voters_up == report.voters.len() && report.is_record_committed && self.is_list_full();
        (is_whole && !report.sites?.is_switching && standbys.iter().all(keeps_up)).then_some(holder)
    }

    fn fail_sites<T>(&mut self, what: &str) -> Option<T> {
        if self.check.violations.is_empty() {
            self.check.fail(format!("{SITES_FAIL}: {what}"));
        }
        None
    }

    /// Waits until one site serves and the other keeps up over one link, and checks that one copy of the stream crosses.
    fn settle_sites(&mut self) -> Option<()> {
        let end = self.now() + SETTLING_MS;
        let state = |world: &Self| Some((world.leader()?, world.holder()?, world.reign()));
        let offset = |world: &Self, s: usize| world.servers[s].process.as_ref().map_or(0, |p| p.member().offset());
        while self.now() < end && self.can_recover() && self.check.violations.is_empty() {
            self.point_at_leader();
            let leader = self.leader();
            if let Some(leader) = leader {
                // No switch ends while the group wants more voters than a site has.
                let willing =
                    |site| self.running_in(site).iter().filter(|s| self.servers[**s].machine.options.votes).count();
                self.order(leader, Order::SetVoters(if willing(0).min(willing(1)) >= 5 { 5 } else { 3 }));
            }
            self.run_for(600);
            let Some(before @ (primary, holder, _)) = state(self) else { continue };
            // A primary that was elected meanwhile has not got that order.
            if leader != Some(primary) {
                continue;
            }

            // The primary feeds a link that a standby has just left, until the news has crossed.
            self.run_for(200);
            let (crossed, from) = (self.wire.crossed.0, offset(self, holder));
            self.run_for(1000);
            if state(self) == Some(before) {
                let (sent, written) = (self.wire.crossed.0 - crossed, offset(self, primary) - from);
                return if sent > written { self.fail_sites("more than one copy crosses the link") } else { Some(()) };
            }
        }
        if self.can_recover() { self.fail_sites("the standby site does not settle") } else { None }
    }

    /// Runs a trial on a group that has recovered.
    pub fn try_sites(&mut self, trial: SiteTrial) {
        self.lurking.clear();
        if self.settle_sites().is_some() {
            self.plan.heal_at = Time::MAX;
            _ = match trial {
                SiteTrial::Switch => self.switch_sites(),
                SiteTrial::Disaster(after_ms, loss) => self.promote_standby(after_ms, loss).and_then(|lost| {
                    let loss = self.tempt_proxy(&lost, loss)?;
                    self.return_to(&lost, loss)
                }),
                SiteTrial::SecondDisaster(loss, back_ms) => {
                    self.promote_standby(0, Some(loss)).and_then(|lost| self.lose_promoted_site(&lost, back_ms))
                }
                SiteTrial::Elections => self.elect_behind_cut(),
            };
        }
    }

    fn switch_sites(&mut self) -> Option<()> {
        let (target, snapshots) = (1 - self.active_site(), self.wire.crossed.1);
        let has_begun = self.run_until(SETTLING_MS, 500, |world| {
            world.order(world.check.last_winner, Order::Switch(target));
            world.active_site() == target
        });
        if !has_begun {
            return self.fail_sites("the switch is refused");
        }
        self.settle_sites()?;
        if self.site_of(self.check.last_winner) != target {
            return self.fail_sites("the switch is not finished");
        }
        if self.wire.crossed.1 > snapshots && self.has_long_backlog() {
            return self.fail_sites("the switch costs a full sync");
        }
        self.check.counts.switches += 1;
        Some(())
    }

    fn has_long_backlog(&self) -> bool {
        self.plan.backlog_bytes >= 1 << 20
    }

    /// Returns the servers of the old site.
    fn promote_standby(&mut self, after_ms: u64, loss: Option<Loss>) -> Option<Vec<usize>> {
        let primary = self.leader()?;
        let (lost, survivors) = (self.running_in(self.site_of(primary)), self.running_in(1 - self.site_of(primary)));
        let group = self.check.group_of(&self.servers[primary].process.as_ref()?.store)?;
        let chosen = pick(&mut self.wire.rng, &survivors);
        // The chosen server lacks the last writes, so it has to fetch them.
        self.strike(chosen, FaultKind::Lag, 600);
        self.run_for(500);
        let cut_ms = UNIX_ORIGIN_MS + self.now() as i64;
        self.strike(primary, FaultKind::SiteCut(Way::Both), FOR_EVER_MS);
        self.run_for(after_ms);
        if let Some(loss) = loss {
            self.strike(primary, FaultKind::SiteOutage(loss), FOR_EVER_MS);
        }
        self.run_for(2500);
        let named_ms = survivors.iter().filter_map(|s| self.complete_until_ms(*s)).max();
        let Some(named_ms) = named_ms.filter(|ms| *ms >= cut_ms - 600 - FRESH_MS) else {
            return self.fail_sites("the standby names no recent time");
        };
        let had: Vec<_> =
            survivors.iter().filter_map(|s| Some(self.servers[*s].process.as_ref()?.store.version)).collect();
        self.order(chosen, Order::ForceAnyway);
        let has_taken_over = |world: &mut Self| world.leader().is_some_and(|s| survivors.contains(&s));
        if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, has_taken_over) {
            return self.fail_sites("the promoted site does not serve");
        }
        // The operator moves the applications, which an old site that is only cut off would keep serving.
        for client in 0..self.plan.clients.len() {
            self.connect(client, self.check.last_winner);
        }
        let first_call = self.check.history.calls.len() as u32;
        if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| {
            world.can_recover() && world.check.last_write >= Some(first_call)
        }) {
            return self.fail_sites("the promoted site takes no write");
        }
        let version = self.servers[self.check.last_winner].process.as_ref()?.store.version;
        let due = self.check.standbys.answered_before(group, named_ms);
        if !had.into_iter().chain([due]).all(|part| self.check.tree.includes(version, part)) {
            return self
                .fail_sites("the promoted site lacks writes that a member had, or from before the time that it named");
        }
        Some(lost)
    }

    /// After a promotion the old site runs again, and has not heard of it. The proxy, which has found the promoted site,
    /// then loses that for some seconds. Returns the loss from which the old site has still to return.
    fn tempt_proxy(&mut self, old: &[usize], loss: Option<Loss>) -> Option<Option<Loss>> {
        if self.proxy.is_none() || loss == Some(Loss::Disk) {
            return Some(loss);
        }

        let promoted = self.site_mates(self.check.last_winner);
        let follows_promoted = |world: &mut Self| {
            let host = world.proxy.as_ref().and_then(|proxy| proxy.primary(world.now()));
            promoted.iter().any(|s| Some(world.wire.host_of(*s)) == host)
        };
        // Beside an old site that still serves, only the proxy's next try of the machines shows the promotion.
        if !self.run_until(SETTLING_MS + SELF_FAILOVER_BOUND_MS, 50, follows_promoted) {
            return self.fail_sites("the proxy does not find the promoted site");
        }

        for s in old {
            self.start(*s);
        }
        self.run_for(3000);

        let silent_ms = between(&mut self.wire.rng, 4000, 7000);
        self.cut(1 << PROXY, promoted.iter().map(|s| 1 << s).sum(), Way::Both, silent_ms);
        if self.wire.rng.below(2) == 0 {
            self.with_proxy(Proxy::lose_power);
        }
        self.run_for(silent_ms);

        if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, follows_promoted) {
            return self.fail_sites("the proxy does not find the promoted site again");
        }
        self.check.counts.tempted_proxies += 1;
        Some(None)
    }

    /// The way back after a promotion.
    fn return_to(&mut self, lost: &[usize], loss: Option<Loss>) -> Option<()> {
        let old_wins = |world: &Self| Vec::from_iter(world.check.groups.iter().rev().skip(1).map(|old| old.latest_win));
        let (snapshots, elections) = (self.wire.crossed.1, old_wins(self));
        self.heal_network();
        lost.iter().for_each(|s| self.start(*s));
        // The operator does not help here, as it does while the sites settle.
        let has_joined =
            |world: &mut Self| lost.iter().all(|s| world.report(*s).is_some_and(|report| report.group != "-"));
        if self.plan.has_seeds && loss == Some(Loss::Disk) && !self.run_until(SETTLING_MS, 50, has_joined) {
            return self.fail_sites("the old site stays outside the group");
        }
        self.settle_sites()?;
        if loss.is_some() && old_wins(self) != elections {
            return self.fail_sites("the old site elects a primary when it returns");
        }
        if self.wire.crossed.1 > snapshots + 1 && self.has_long_backlog() {
            return self.fail_sites("the way back costs more than one full sync");
        }
        self.check.counts.disasters += 1;
        self.switch_sites()
    }

    /// The promoted site is lost `back_ms` after the old one has started. If the old site has any data then, it must serve again.
    fn lose_promoted_site(&mut self, old: &[usize], back_ms: u64) -> Option<()> {
        let (primary, home) = (self.leader()?, self.site_of(*old.first()?));
        let promoted = self.running_in(1 - home);
        self.heal_network();
        old.iter().for_each(|s| self.start(*s));
        self.run_for(back_ms / 2);
        self.point_at_leader();
        self.run_for(back_ms / 2);
        // It is refused unless the old site has caught up.
        self.order(primary, Order::Switch(home));
        let switching_ms = pick(&mut self.wire.rng, &[0, 100, 400]);
        self.run_for(switching_ms);
        self.strike(primary, FaultKind::SiteOutage(Loss::Power), FOR_EVER_MS);
        self.run_for(SELF_FAILOVER_BOUND_MS / 2);
        let has_data = |s: &&usize| {
            self.servers[**s]
                .process
                .as_ref()
                .is_some_and(|p| p.store.record.is_some() && p.member().position().is_some())
        };
        if let Some(&chosen) = old.iter().find(has_data) {
            let leader = |world: &Self| old.iter().copied().find(|s| world.is(*s, State::Leading));
            // `FORCE` is refused if the old site has elected a primary by itself.
            self.order(chosen, Order::ForceAlone);
            if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| leader(world).is_some()) {
                return self.fail_sites("the old site does not serve after a second disaster");
            }
            self.check.counts.second_disasters += 1;
        }
        promoted.iter().for_each(|s| self.start(*s));
        self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| world.can_recover());
        self.settle_sites()
    }

    fn elect_behind_cut(&mut self) -> Option<()> {
        let (primary, snapshots) = (self.leader()?, self.wire.crossed.1);
        self.strike(primary, FaultKind::SiteCut(Way::Both), FOR_EVER_MS);
        for _ in 0..3 {
            self.order(self.check.last_winner, Order::Failover(None));
            self.run_for(1500);
            if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| world.leader().is_some()) {
                return self.fail_sites("the active site stops without its link");
            }
        }
        self.heal_network();
        self.settle_sites()?;
        let loss = pick(&mut self.wire.rng, &[Loss::Process, Loss::Power, Loss::Disk]);
        let down_ms = pick(&mut self.wire.rng, &[10, 1200, 4000]);
        self.strike(self.holder()?, FaultKind::Crash(loss), down_ms);
        self.run_for(down_ms + 10);
        self.settle_sites()?;
        if self.wire.crossed.1 > snapshots && self.has_long_backlog() {
            return self.fail_sites("a full sync crosses the link");
        }
        self.check.counts.resumed_sites += 1;
        Some(())
    }
}
