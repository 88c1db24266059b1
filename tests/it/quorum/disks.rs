//! What the group promises while an append-only file lacks its base, or cannot be written (rules 4 and 18).

use crate::support::client::text;
use crate::support::groups::voters::{Voters, found, state};
use crate::support::kept_copies::open_first_copy;
use crate::support::{Product, Server, holds_within, ours};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::process::Command;
use std::time::Duration;

const ALWAYS: [&str; 6] = ["--appendonly", "yes", "--appendfsync", "always", "--quorum-failover-after", "1000"];

fn set_disk_full(server: &Server, is_full: bool) {
    let limit = Rlimit { current: is_full.then_some(0), maximum: None };
    prlimit(Pid::from_raw(server.pid() as i32), Resource::Fsize, limit).unwrap();
}

fn copy_folder(from: &Server, to: &std::path::Path) {
    let from = from.folder.path().join(".");
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

#[test]
fn under_always_the_first_acknowledged_write_survives_a_kill_of_all() {
    // The base of each replica's append-only file is written from memory, which takes two seconds.
    let slow = [&ALWAYS[..], &["--aof-use-rdb-preamble", "no", "--rdb-key-save-delay", "100000"]].concat();
    let mut group = Voters(vec![ours(&ALWAYS)]);
    (0..20).for_each(|number| group.0[0].ok(&["SET", &format!("key:{number}"), "v"]));
    group.0[0].shutdown(&[]);
    group.0[0].restart_with(&Voters::options(&ALWAYS));
    found(&group.0[0]);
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
    group.0.iter().for_each(|server| set_disk_full(server, true));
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

#[test]
fn no_write_is_acknowledged_while_the_disks_of_a_majority_are_full() {
    for (fsync, full) in [("always", 1..3), ("everysec", 1..3), ("everysec", 0..3)] {
        let group = Voters::start(&["--appendonly", "yes", "--appendfsync", fsync]);
        group.0[0].ok(&["SET", "k", "v"]);
        group.0[0].ok(&["SET", "short-lived", "v", "PX", "2500"]);
        group.0[full.clone()].iter().for_each(|server| set_disk_full(server, true));
        let reply = group.0[0].client().try_call(&["SET", "unstored", "v"]);
        assert!(!reply.is_ok_and(|reply| text(&reply) == "OK"), "{fsync}, {full:?}");
        group.wait(|| group.0[0].info("quorum_can_store") == "0");
        group.wait(|| group.0[0].number("quorum_voters_up") == 3 - full.len() as i64);
        let doctor = Command::new(crate::support::program())
            .args(["doctor", &format!("127.0.0.1:{}", group.0[0].port)])
            .output();
        let findings = String::from_utf8(doctor.unwrap().stdout).unwrap();
        assert!(findings.contains("quorum-cannot-store") && !findings.contains("not-examined"), "{findings}");
        let refusal = group.0[0].text(&["SET", "k", "other"]);
        assert!(refusal.contains("No majority of the voters can store") || refusal.starts_with("MISCONF"), "{refusal}");
        assert_eq!(group.0[0].text(&["GET", "k"]), "v");
        group.wait(|| group.0[0].call(&["GET", "short-lived"]) == resp::Value::Null);
        let mut reader = group.0[0].client();
        reader.send(&["GET", "unstored"]);
        let has_reply = || rustix::io::ioctl_fionread(reader.writer()).unwrap() > 0;
        assert!(!holds_within(Duration::from_millis(300), has_reply), "the read shows an unstored write");

        group.0[full].iter().for_each(|server| set_disk_full(server, false));
        assert_eq!(text(&reader.reply()), "v");
        group.settle(3);
        group.wait(|| group.0[0].text(&["SET", "k", "again"]) == "OK");
    }
}

#[test]
fn a_candidate_fetches_from_a_voter_whose_disk_is_full() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    group.0[2].shutdown(&[]);
    group.0[0].ok(&["SET", "k", "v"]);
    set_disk_full(&group.0[1], true);
    _ = group.0[0].client().try_call(&["SET", "unstored", "v"]);
    group.wait(|| group.0[1].text(&["PING"]).starts_with("MISCONF"));
    group.0[0].kill();
    group.0[2].restart();
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(2, "leading");
    assert_eq!(group.0[2].text(&["GET", "k"]), "v");
}

#[test]
fn a_voter_that_writes_the_base_of_a_full_sync_is_not_up_and_keeps_its_id() {
    let options = ["--appendonly", "yes", "--repl-backlog-size", "16kb", "--repl-backlog-disk", "no"];
    let mut group = Voters::start(&options);
    let id = group.0[2].info("quorum_id");
    group.0[2].shutdown(&[]);
    for number in 0..50 {
        group.0[0].ok(&["SET", &format!("key:{number}"), &"x".repeat(50_000)]);
    }
    let port = group.0[0].port.to_string();
    let slow = ["--aof-use-rdb-preamble", "no", "--rdb-key-save-delay", "5000000", "--replicaof", "127.0.0.1", &port];
    group.0[2].restart_with(&Voters::options(&[&options[..], &slow].concat()));
    group.0[2].wait_for_link();
    group.wait(|| group.0[2].info("aof_rewrite_in_progress") == "1");
    assert!(!holds_within(Duration::from_millis(500), || group.0[0].info("quorum_voters_up") == "3"));
    group.0[2].kill();
    group.0[2].restart();
    assert_eq!(group.0[2].info("quorum_id"), id);
}

#[test]
fn a_voter_keeps_a_copy_of_committed_writes_that_another_voters_old_files_have_undone() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    group.0[1..].iter_mut().for_each(|server| server.shutdown(&[]));
    let backup = crate::support::Folder::new();
    copy_folder(&group.0[1], backup.path());
    group.0[1].restart();
    group.wait(|| group.0[0].text(&["SET", "k", "precious"]) == "OK");
    let (note, commit) = (format!("quorum-{}.commit", group.0[0].port), group.0[0].number("quorum_commit_offset"));
    let noted = |text: String| text.split_whitespace().last().and_then(|offset| offset.parse::<i64>().ok());
    group.wait(|| std::fs::read_to_string(group.0[0].folder.file(&note)).ok().and_then(noted) >= Some(commit));
    group.0[..2].iter_mut().for_each(Server::kill);

    std::fs::remove_dir_all(group.0[1].folder.file("appendonlydir")).unwrap();
    let restore = Command::new("cp").arg("-a").arg(backup.path().join(".")).arg(group.0[1].folder.path()).status();
    assert!(restore.unwrap().success());
    group.0[1..].iter_mut().for_each(Server::restart);
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(2, "leading");
    group.0[2].ok(&["SET", "k", &"longer than what is lost".repeat(100)]);
    group.0[0].restart();
    group.wait(|| group.0[0].info("master_link_status") == "up");
    assert_eq!(open_first_copy(&group.0[0]).text(&["GET", "k"]), "precious");
    group.0[0].expect_log("ERROR: the commit quorum has lost acknowledged writes");
}

