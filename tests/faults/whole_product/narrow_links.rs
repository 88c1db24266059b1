//! A machine whose link drops large packets, in a group from `init` with its own timers (rules 56 and 57).

use super::probes::{FOR_CLIENTS, READY, probe};
use crate::support::client::text;
use crate::support::holds_within;
use crate::support::hosts::site::{APP_PORT, Site, wait_for};
use std::time::{Duration, Instant};

const NARROW_BYTES: usize = 1450;
const USUAL_BYTES: usize = 1500;

/// Whether a write of 3 KB through this machine is acknowledged.
fn writes(site: &Site, host: usize) -> bool {
    let Ok(mut client) = site.log_in(host, APP_PORT, ("app", &site.secret("app.password"))) else { return false };
    client.try_call(&["SET", "large", &"x".repeat(3000)]).is_ok_and(|reply| text(&reply) == "OK")
}

#[track_caller]
fn wait_for_failed_probes(site: &Site, host: usize, words: &str) {
    for path in [READY, FOR_CLIENTS] {
        wait_for(&format!("{path} to fail"), || probe(site, host, path).filter(|body| body.contains(words)));
    }
}

#[test]
#[ignore = "compares times"]
fn a_preferred_primary_whose_large_packets_vanish_loses_its_role_until_the_repair() {
    let Some(site) = Site::found() else { return };
    let ill = site.settle();
    let others = [(ill + 1) % 3, (ill + 2) % 3];
    site.admin(ill).ok(&["CONFIG", "SET", "replica-priority", "1"]);
    // The members share this option, so only the primary takes it.
    site.admin(ill).ok(&["CONFIG", "SET", "quorum-return-after", "1000"]);

    site.net.limit_packets(ill, NARROW_BYTES);
    let began = Instant::now();
    assert!(!writes(&site, ill));
    wait_for("a write", || writes(&site, others[0]).then_some(()));
    println!("writes resumed after {:.1?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(15));

    wait_for_failed_probes(&site, ill, "large packets");
    let successor = site.leader_among(&others);
    assert!(!holds_within(Duration::from_secs(15), || !writes(&site, others[0]) || site.primary() != successor));

    site.net.limit_packets(ill, USUAL_BYTES);
    wait_for("the return of the role", || site.leader_among(&[ill]));
    site.wait_until_healthy();
}

#[test]
#[ignore = "compares times"]
fn a_primary_that_no_large_write_reaches_loses_its_role() {
    let Some(site) = Site::found() else { return };
    let ill = site.settle();
    let others = [(ill + 1) % 3, (ill + 2) % 3];
    // A new primary has not begun its routine checks yet.
    assert!(!holds_within(Duration::from_secs(15), || site.primary() != Some(ill)));

    site.net.limit_packets(ill, NARROW_BYTES);
    let began = Instant::now();
    wait_for("a successor", || site.leader_among(&others));
    assert!(writes(&site, others[0]));
    println!("large writes resumed after {:.1?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(15));

    wait_for_failed_probes(&site, ill, "large packets");
}

#[test]
fn a_voter_that_gets_no_large_packets_is_neither_ready_nor_counted_on() {
    let Some(site) = Site::found_patient() else { return };
    let primary = site.settle();
    let ill = (primary + 1) % 3;

    site.net.limit_packets(ill, NARROW_BYTES);
    wait_for("a write", || writes(&site, primary).then_some(()));

    wait_for_failed_probes(&site, ill, "does not arrive");
    let degraded = [("quorum_voters_up", "2"), ("quorum_survives_primary_loss", "0")];
    wait_for("the primary to notice", || site.has(primary, &degraded).then_some(()));

    site.net.limit_packets(ill, USUAL_BYTES);
    assert_eq!(site.settle(), primary);
    wait_for("the voter to be ready", || probe(&site, ill, READY).filter(|body| body == "ready"));
}
