//! What the group promises while an append-only file lacks its base, or cannot be written (rules 4 and 18).

use super::{Voters, state};
use crate::support::client::text;
use crate::support::{Server, holds_within, ours};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::time::Duration;

const ALWAYS: [&str; 6] = ["--appendonly", "yes", "--appendfsync", "always", "--quorum-failover-after", "1000"];

#[test]
fn under_always_the_first_acknowledged_write_survives_a_kill_of_all() {
    // The base of each replica's append-only file takes two seconds.
    let slow = [&ALWAYS[..], &["--rdb-key-save-delay", "100000"]].concat();
    let mut group = Voters(vec![ours(&ALWAYS)]);
    (0..20).for_each(|number| group.0[0].ok(&["SET", &format!("key:{number}"), "v"]));
    group.0[0].shutdown(&[]);
    group.0[0].restart_with(&Voters::options(&ALWAYS));
    (0..2).for_each(|_| group.add(&slow));
    group.wait(|| group.0[0].text(&["SET", "k", "v"]) == "OK");
    group.0.iter_mut().for_each(Server::kill);
    // The two replicas alone must have it.
    group.0[1..].iter_mut().for_each(Server::restart);
    let leader = || group.0[1..].iter().find(|server| state(server) == "leading");
    group.wait(|| leader().is_some());
    assert_eq!(leader().unwrap().client().text(&["GET", "k"]), "v");
}

#[test]
fn reads_continue_when_no_voter_can_write_its_files() {
    // Nobody can store a promise here, so a stall of the machine must not start an election.
    let group = Voters::start(&[&ALWAYS[..], &["--quorum-failover-after", "3000"]].concat());
    group.0[0].ok(&["SET", "k", "v"]);
    for server in &group.0 {
        let limit = Rlimit { current: Some(0), maximum: None };
        prlimit(Pid::from_raw(server.pid() as i32), Resource::Fsize, limit).unwrap();
    }
    _ = group.0[0].client().try_call(&["SET", "other", "v"]);
    let reads = |server: &Server| {
        state(server) == "leading" && server.client().try_call(&["GET", "k"]).is_ok_and(|v| v.as_bytes() == Some(b"v"))
    };
    let has_failed = |info: resp::Value| text(&info).contains("aof_last_write_status:err");
    group.wait(|| group.0[0].client().try_call(&["INFO", "persistence"]).is_ok_and(has_failed));
    group.wait(|| reads(&group.0[0]));
    assert!(!holds_within(Duration::from_secs(6), || !reads(&group.0[0])), "the primary has stopped serving reads");
}

#[test]
fn a_voter_that_lags_beyond_the_backlog_resumes_from_the_files_of_the_next_primary() {
    let mut group = Voters::start(&["--appendonly", "yes", "--repl-backlog-size", "16kb"]);
    group.wait(|| group.0.iter().all(|server| server.info("aof_rewrite_in_progress") == "0"));
    group.0[2].shutdown(&[]);
    for number in 0..20 {
        group.0[0].ok(&["SET", &format!("key:{number}"), &"x".repeat(50_000)]);
    }
    let rewrites = group.0[1].number("aof_rewrites");
    group.0[1].call(&["BGREWRITEAOF"]);
    group.wait(|| group.0[1].number("aof_rewrites") > rewrites && group.0[1].info("aof_rewrite_in_progress") == "0");
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(1, "leading");
    group.0[2].restart();
    assert_eq!(group.settle(3), 1);
    group.wait(|| group.0[2].int(&["DBSIZE"]) == 20);
    assert!(!group.0[2].log().contains(&format!("Full resync from master: {}", group.0[1].info("master_replid"))));
}
