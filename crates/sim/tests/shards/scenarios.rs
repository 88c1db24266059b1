//! Directed plans: races that random worlds meet too seldom. Each runs at several timings.

use repl::mutants::{self, Mutant};
use sim::Violation;
use sim::quorum::{Clocks, Counts, FaultKind, Loss, Moment, Order, Persistence, Point, Way};
use sim::shards::{Fault, Kind, Plan, Promise, Target, run};

pub type Verdict = Result<(), Violation>;

/// The cluster serves by then, and clients have written.
const BEGIN: u64 = 2400;

pub fn fault(after_ms: u64, target: Target, kind: Kind) -> Fault {
    Fault { at: BEGIN + after_ms, waits_for: None, ms: 0, key: 0, target, kind }
}

fn hold(plan: Plan, faults: &[Fault]) -> Verdict {
    count(plan, faults).map(drop)
}

pub fn count(mut plan: Plan, faults: &[Fault]) -> Result<Counts, Violation> {
    plan.faults = faults.into();
    plan.stage.heal_at = faults.iter().map(|fault| fault.at + fault.ms).max().unwrap() + 300;
    run(&plan, false).map(|(_, counts)| counts)
}

#[test]
fn a_winner_that_restarts_empty_at_once_leaves_the_shard_to_the_old_primary() {
    for ms in 1..4 {
        let restart =
            Fault { waits_for: Some((Moment::Promotion, ms)), ms: 100, ..fault(0, Target::Owner, Kind::RestartEmpty) };
        let plan = Plan { promise: Promise::Replicated, ..Plan::quiet(&[2, 1, 1], 0) };
        hold(plan, &[restart, fault(0, Target::Any(1), Kind::Failover(""))]).unwrap();
    }
}

#[test]
fn a_primary_that_is_replaced_while_it_replicates_setslot_keeps_the_open_slot() {
    for seed in 1..=8 {
        let mut plan = Plan::quiet(&[2, 1], 0);
        plan.stage.seed = seed;
        // The keys do not exist yet, so clients create them at the target.
        let early = |ms: u64, kind| Fault { at: 1900 + ms, ..fault(0, Target::Sibling(0), kind) };
        let lag = Fault { at: 1895, ms: 60, ..fault(0, Target::Owner, Kind::Strike(FaultKind::Lag)) };
        hold(plan, &[lag, early(0, Kind::MigrateKeys), early(50, Kind::Failover("")), early(700, Kind::Failover(""))])
            .unwrap();
    }
}

#[test]
fn a_member_that_does_not_vote_follows_the_winner() {
    hold(Plan::quiet(&[4], 3), &[fault(0, Target::Any(1), Kind::Failover("FORCE"))]).unwrap();
}

/// Server 1 wins and is replaced by the old primary before the bus hears of it. Meanwhile server 3 reaches only server 2.
#[test]
fn a_member_that_does_not_vote_leaves_a_chain() {
    let order = |ms, server, order| fault(ms, Target::Any(server), Kind::Strike(FaultKind::Order(order)));
    let cut = |places| Fault { ms: 1500, ..fault(0, Target::Any(3), Kind::Strike(FaultKind::Cut(places, Way::Both))) };
    let faults =
        [cut(1), cut(2), order(0, 3, Order::Follow(2)), order(10, 1, Order::Promote), order(100, 0, Order::Promote)];
    assert!(count(Plan::quiet(&[4], 3), &faults).unwrap().elections >= 2);
}

/// The target freezes around `SETSLOT NODE`, and is replaced before its ownership record leaves.
#[test]
fn a_deposed_target_claims_no_slot_that_it_has_not_committed() {
    for ms in 5..10 {
        let freeze = Kind::Strike(FaultKind::Freeze(Point::BeforeCommit, Clocks::All));
        let freeze = Fault { waits_for: Some((Moment::Move, ms)), ms: 2500, ..fault(0, Target::Any(3), freeze) };
        hold(Plan::quiet(&[3, 3], 3), &[freeze, fault(0, Target::Any(3), Kind::MigrateKeys)]).unwrap();
    }
}

/// The old primary is cut off with the other shard, and the two raise the epoch beyond the winner's.
pub fn a_winner_keeps_its_slots_against_a_greater_epoch() -> Verdict {
    let cut = Fault { ms: 2500, ..fault(0, Target::Any(1), Kind::Strike(FaultKind::Isolate(1 << 2, Way::Both))) };
    let bumps = [(10, 0), (50, 3), (90, 0)].map(|(ms, s)| fault(ms, Target::Any(s), Kind::Bump));
    hold(Plan::quiet(&[3, 3], 3), &[&[cut], &bumps[..]].concat())
}