#[test]
fn a_second_server_with_the_id_of_a_running_voter_is_refused() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    let primary = group.0[0].port.to_string();
    let options = Voters::options(&["--appendonly", "yes", "--replicaof", "127.0.0.1", &primary]);
    group.0[2].shutdown(&[]);
    let mut twin = Server::prepare(Product::Ours, &options);
    copy_folder(&group.0[2], twin.folder.path());
    let file = |port: u16| twin.folder.file(&format!("quorum-{port}.voter"));
    std::fs::rename(file(group.0[2].port), file(twin.port)).unwrap();
    // Each starts while the other cannot tell it of the ID.
    group.0[0].freeze();
    twin.restart();
    twin.freeze();
    group.0[2].restart();
    group.0[0].thaw();
    group.0[2].wait_for_link();
    // The copy keeps the ID only while it cannot ask the original. Open connections stay logged in.
    let id = group.0[2].info("quorum_id");
    group.0[2].ok(&["CONFIG", "SET", "requirepass", "unknown"]);
    twin.thaw();
    assert_eq!(twin.info("quorum_id"), id);

    group.wait(|| group.0[0].info("quorum_duplicate_voter") == format!("127.0.0.1:{}", twin.port));
    twin.expect_log("another running server has this voter ID");
    assert_eq!(twin.info("master_link_status"), "down");
    let doctor = Command::new(crate::support::program()).args(["doctor", &format!("127.0.0.1:{primary}")]).output();
    assert!(String::from_utf8_lossy(&doctor.unwrap().stdout).contains("duplicate-voter"));

    // The copy is admitted while the original is silent, and only until that answers again.
    group.0[2].freeze();
    twin.wait_for_link();
    group.0[2].thaw();
    group.wait(|| twin.info("master_link_status") == "down");
    group.0[2].kill();
    twin.wait_for_link();
}
