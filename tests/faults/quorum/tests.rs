//! The faults. A plain test run has time for only some of them; `.ci/nightly` runs the ignored ones too.

use super::round::{ALL, Failover, Round, others, rounds};
use crate::support::hosts::callers::HOSTS;
use crate::support::hosts::history::History;
use crate::support::hosts::world::Node;
use resp::Value;
use std::ops::Range;
use std::time::Instant;

/// With a complete append-only file, a killed voter keeps its data and its id.
const APPEND_ONLY: &[&str] = &["appendonly yes"];

fn no_further_check(_: &History) {}

/// A check that the servers on these hosts acknowledged no write that was both sent and answered in this time.
fn none_acknowledged(hosts: Vec<usize>, time: Range<Instant>) -> impl FnOnce(&History) {
    move |history| {
        let mut writes = history.acknowledged().filter(|call| hosts.contains(&call.host));
        let found = writes.find(|call| time.contains(&call.sent) && time.contains(&call.ended));
        assert!(found.is_none(), "a server without a majority acknowledged {found:?}");
    }
}

/// Cuts the primary, its sentinel and half of the clients off, and waits until another server serves the other half.
/// Returns when the cut began.
fn cut_primary_off(round: &Round) -> Instant {
    let [a, b] = others(round.primary);
    round.world.net.cut(&[round.primary, HOSTS[0]], &[a, b, HOSTS[1]]);
    let cut = Instant::now();
    round.wait_for_service(&[a, b]);
    cut
}

#[test]
fn a_primary_that_is_cut_off_with_its_clients_acknowledges_nothing() {
    rounds("partition", &[], |round| {
        let time = cut_primary_off(round)..Instant::now();
        round.world.net.heal();
        none_acknowledged(vec![round.primary], time)
    });
}

#[test]
fn without_a_quorum_the_same_partition_loses_acknowledged_writes() {
    let Some(mut round) = Round::start("partition, option off", false, Failover::OurSentinels, &[]) else { return };
    cut_primary_off(&round);
    round.wait_for_service(&[round.primary]);
    round.world.net.heal();
    let verdict = round.finish();
    assert!(verdict.lost > 0, "the count missed the loss");
    assert!(verdict.violation.is_some(), "the checker missed the loss");
}

#[test]
#[ignore = "runs at night"]
fn a_group_split_three_ways_stops_and_then_recovers() {
    rounds("three-way partition", &[], |round| {
        // The clients still reach every server.
        round.world.net.cut(&[0], &[1, 2]);
        round.world.net.cut(&[1], &[2]);
        let cut = Instant::now();
        round.wait_for_state(round.primary, |state| state != "leading");
        let time = cut..Instant::now();
        round.world.net.heal();
        none_acknowledged(ALL.to_vec(), time)
    });
}

#[test]
#[ignore = "runs at night"]
fn a_frozen_primary_wakes_without_losing_writes_or_serving_stale_reads() {
    rounds("freeze", &[], |round| {
        round.world.servers[round.primary].freeze();
        round.wait_for_service(&others(round.primary));
        round.world.servers[round.primary].thaw();
        no_further_check
    });
}

#[test]
#[ignore = "runs at night"]
fn a_killed_primary_is_replaced_and_rejoins() {
    rounds("kill -9", APPEND_ONLY, |round| {
        round.world.servers[round.primary].kill();
        round.wait_for_service(&others(round.primary));
        round.world.servers[round.primary].start();
        no_further_check
    });
}

#[test]
#[ignore = "runs at night"]
fn a_primary_that_restarts_at_once_with_an_empty_folder_empties_nobody() {
    rounds("empty folder", APPEND_ONLY, |round| {
        let server = &mut round.world.servers[round.primary];
        server.kill();
        server.empty_folder();
        server.start();
        no_further_check
    });
}

#[test]
#[ignore = "runs at night"]
fn two_primaries_die_in_a_row_while_a_replica_lags() {
    rounds("two faults in a row", APPEND_ONLY, |round| {
        let first = round.primary;
        let [lagging, current] = others(first);
        // The preferred successor is the one that lacks acknowledged writes.
        let reply = round.world.demand(lagging, &["CONFIG", "SET", "replica-priority", "1"]);
        assert_eq!(reply, Value::Simple(b"OK".to_vec()));
        round.world.net.cut(&[lagging], &[first]);
        round.wait_for_service(&ALL);
        round.world.servers[first].kill();
        let second = round.wait_for_service(&[lagging, current]);
        // The next majority needs the first primary, which has missed a whole epoch.
        round.world.servers[second].kill();
        round.world.net.heal();
        round.world.servers[first].start();
        round.wait_for_service(&others(second));
        round.world.servers[second].start();
        no_further_check
    });
}

#[test]
fn all_three_servers_are_killed_under_appendfsync_always() {
    rounds("kill -9 of all", &["appendonly yes", "appendfsync always"], |round| {
        round.world.servers.iter_mut().for_each(Node::kill);
        round.world.servers.iter_mut().for_each(Node::start);
        no_further_check
    });
}