/// One end of a move crashes in the middle of it. The bus tells replicas nothing of open slots.
pub fn a_winner_goes_on_with_the_move_of_its_predecessor() -> Verdict {
    (0..4).try_for_each(|step| {
        let crash = Kind::Strike(FaultKind::Crash(Loss::Process));
        let crash =
            Fault { waits_for: Some((Moment::Move, 4 + 2 * step)), ms: 2500, ..fault(0, Target::Any(0), crash) };
        hold(Plan::quiet(&[3, 3], 3), &[crash, fault(0, Target::Any(3), Kind::MigrateKeys)])
    })
}

#[test]
fn winners_in_a_quorum_keep_slots_and_moves() {
    a_winner_keeps_its_slots_against_a_greater_epoch().unwrap();
    a_winner_goes_on_with_the_move_of_its_predecessor().unwrap();
}

/// The source is cut off while its keys are on the wire. They arrive when its successor has moved them again, and clients have written.
pub fn keys_that_come_late_overwrite_nothing() -> Verdict {
    // Few timings cut the keys off on the wire and also let a client write them first. The first three do.
    let mut timings =
        [(2, 4, 1000), (25, 3, 1000), (33, 4, 1000)].into_iter().chain((1..=40).map(|seed| (seed, 4 + seed % 8, 950)));
    timings.try_for_each(|(seed, after_ms, cut_ms)| keys_come_late(seed, after_ms, cut_ms))
}

fn keys_come_late(seed: u64, after_ms: u64, cut_ms: u64) -> Verdict {
    let mut plan = Plan::quiet(&[3, 3], 3);
    plan.stage.seed = seed;
    let cut = Kind::Strike(FaultKind::Isolate(0, Way::Out));
    let cut = Fault { waits_for: Some((Moment::Move, after_ms)), ms: cut_ms, ..fault(0, Target::Any(0), cut) };
    hold(plan, &[cut, fault(0, Target::Any(3), Kind::MigrateKeys)])
}

#[test]
fn only_an_interrupted_migrate_closes_its_slot_to_writers() {
    keys_that_come_late_overwrite_nothing().unwrap();
    let refused = |kind, ms| {
        let strike = Fault { waits_for: Some((Moment::Move, ms)), ms: 2500, ..fault(0, Target::Any(0), kind) };
        let faults = [strike, fault(0, Target::Any(3), Kind::MigrateKeys)];
        count(Plan::quiet(&[3, 3], 3), &faults).unwrap().frozen_writes
    };
    let crash = Kind::Strike(FaultKind::Crash(Loss::Process));
    // At first the source waits for its turn, and no key has left.
    assert_eq!(refused(crash, 1), 0);
    assert!((4..16).any(|ms| refused(crash, ms) > 0));
}

/// Clients rush when the failover begins, and the replica's stream stands still.
pub fn a_manual_failover_waits_for_a_lagging_replica() -> Verdict {
    let lag = Fault { ms: 200, ..fault(0, Target::Owner, Kind::Strike(FaultKind::Lag)) };
    hold(Plan::quiet(&[2, 1], 0), &[lag, fault(40, Target::Any(1), Kind::Failover(""))])
}

pub fn a_primary_that_restarts_empty_wipes_no_replica() -> Verdict {
    let plan = Plan { promise: Promise::Replicated, ..Plan::quiet(&[2, 1, 1], 0) };
    hold(plan, &[Fault { ms: 20, ..fault(0, Target::Owner, Kind::RestartEmpty) }])
}

#[test]
fn failovers_and_empty_restarts_keep_the_writes() {
    a_manual_failover_waits_for_a_lagging_replica().unwrap();
    a_primary_that_restarts_empty_wipes_no_replica().unwrap();
}

pub fn a_primary_that_restarts_from_an_old_snapshot_wipes_no_replica() -> Verdict {
    let mut plan = Plan { promise: Promise::Replicated, ..Plan::quiet(&[2, 1, 1], 0) };
    for server in &mut plan.stage.servers {
        server.persistence = Persistence::Snapshots;
    }
    let save = fault(0, Target::Owner, Kind::Strike(FaultKind::Order(Order::Save)));
    hold(plan, &[save, Fault { ms: 20, ..fault(900, Target::Owner, Kind::RestartOld) }])
}

