//! Groups that become the first shard of a cluster.

use super::scenarios::Verdict;
use repl::mutants::{self, Mutant};
use sim::quorum::Order;
use sim::shards::{Conversion, Laggard, Plan, run};

const PLAIN: Conversion = Conversion { pace_ms: 50, undo: None, laggard: None, has_shard_option: true };

fn plan(conversion: Conversion) -> Plan {
    let mut plan = Plan::quiet(&[3, 3], 3);
    plan.convert(conversion);
    plan.stage.heal_at = 3000;
    plan
}

/// Each set of servers keeps its `nodes.conf` from the first conversion.
pub fn a_group_converts_and_returns() -> Verdict {
    for keepers in 0..8 {
        let (_, counts) = run(&plan(Conversion { undo: Some(keepers), ..PLAIN }), false)?;
        assert!(counts.conversions == 2 && counts.handoffs == 1 && counts.recoveries == 1, "{counts:?}");
    }
    Ok(())
}

/// The laggard has the best priority.
fn lag(has_shard_option: bool, orders: &[Option<Order>]) -> Verdict {
    for is_away in [false, true] {
        for &order in orders {
            let laggard = Some(Laggard { server: 0, is_away, order });
            let mut plan = plan(Conversion { laggard, has_shard_option, ..PLAIN });
            plan.stage.servers[0].priority = 1;

            let (_, counts) = run(&plan, false)?;
            assert!(counts.missed_splits == 1 && counts.forces == 0 && counts.recoveries == 1, "{counts:?}");
        }
    }
    Ok(())
}

pub fn a_laggard_stands_back() -> Verdict {
    lag(false, &[None, Some(Order::Promote), Some(Order::ForceAlone)])
}

#[test]
fn a_conversion_can_be_undone_and_repeated() {
    a_group_converts_and_returns().unwrap();
}

#[test]
fn a_member_that_has_missed_the_conversion_neither_leads_nor_reads() {
    a_laggard_stands_back().unwrap();
    lag(true, &[None, Some(Order::Promote), Some(Order::ForceAlone)]).unwrap();
}

#[test]
fn converted_voters_elect_no_member_that_fails_to_stand_back() {
    mutants::with(Mutant::QuorumLeadsUnconverted, || lag(true, &[None, Some(Order::Promote)])).unwrap();
}

#[test]
fn random_worlds_find_an_unconverted_member_that_serves() {
    for rule in [Mutant::QuorumLeadsUnconverted, Mutant::QuorumWinsUnconverted, Mutant::QuorumReadsUnconverted] {
        let is_exposed = |conversion: Conversion| conversion.laggard.is_some() && !conversion.has_shard_option;
        let mut plans = (1..=5000).map(Plan::from_seed).filter(|plan| plan.conversion.is_some_and(is_exposed));
        let fails = |plan| run(&plan, false).is_err_and(|found| found.what.contains("without cluster mode"));

        assert!(mutants::with(rule, || plans.any(fails)), "{rule:?}");
    }
}

/// After an undone conversion, the ownership names a former primary. The bus points the spare at it, and it loses its
/// disk.
#[test]
pub fn a_spare_that_the_bus_has_misled_returns_to_the_primary() -> Verdict {
    // About one timing in twenty has that race. With several, a change of the world is unlikely to remove it from all.
    for seed in [23, 46, 49, 63] {
        let mut plan = Plan::from_seed(77_000_099);
        plan.stage.seed = seed;
        run(&plan, false)?;
    }
    Ok(())
}
