//! Groups whose servers are in three zones, with a delay for each pair of zones.
//!
//! The loss of a whole zone is mixed into the faults. Once the group has recovered, its voters must be spread as well as they can be, and
//! it must pass a [`ZoneTrial`].

use super::faults::{Fault, FaultKind, Loss, Target};
use super::phases::SELF_FAILOVER_BOUND_MS;
use super::plan::{Plan, Sentinels, between, pick};
use super::world::World;
use crate::Time;
use base::rng::Rng;
use member::quorum::ZoneLoss;

/// The names of the zones.
pub const ZONES: [&str; 3] = ["east", "north", "west"];
/// How the violation of a failed trial begins.
pub const ZONES_FAIL: &str = "the zones do not work";
/// The priority of the preferred server. No other server has one that is as good.
const PREFERRED: u32 = 10;
/// The time in which the voters are spread and the preferred server leads, milliseconds. A spare must be connected for 5 s, and the
/// faults may have doubled the delay of a return several times.
const SETTLING_MS: u64 = 60_000;
/// How long the preferred server runs between two restarts, milliseconds.
const UPTIME_MS: u64 = 1500;
/// The primary has settled if it survives this many restarts of the preferred server in a row.
const CALM_RESTARTS: usize = 3;
const FOR_EVER_MS: u64 = 1_000_000;

/// What a group with zones must survive after it has recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneTrial {
    /// The zone so many places after the primary's is lost for good, in this way.
    Loss(usize, Option<Loss>),
    /// The preferred server keeps restarting.
    Restarts,
}

impl Plan {
    /// The same plan with three zones. A zone trial replaces the other trials, which would take a return for a fault.
    pub fn with_zones(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x20_9E5);
        self.place_in_zones(rng, &[1, 5, 30]);
        for _ in 0..pick(rng, &[0, 1, 1, 2]) {
            let (at, ms) = (between(rng, 800, self.heal_at - 300), between(rng, 500, 4000));
            let target = pick(rng, &[Target::Primary, Target::Other(1), Target::Other(2)]);
            self.faults.push(Fault { at, waits_for: None, ms, target, kind: FaultKind::ZoneOutage(draw_loss(rng)) });
        }
        if self.sentinels == Sentinels::Unaware {
            // Redis's sentinels would undo each return.
            self.return_after_ms = 0;
        }
        (self.trial, self.retirement, self.tries_full_disk) = (None, None, false);
        if self.sentinels == Sentinels::None && self.failover_after_ms > 0 {
            let loss = ZoneTrial::Loss(pick(rng, &[0, 0, 1, 2]), draw_loss(rng));
            self.zone_trial =
                Some(if self.return_after_ms > 0 && rng.below(2) == 0 { ZoneTrial::Restarts } else { loss });
        }
        self
    }

    /// Puts the servers in zones whose distances are among `delays_ms`, and prefers one server. The first servers, which found the group,
    /// often share a zone.
    pub(crate) fn place_in_zones(&mut self, rng: &mut Rng, delays_ms: &[u64]) {
        let voting: Vec<usize> = (0..self.servers.len()).filter(|s| self.servers[*s].votes).collect();
        for server in &mut self.servers {
            server.zone = Some(pick(rng, &[0, 0, 1, 2]));
        }
        for (zone, s) in voting.iter().rev().take(ZONES.len()).enumerate() {
            self.servers[*s].zone = Some(zone);
        }
        self.servers[pick(rng, &voting)].priority = PREFERRED;
        self.zone_delays_ms = std::array::from_fn(|_| pick(rng, delays_ms));
        self.return_after_ms = pick(rng, &[0, 300, 300, 1000]);
    }
}

/// `None` cuts the zone off.
fn draw_loss(rng: &mut Rng) -> Option<Loss> {
    pick(rng, &[None, Some(Loss::Process), Some(Loss::Power)])
}

impl World {
    fn zone_of(&self, s: usize) -> usize {
        self.servers[s].machine.options.zone.expect("the world has zones")
    }

    fn priority_of(&self, s: usize) -> u32 {
        self.servers[s].machine.options.priority
    }

    /// The servers in the zone of this one.
    pub(super) fn neighbours(&self, s: usize) -> Vec<usize> {
        (0..self.servers.len()).filter(|other| self.zone_of(*other) == self.zone_of(s)).collect()
    }

    /// The running servers in the primary's list of voters.
    pub fn listed_servers(&self) -> Vec<usize> {
        let Some(report) = self.leader().and_then(|s| self.report(s)) else { return Vec::new() };
        let is_listed = |id: String| report.voters.iter().any(|(listed, _)| *listed == id);
        self.processes().filter(|(_, process)| is_listed(process.report().id)).map(|(s, _)| s).collect()
    }

    fn count_by_zone(&self, servers: &[usize]) -> [usize; 3] {
        std::array::from_fn(|zone| servers.iter().filter(|s| self.zone_of(**s) == zone).count())
    }

    /// Whether no other choice of as many voters would have fewer in its fullest zone.
    fn is_spread(&self) -> bool {
        let willing: Vec<usize> =
            self.processes().map(|(s, _)| s).filter(|s| self.servers[*s].machine.options.votes).collect();
        let (listed, available) = (self.listed_servers(), self.count_by_zone(&willing));
        let fullest = self.count_by_zone(&listed).into_iter().max().unwrap_or(0);
        let fit_below = available.iter().map(|count| fullest.saturating_sub(1).min(*count)).sum::<usize>();
        self.is_list_full() && fit_below < listed.len()
    }