#[test]
fn a_restart_from_an_old_snapshot_keeps_the_replicated_writes() {
    a_primary_that_restarts_from_an_old_snapshot_wipes_no_replica().unwrap();
}

#[test]
fn a_replica_that_returns_after_its_empty_primary_has_taken_writes_keeps_a_copy() {
    let scenario = || {
        let mut plan = Plan { promise: Promise::Nothing, ..Plan::quiet(&[2], 0) };
        plan.stage.servers[1].persistence = Persistence::Aof(aof::Fsync::Always);
        let replica = Fault { ms: 6000, ..fault(0, Target::Any(1), Kind::Strike(FaultKind::Crash(Loss::Process))) };
        let primary = Fault { ms: 20, ..fault(10, Target::Any(0), Kind::Strike(FaultKind::Crash(Loss::Disk))) };
        hold(plan, &[replica, primary])
    };
    scenario().unwrap();
    let violation = mutants::with(Mutant::SyncKeepsNothing, scenario).unwrap_err();
    assert!(violation.what.contains("without a copy"), "{violation:?}");
}

/// A script at the owner of key 0, whose client waits for it. The operation begins when the script is under way.
fn count_with_script(mut plan: Plan, target: Target, kind: Kind) -> Counts {
    plan.patience_ms = 1000;
    count(plan, &[Fault { ms: 600, ..fault(0, Target::Owner, Kind::Script) }, fault(100, target, kind)]).unwrap()
}

#[test]
fn a_manual_failover_waits_for_a_script_and_keeps_its_write() {
    for voters in [0, 3] {
        let counts = count_with_script(Plan::quiet(&[3, 3], voters), Target::Any(1), Kind::Failover(""));
        assert!(counts.finished_scripts == 1 && counts.promotions == 1, "{counts:?}");
    }
}

/// The script begins after the move, because it would hold up the operator's command.
#[test]
fn an_atomic_move_waits_for_a_script_and_keeps_its_write() {
    for voters in [0, 3] {
        let mut all = Counts::default();
        for seed in 1..=8 {
            let mut plan = Plan { patience_ms: 1000, ..Plan::quiet(&[3, 3], voters) };
            plan.stage.seed = seed;
            let script = Fault { waits_for: Some((Moment::Move, 0)), ms: 300, ..fault(0, Target::Owner, Kind::Script) };
            all += count(plan, &[script, fault(0, Target::Any(3), Kind::Move)]).unwrap();
        }
        assert!(all.finished_scripts >= 4 && all.handoffs == 8, "{all:?}");
    }
}

#[test]
fn a_primary_that_is_replaced_during_a_script_closes_its_client() {
    let plan = Plan { promise: Promise::Nothing, ..Plan::quiet(&[2, 1, 1], 0) };
    let counts = count_with_script(plan, Target::Any(1), Kind::Failover("FORCE"));
    assert!(counts.abandoned_scripts == 1 && counts.finished_scripts == 0, "{counts:?}");
}

/// The first voters cannot save `nodes.conf` for 20 s, and server 1 is told to take over.
fn count_with_unwritable_files(plan: Plan, count_unwritable: usize) -> Result<Counts, Violation> {
    let unwritable = |s| Fault { ms: 20_000, ..fault(0, Target::Any(s), Kind::Strike(FaultKind::UnwritableNodeFile)) };
    let mut faults: Vec<Fault> = (0..count_unwritable).map(unwritable).collect();
    faults.push(fault(50, Target::Any(1), Kind::Failover("FORCE")));
    count(plan, &faults)
}

/// Each of three voters hands over once at once, and then after 1, 2, 4 and 8 s: 20 s have room for 12 elections.
pub fn a_shard_that_cannot_save_holds_few_elections() -> Verdict {
    let elections = count_with_unwritable_files(Plan::quiet(&[3], 3), 3)?.elections;
    if elections <= 12 { Ok(()) } else { Err(Violation { at: 0, what: format!("too many elections: {elections}") }) }
}

/// The two voters with the best priority cannot save.
pub fn the_role_reaches_the_only_voter_that_can_save() -> Verdict {
    let mut plan = Plan::quiet(&[3], 3);
    plan.stage.servers[2].priority = 200;
    let elections = count_with_unwritable_files(plan, 2)?.elections;
    if elections <= 5 { Ok(()) } else { Err(Violation { at: 0, what: format!("too many elections: {elections}") }) }
}

