//! The faults that the worlds with relays add to a plan.

use super::{Relaying, TRUNK_PROMISE_MS};
use crate::quorum::Point;
use crate::quorum::faults::{Clocks, Fault, FaultKind, Loss, ProxyFault, Target, Way};
use crate::quorum::plan::{Plan, between, pick};
use crate::quorum::slow_work::Cost;
use crate::{Time, disk};
use base::rng::Rng;

/// A world that loses a first trunk lasts until the clients of that trunk would have timed out.
const FIRST_TRUNK_MS: u64 = 14_000;

impl Plan {
    /// The same plan with relays, and with further faults that outlast a contact. Every fourth has slow work in place of all faults.
    pub fn with_relays(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x4E1A7);
        let is_undisturbed = rng.below(4) == 0;
        if is_undisturbed {
            self.faults.clear();
        }
        let first_ms = self.heal_at;
        let mut reads_end_at = 0;
        for _ in 0..between(rng, 1, 3) {
            let (at, ms) = (between(rng, 1500, first_ms), pick(rng, &[2800, 3100, 3600, 5000, 9000]));
            let other = Target::Other(between(rng, 1, self.servers.len() as u64 - 1) as usize);
            let (target, way) =
                (pick(rng, &[Target::Primary, other]), pick(rng, &[Way::Both, Way::Both, Way::In, Way::Out]));
            let big_write = FaultKind::CostlyWrite(Cost { bytes: 5 * ms as usize, ms: 0 });
            let kinds: &[FaultKind] = match rng.below(if is_undisturbed { 2 } else { 8 }) {
                0 => &[FaultKind::SlowRead],
                1 => &[FaultKind::SlowLink(5), big_write],
                2 | 3 => &[FaultKind::Isolate(0, way)],
                4 => &[FaultKind::Cut(between(rng, 1, 2) as usize, way)],
                5 | 6 => &[FaultKind::Crash(pick(rng, &[Loss::Power, Loss::Machine]))],
                _ => &[FaultKind::Freeze(Point::BetweenRounds, Clocks::All)],
            };
            self.faults.extend(kinds.iter().map(|&kind| Fault { at, waits_for: None, ms, target, kind }));

            // Slow reads of one server run one after another.
            if matches!(kinds, [FaultKind::SlowRead]) {
                reads_end_at = at.max(reads_end_at) + ms;
            }
            self.heal_at = self.heal_at.max(at + ms).max(reads_end_at);
        }
        if !is_undisturbed {
            self.add_doubts();
            self.add_faults_of_proxy();
            self.add_full_disk();
            self.add_fresh_winner();
            self.add_dropped_trunks();
        }

        let undisturbed_until = if is_undisturbed { self.heal_at } else { 0 };
        // A reset would end a silence before it has lasted.
        let resets_trunks = !is_undisturbed && Rng::new(self.seed ^ 0x4E5E7).below(2) == 0;
        let commits_messages = Rng::new(self.seed ^ 0x3E55).below(8) > 0;
        let redirects_invalidations = self.seed.is_multiple_of(3);
        self.relaying = Some(Relaying {
            undisturbed_until,
            resets_trunks,
            commits_messages,
            redirects_invalidations,
            ..Relaying::USUAL
        });
        self
    }

    /// Half of the plans get the smallest backlog, and a third a crash between a receipt and its effects.
    fn add_doubts(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0x0CE);
        if rng.below(2) == 0 {
            self.backlog_bytes = 300;
        }
        if rng.below(3) == 0 {
            let at = between(rng, 1000, self.heal_at - 500);
            let kind = FaultKind::CrashAtReceipt(pick(rng, &[Loss::Process, Loss::Power]));
            self.faults.push(Fault { at, waits_for: None, ms: pick(rng, &[200, 2000]), target: Target::Primary, kind });
        }
    }

    fn add(&mut self, at: Time, ms: u64, target: Target, kind: FaultKind) {
        self.faults.push(Fault { at, waits_for: None, ms, target, kind });
        self.heal_at = self.heal_at.max(at + ms);
    }

    /// Two thirds of the plans get some. A few of those outlast the proxy's 30 s, or the primary's minute.
    fn add_faults_of_proxy(&mut self) {
        use ProxyFault::{CutFromTarget, CutOff, Dies, Freezes, LosesFlows};

        let rng = &mut Rng::new(self.seed ^ 0x9A0C);
        let first_ms = self.heal_at;
        for _ in 0..rng.below(3) {
            let fault = pick(rng, &[CutOff, CutOff, CutFromTarget, Dies, Freezes, LosesFlows]);
            let lengths: &[u64] =
                if rng.below(40) == 0 { &[32_000, 63_000] } else { &[800, 1500, 2800, 3600, 5000, 7000, 9000] };
            self.add(between(rng, 1500, first_ms), pick(rng, lengths), Target::Primary, FaultKind::Proxy(fault));
        }
    }

    /// In a sixth of the plans the primary's disk fills up.
    fn add_full_disk(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0xD15C);
        if rng.below(6) == 0 {
            let at = between(rng, 1500, self.heal_at.min(12_000));
            self.add(at, pick(rng, &[100, 500, 4000]), Target::Primary, FaultKind::Disk(disk::Fault::Full));
        }
    }

    /// In an eighth of the plans a voter needs a full sync, and the primary dies more than ten seconds later.
    fn add_fresh_winner(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0xF5E5);
        if rng.below(8) > 0 {
            return;
        }

        if rng.below(2) == 0 {
            self.faults.clear();
        }
        self.backlog_bytes = 1 << 20;
        let at = between(rng, 2500, 4000);
        self.add(at, 100, Target::Other(1), FaultKind::Crash(Loss::Disk));
        self.add(at + between(rng, 13_000, 15_000), 3000, Target::Primary, FaultKind::Crash(Loss::Power));
    }

    /// Half of the plans lose trunks, and in a third of those that replaces all other faults.
    fn add_dropped_trunks(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0xF12E);
        match rng.below(6) {
            0 => self.faults.clear(),
            1 | 2 => {}
            _ => return,
        }

        // A relay's first trunk opens when the group has been founded.
        let at = between(rng, 1500, self.heal_at);
        let target = pick(rng, &[Target::Primary, Target::Other(1)]);
        match rng.below(4) {
            0 => self.add(0, FIRST_TRUNK_MS, Target::Other(1), FaultKind::DropNextTrunk),
            1 if rng.below(2) == 0 => self.add(0, FIRST_TRUNK_MS, target, FaultKind::Proxy(ProxyFault::LosesNextTrunk)),
            _ => {
                self.add(at, 0, target, FaultKind::DropTrunks);
                self.heal_at = self.heal_at.max(at + TRUNK_PROMISE_MS + 500);
            }
        }
    }

    pub(super) fn delays_packets(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::SlowLink(_))) || self.lost_per_mille > 0
    }

    /// Whether nothing befalls this world but the loss of trunks.
    pub(super) fn only_drops_trunks(&self) -> bool {
        let drops = [FaultKind::DropTrunks, FaultKind::DropNextTrunk, FaultKind::Proxy(ProxyFault::LosesNextTrunk)];
        self.faults.iter().all(|fault| drops.contains(&fault.kind))
    }
}
