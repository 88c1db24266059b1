//! Nodes that were removed from a cluster of commit quorums.

use super::scenarios::{Verdict, count, fault};
use sim::disk;
use sim::quorum::{FaultKind, Loss, Order, Persistence};
use sim::shards::{Exit, Fault, Kind, Plan, Target, run};

/// The cluster must recover, and not only do nothing wrong.
fn recovers(plan: Plan, faults: &[Fault]) -> Verdict {
    let counts = count(plan, faults)?;
    assert!(counts.expulsions == 1 && counts.recoveries == 1, "{counts:?}");
    Ok(())
}

/// The removed server 1 has the best priority, and the primary hands over three times.
pub fn a_removed_node_stays_out_through_a_rolling_restart() -> Verdict {
    for exit in [Exit::Dead, Exit::Running, Exit::Reset] {
        let mut plan = Plan::quiet(&[4, 3], 3);
        plan.stage.servers[1].priority = 1;

        let mut faults = vec![Fault { ms: 500, ..fault(0, Target::Any(1), Kind::Expel(exit)) }];
        faults.extend([4000, 7000, 10_000].map(|at| Fault { ms: 300, ..fault(at, Target::Owner, Kind::Handover) }));
        recovers(plan, &faults)?;
    }
    Ok(())
}

/// Server 2 is gone, so the primary cannot do without server 1. With one shard it has forgotten every other node.
pub fn a_forgotten_node_that_wins_is_deposed() -> Verdict {
    let faults = [
        fault(0, Target::Any(2), Kind::Remove),
        fault(100, Target::Any(1), Kind::Expel(Exit::Running)),
        fault(300, Target::Any(1), Kind::Strike(FaultKind::Order(Order::Promote))),
    ];
    recovers(Plan::quiet(&[3, 3], 3), &faults)?;
    recovers(Plan::quiet(&[3], 3), &faults)
}

/// The restart finds a snapshot from before the reset, or an append-only file at each stage of its rewrite.
pub fn a_reset_lasts_through_a_restart() -> Verdict {
    for persistence in [Persistence::Snapshots, Persistence::Aof(aof::Fsync::Always)] {
        for after_ms in [10, 20, 30, 40, 60, 500] {
            let mut plan = Plan::quiet(&[3], 3);
            plan.stage.servers[1].persistence = persistence;

            let faults = [
                fault(0, Target::Any(1), Kind::Strike(FaultKind::Order(Order::Save))),
                fault(200, Target::Any(1), Kind::Expel(Exit::Reset)),
                fault(200 + after_ms, Target::Any(1), Kind::Strike(FaultKind::Crash(Loss::Power))),
            ];
            recovers(plan, &faults)?;
        }
    }
    Ok(())
}

/// The reset cannot remove the voter file. The disk then recovers, and the node restarts.
#[test]
pub fn a_reset_on_a_read_only_disk_lasts_once_the_disk_works() -> Verdict {
    let faults = [
        Fault { ms: 500, ..fault(0, Target::Any(1), Kind::Strike(FaultKind::Disk(disk::Fault::ReadOnly))) },
        fault(100, Target::Any(1), Kind::Expel(Exit::Reset)),
        fault(3000, Target::Any(1), Kind::Strike(FaultKind::Crash(Loss::Process))),
    ];
    recovers(Plan::quiet(&[4], 3), &faults)
}

#[test]
fn removed_nodes_get_no_data_and_no_vote() {
    a_removed_node_stays_out_through_a_rolling_restart().unwrap();
    a_forgotten_node_that_wins_is_deposed().unwrap();
    a_reset_lasts_through_a_restart().unwrap();
}

#[test]
fn random_worlds_find_a_removed_node_that_returns() {
    let finds = |exit: Exit, words: &str| {
        let has_exit = |plan: &Plan| plan.faults.iter().any(|fault| fault.kind == Kind::Expel(exit));
        let mut plans = (1..=2000).map(Plan::from_seed).filter(has_exit);
        plans.any(|plan| run(&plan, false).is_err_and(|found| found.what.contains(words)))
    };

    assert!(repl::mutants::with(repl::mutants::Mutant::QuorumServesForgotten, || finds(Exit::Dead, "is forgotten")));
    assert!(cluster::mutants::with(cluster::mutants::Mutant::RejoinsAfterReset, || finds(Exit::Reset, "was reset")));
}

/// The node is reset between a candidate's handshake and its `PSYNC`.
#[test]
fn a_candidate_fetches_nothing_from_a_node_that_is_reset() {
    sim::kinds::must_hold("shards", 78_002_603..=78_002_603);
}