    /// Whether a listed voter has a better priority than the primary, although the primary should hand over to it.
    fn owes_return(&self) -> bool {
        let rank = |s: usize| self.priority_of(s).wrapping_sub(1);
        let best = self.listed_servers().into_iter().map(rank).min();
        self.plan.return_after_ms > 0 && self.leader().is_none_or(|primary| best < Some(rank(primary)))
    }

    /// Waits until the list and the primary are what the zones and the priorities ask for, and stay so.
    fn settle_zones(&mut self) -> bool {
        let end = self.now() + SETTLING_MS;
        while self.now() < end && self.can_recover() && self.check.violations.is_empty() {
            self.point_at_leader();
            let (listed, is_right) = (self.listed_servers(), self.is_spread() && !self.owes_return());
            if self.is_calm() && is_right && listed == self.listed_servers() {
                return true;
            }
        }
        if self.can_recover() {
            let (primary, listed) = (self.leader(), self.listed_servers());
            self.check
                .fail(format!("{ZONES_FAIL}: the primary {primary:?} with the voters {listed:?} is not the best"));
        }
        false
    }

    /// Runs a trial on a group that has recovered.
    pub fn try_zones(&mut self, trial: ZoneTrial) {
        self.lurking.clear();
        if !self.settle_zones() {
            return;
        }
        // A voter that has lost its ID stays listed until a spare comes, and the group may survive nothing meanwhile.
        if self.leader().and_then(|s| self.report(s)).is_none_or(|report| report.voters_up < report.voters.len()) {
            return;
        }
        self.plan.heal_at = Time::MAX;
        match trial {
            ZoneTrial::Loss(places, loss) => self.lose_zone(places, loss),
            ZoneTrial::Restarts => self.restart_preferred_server(),
        }
    }

    /// The group must keep serving if the primary says that it would, and the best priority must win.
    fn lose_zone(&mut self, places: usize, loss: Option<Loss>) {
        let (primary, listed) = (self.leader().expect("the group has settled"), self.listed_servers());
        let best_outside = |world: &Self, zone| {
            let outside = listed.iter().filter(|s| world.zone_of(**s) != zone);
            outside.map(|s| world.priority_of(*s)).filter(|priority| *priority > 0).min()
        };
        let has_majorities = self.count_by_zone(&listed).iter().all(|count| 2 * count < listed.len());
        let survives = has_majorities && best_outside(self, self.zone_of(primary)).is_some();
        let said = self.report(primary).expect("the primary runs").zone_loss;
        if (said == ZoneLoss::Survived) != survives {
            return self.check.fail(format!("{ZONES_FAIL}: the primary says {said:?} of the voters {listed:?}"));
        }
        let zone = (self.zone_of(primary) + places) % ZONES.len();
        let Some(&victim) = listed.iter().find(|s| self.zone_of(**s) == zone).filter(|_| survives) else { return };
        let expected = if places == 0 { best_outside(self, zone) } else { Some(self.priority_of(primary)) };
        self.strike(victim, FaultKind::ZoneOutage(loss), FOR_EVER_MS);
        let first_call = self.check.history.calls.len() as u32;
        let has_winner = |world: &mut Self| world.leader().is_some_and(|s| world.zone_of(s) != zone);
        if !self.run_until(SELF_FAILOVER_BOUND_MS, 10, has_winner) {
            return self.check.fail(format!("{ZONES_FAIL}: the group has no primary without {}", ZONES[zone]));
        }
        let winner = self.check.last_winner;
        if Some(self.priority_of(winner)) != expected {
            return self.check.fail(format!("{ZONES_FAIL}: server {winner} leads, although a priority is better"));
        }
        let has_written =
            |world: &mut Self| world.plan.clients.is_empty() || world.check.last_write >= Some(first_call);
        if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, has_written) {
            self.check.fail(format!("{ZONES_FAIL}: the group takes no write without {}", ZONES[zone]));
        }
        self.check.counts.lost_zones += 1;
    }

    /// The preferred server runs for longer than `quorum-return-after` each time, but the other servers must stop handing over to it.
    fn restart_preferred_server(&mut self) {
        let preferred = self.leader().expect("the group has settled");
        let listed = self.listed_servers();
        let can_lead = |s: &usize| *s != preferred && self.priority_of(*s) > 0;
        if self.priority_of(preferred) != PREFERRED || listed.len() < 3 || !listed.iter().any(can_lead) {
            return;
        }
        // Each server has a delay of its own, which exceeds the uptime after three doublings.
        let (restarts_max, mut calm_restarts) = (4 * self.servers.len() + CALM_RESTARTS, 0);
        for _ in 0..restarts_max {
            self.strike(preferred, FaultKind::Crash(Loss::Process), FOR_EVER_MS);
            if !self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| world.leader().is_some()) {
                return self.check.fail(format!("{ZONES_FAIL}: nobody replaces the preferred server"));
            }
            let reign = self.reign();
            self.start(preferred);
            self.run_for(UPTIME_MS);
            // A server that dies while it takes over, or in a list of two, tests the majority and not the return.
            self.run_until(SELF_FAILOVER_BOUND_MS, 50, |world| world.is_list_full() && !world.is_changing_roles());
            calm_restarts = if self.reign() == reign { calm_restarts + 1 } else { 0 };
            if calm_restarts == CALM_RESTARTS {
                self.check.counts.settled_returns += 1;
                return;
            }
        }
        self.check.fail(format!("{ZONES_FAIL}: the primary does not settle in {restarts_max} restarts"));
    }
}
