//! `/readyz` and `/readyz?for=clients` in partitions and elections.

use crate::support::holds_within;
use crate::support::hosts::net::ip;
use crate::support::hosts::site::{APP_PORT, Site, wait_for};
use std::io::{Read, Write};
use std::process::Command;
use std::time::{Duration, Instant};

pub const READY: &str = "/readyz";
pub const FOR_CLIENTS: &str = "/readyz?for=clients";
/// The probes fail within this time of a cut.
const CUT_LIMIT: Duration = Duration::from_secs(10);
/// Longer than a server needs to notice a cut.
const LONG: Duration = Duration::from_secs(6);

/// The body of a probe's answer, asked on the server's own host.
pub fn probe(site: &Site, host: usize, path: &str) -> Option<String> {
    let socket = site.net.connect(host, APP_PORT + 1).ok()?;
    socket.set_read_timeout(Some(CUT_LIMIT)).unwrap();
    let (mut stream, mut response) = (site.trust().connect(socket).ok()?, Vec::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    // The server may close without the last message of TLS.
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8(response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n")?;
    assert_eq!(head.contains(" 200 "), body == "ready\n", "{response}");
    Some(body.trim_end().to_owned())
}

#[track_caller]
fn assert_pass(site: &Site, hosts: &[usize], path: &str) {
    for host in hosts {
        assert_eq!(probe(site, *host, path).as_deref(), Some("ready"), "{path} of {}", ip(*host));
    }
}

#[track_caller]
fn wait_until_all_pass(site: &Site) {
    for (host, path) in site.machines().into_iter().flat_map(|host| [(host, READY), (host, FOR_CLIENTS)]) {
        wait_for(&format!("{path} of {}", ip(host)), || probe(site, host, path).filter(|body| body == "ready"));
    }
}

/// Asserts that both probes of the `lost` hosts fail in time, and that the `others` take clients meanwhile.
#[track_caller]
fn assert_cut_is_noticed(site: &Site, lost: &[usize], others: &[usize]) {
    let has_noticed = |host: &usize| {
        probe(site, *host, READY).is_some_and(|body| body.starts_with("not ready"))
            && probe(site, *host, FOR_CLIENTS).is_some_and(|body| body.contains("cut off"))
    };
    let began = Instant::now();
    let is_noticed = holds_within(CUT_LIMIT, || {
        assert_pass(site, others, FOR_CLIENTS);
        lost.iter().all(has_noticed)
    });
    assert!(is_noticed, "{:?}", lost.iter().map(|host| probe(site, *host, FOR_CLIENTS)).collect::<Vec<_>>());
    println!("{lost:?} noticed the cut after {:.1?}", began.elapsed());
}

/// A group with a fourth machine that `rekindle group add` has added with these flags. Returns the primary and the other voters too.
fn with_fourth_machine(flags: &[&str]) -> Option<(Site, usize, [usize; 2])> {
    let site = Site::found_patient()?;
    let mut adding = site.begin(&[&["group", "add", &ip(3).to_string()], flags].concat());
    // The command writes the folder before it adds the site to it.
    let log = site.folder().file("operator.log");
    wait_for("the new machine's folder", || std::fs::read_to_string(&log).unwrap().find("Prepared"));
    site.switch_on(3);
    site.finish(&mut adding.0).unwrap();
    site.set_member(3, true);
    wait_until_all_pass(&site);
    let primary = site.settle();
    Some((site, primary, [(primary + 1) % 3, (primary + 2) % 3]))
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_voter_and_a_spare_that_are_cut_off_together_fail_their_probes() {
    let Some((site, primary, [voter, other])) = with_fourth_machine(&[]) else { return };
    site.net.cut(&[voter, 3], &[primary, other]);
    assert_cut_is_noticed(&site, &[voter, 3], &[primary, other]);
    site.net.heal();
    wait_until_all_pass(&site);
}

/// The other voters still have their primary, so no election will help.
#[test]
#[ignore = "runs in .ci/nightly"]
fn a_voter_and_a_standby_that_lose_only_the_primary_fail_their_probes() {
    let Some((site, primary, [voter, other])) = with_fourth_machine(&["--site", "far"]) else { return };
    site.net.cut_one_way(&[voter, 3], &[primary]);
    assert_cut_is_noticed(&site, &[voter, 3], &[primary, other]);
    site.net.heal();
    wait_until_all_pass(&site);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_survivors_take_clients_throughout_a_long_election_but_not_without_a_majority() {
    let Some((site, primary, voters)) = with_fourth_machine(&[]) else { return };
    let survivors = [voters[0], voters[1], 3];
    site.net.cut(&[primary], &survivors);
    assert_cut_is_noticed(&site, &[primary], &survivors);
    wait_for("the voters to miss their primary", || {
        assert_pass(&site, &survivors, FOR_CLIENTS);
        voters.iter().all(|host| probe(&site, *host, READY).is_some_and(|body| body.contains("electing"))).then_some(())
    });
    site.set_patience(Duration::from_secs(3));
    let successor = wait_for("a successor", || {
        assert_pass(&site, &survivors, FOR_CLIENTS);
        site.leader_among(&voters)
    });

    site.switch_off(successor);
    let rest: Vec<usize> = survivors.into_iter().filter(|host| *host != successor).collect();
    assert_cut_is_noticed(&site, &rest, &[]);
}

#[test]
fn a_link_that_is_full_for_seconds_is_no_cut() {
    let Some(site) = Site::found_patient() else { return };
    let primary = site.settle();
    wait_until_all_pass(&site);
    // Probes and their answers wait behind the write, which both replicas get at 250 kB/s.
    let mut shape = Command::new("tc");
    shape.args(["-n", &site.net.namespace(primary)]);
    shape.args("qdisc add dev eth0 root tbf rate 4mbit burst 16kb latency 3s".split(' '));
    assert!(shape.status().unwrap().success());
    site.admin(primary).send(&["SET", "big", &"x".repeat(250_000 * LONG.as_secs() as usize)]);
    wait_for("the write on the replicas", || {
        assert_pass(&site, &site.machines(), FOR_CLIENTS);
        let has_write = |host| {
            assert_pass(&site, &[host], READY);
            site.admin(host).call(&["EXISTS", "big"]).as_int() == Some(1)
        };
        [(primary + 1) % 3, (primary + 2) % 3].into_iter().all(has_write).then_some(())
    });
}
