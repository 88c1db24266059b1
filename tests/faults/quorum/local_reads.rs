//! Faults while all clients use `primary-port`, and replicas answer their reads.

use super::round::{ALL, Round, others, rounds};
use crate::support::hosts::callers::HOSTS;
use crate::support::hosts::history::History;
use crate::support::hosts::world::SERVER;
use crate::support::{Client, PATIENCE, client, holds_within, wait_until};
use std::time::Duration;

const LOCAL: &[&str] = &["primary-port 7000", "primary-port-reads local", "replicate-acl yes"];

/// The sum of a counter of `INFO clients` over these hosts.
fn count(round: &Round, hosts: &[usize], field: &str) -> u64 {
    let of_host = |host: &usize| {
        let text = client::text(&round.world.call(*host, SERVER, &["INFO", "clients"])?);
        let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
        value.trim_start_matches("reads=").parse::<u64>().ok()
    };
    hosts.iter().filter_map(of_host).sum()
}

/// Waits until the servers on these hosts have answered more reads by themselves. A history without such reads would prove nothing.
#[track_caller]
fn wait_for_local_reads(round: &Round, hosts: &[usize]) {
    let before = count(round, hosts, "local_reads");
    let has_read = holds_within(PATIENCE, || count(round, hosts, "local_reads") >= before + 100);
    assert!(
        has_read,
        "{:#?}",
        ALL.map(|host| round.world.call(host, SERVER, &["INFO", "clients"]).map(|reply| client::text(&reply)))
    );
}

fn with_local_reads(name: &str, fault: impl Fn(&mut Round)) {
    rounds(name, LOCAL, |round| {
        wait_for_local_reads(round, &ALL);
        fault(round);
        wait_for_local_reads(round, &ALL);
        |_: &History| ()
    });
}

#[test]
#[ignore = "runs at night"]
fn local_reads_are_fresh_while_the_primary_is_cut_off() {
    with_local_reads("local reads, partition", |round| {
        let [a, b] = others(round.primary);
        round.world.net.cut(&[round.primary, HOSTS[0]], &[a, b, HOSTS[1]]);
        round.wait_for_service(&[a, b]);
        wait_for_local_reads(round, &[a, b]);
        round.world.net.heal();
    });
}

#[test]
#[ignore = "runs at night"]
fn local_reads_are_fresh_when_a_replica_is_cut_off_from_the_other_servers() {
    with_local_reads("local reads, replica cut off", |round| {
        let [lonely, other] = others(round.primary);
        let mut readers = [(); 8].map(|()| Client::over(round.world.net.connect(lonely, 7000).unwrap()));
        for reader in &mut readers {
            reader.call(&["GET", "k"]);
        }

        let before = count(round, &[lonely], "relayed_reads_primary");
        round.world.net.cut(&[lonely], &[round.primary, other]);
        // A replica that has just lagged relays all reads for a second, so the load's clients may all be stuck now.
        let has_relayed = || count(round, &[lonely], "relayed_reads_primary") > before;
        for reader in &mut readers {
            reader.send(&["GET", "k"]);
            if holds_within(Duration::from_millis(200), has_relayed) {
                break;
            }
        }
        wait_until(PATIENCE, has_relayed);
        round.wait_for_service(&[round.primary, other]);
        round.world.net.heal();
        wait_for_local_reads(round, &[lonely]);
    });
}

#[test]
#[ignore = "runs at night"]
fn local_reads_are_fresh_after_a_replica_and_then_the_primary_were_frozen() {
    with_local_reads("local reads, freezes", |round| {
        for frozen in [others(round.primary)[0], round.primary] {
            round.world.servers[frozen].freeze();
            round.wait_for_service(&others(frozen));
            round.world.servers[frozen].thaw();
            wait_for_local_reads(round, &[frozen]);
        }
    });
}

#[test]
#[ignore = "runs at night"]
fn local_reads_are_fresh_on_a_replica_whose_stream_is_slow() {
    with_local_reads("local reads, slow replica", |round| {
        let slow = others(round.primary)[0];
        for _ in 0..5 {
            let before = count(round, &[slow], "relayed_reads_lag");
            round.world.demand(slow, &["CLIENT", "PAUSE", "60000", "WRITE"]);
            wait_until(PATIENCE, || count(round, &[slow], "relayed_reads_lag") > before);
            round.world.demand(slow, &["CLIENT", "UNPAUSE"]);
            wait_for_local_reads(round, &[slow]);
        }
    });
}

#[test]
#[ignore = "runs at night"]
fn local_reads_are_fresh_through_handovers() {
    with_local_reads("local reads, handovers", |round| {
        for _ in 0..3 {
            let old = round.settle();
            wait_until(PATIENCE, || {
                round.world.call(old, SERVER, &["FAILOVER"]).is_some_and(|reply| client::text(&reply) == "OK")
            });
            round.wait_for_state(old, |state| state == "following");
            wait_for_local_reads(round, &[old]);
        }
    });
}