#[test]
fn voters_that_cannot_save_take_turns_with_pauses() {
    a_shard_that_cannot_save_holds_few_elections().unwrap();
    the_role_reaches_the_only_voter_that_can_save().unwrap();
}

/// The other two shards mark the primary as failed while it runs a slow read.
pub fn a_busy_primary_keeps_its_shard() -> Verdict {
    let plan = Plan::quiet(&[3, 3, 3], 3);
    let busy = Fault { ms: 4000, ..fault(0, Target::Owner, Kind::Strike(FaultKind::SlowRead)) };
    let elections = count(plan, &[busy])?.elections;
    if elections == 0 { Ok(()) } else { Err(Violation { at: 0, what: "the primary is deposed".into() }) }
}

#[test]
fn a_slow_command_causes_no_election_in_a_shard() {
    a_busy_primary_keeps_its_shard().unwrap();
}

/// Server 2 is forced with the spares 3 and 4, while the other two voters of its shard are cut off and keep running.
pub fn a_forced_shard_serves_and_the_old_side_joins_it() -> Verdict {
    let cases = [(Order::ForceAnyway, false), (Order::ForceAlone, false), (Order::ForceAnyway, true)];
    cases.into_iter().try_for_each(|(order, is_spare_late)| force_shard(1, order, is_spare_late))?;
    // With this seed a spare has its new link before it has the new ownership record.
    force_shard(84, Order::ForceAnyway, false)
}

/// A poll would lead a misled spare back, and so hide that the bus has sent it to the abandoned primary.
#[test]
pub fn the_bus_sends_no_spare_to_an_abandoned_primary() -> Verdict {
    mutants::with(Mutant::QuorumStaysWhereBusSays, a_forced_shard_serves_and_the_old_side_joins_it)
}

fn force_shard(seed: u64, order: Order, is_spare_late: bool) -> Verdict {
    /// Far fewer than the clients send in the six seconds until the cut ends, and more than fit into the rest of the run.
    const WRITES_MIN: u64 = 20;
    let mut plan = Plan { promise: Promise::Nothing, requires_coverage: true, ..Plan::quiet(&[5, 3], 3) };
    plan.stage.seed = seed;
    plan.stage.servers[3..5].iter_mut().for_each(|spare| spare.priority = 200);
    let cut = Fault { ms: 9000, ..fault(0, Target::Any(0), Kind::Strike(FaultKind::Isolate(1 << 1, Way::Both))) };
    let mut faults = vec![cut];
    if is_spare_late {
        // Spare 3 reaches server 2 only after the FORCE, and still has the old ownership record then.
        faults.push(Fault { ms: 600, ..fault(2900, Target::Any(3), Kind::Strike(FaultKind::Cut(7, Way::Both))) });
    }
    faults.push(fault(3000, Target::Any(2), Kind::Strike(FaultKind::Order(order))));
    let counts = count(plan, &faults)?;
    let has_served = counts.forced_writes >= WRITES_MIN;
    if counts.forces == 1 && counts.abandoned_returns >= 1 && counts.recoveries == 1 && has_served {
        return Ok(());
    }
    Err(Violation { at: 0, what: format!("the forced shard does not serve: {counts:?}") })
}

#[test]
fn force_is_final_in_a_cluster() {
    a_forced_shard_serves_and_the_old_side_joins_it().unwrap();
}

/// The second shard is down for half a minute. Early on, the first loses no server, its primary, or all three.
pub fn a_shard_serves_while_the_other_is_down() -> Verdict {
    /// Far more than fit into the time before and after the outage.
    const WRITES_MIN: u64 = 150;
    let crash = |at, s, ms| Fault { ms, ..fault(at, Target::Any(s), Kind::Strike(FaultKind::Crash(Loss::Process))) };

    for (crashes, down_ms) in [(0, 0), (1, 28_000), (3, 100)] {
        let mut faults = Vec::from_iter((3..6).map(|s| crash(0, s, 30_000)));
        faults.extend((0..crashes).map(|s| crash(1500, s, down_ms)));

        let writes = count(Plan::quiet(&[3, 3], 3), &faults)?.writes;
        if writes < WRITES_MIN {
            return Err(Violation { at: 0, what: format!("the shard does not serve: {writes} writes") });
        }
    }
    Ok(())
}

#[test]
fn a_shard_without_a_majority_stops_only_its_own_keys() {
    a_shard_serves_while_the_other_is_down().unwrap();
}
