//! What a restart keeps (rule 3).

use crate::support::groups::voters::{Voters, found, voter_file};
use crate::support::system::System;
use crate::support::{PATIENCE, Product, Server};
use std::fs;
use std::time::Instant;

fn wait_for_claim(group: &Voters, number: usize, claim: &str) {
    let line = format!("\nclaim {claim}");
    group.wait(|| fs::read_to_string(voter_file(&group.0[number])).is_ok_and(|text| text.contains(&line)));
}

#[test]
fn a_voter_keeps_its_id_only_if_its_files_are_known_to_hold_all_that_it_acknowledged() {
    let mut group = Voters::start(&[]);
    type End = fn(&mut Server);
    let saved: End = |server| server.shutdown(&["SAVE"]);
    let cases: [(&str, End, bool); 6] = [
        ("a stop that saved", saved, true),
        ("a kill after the start from such a stop", Server::kill, false),
        ("a stop that did not save", |server| server.shutdown(&["NOSAVE"]), false),
        (
            "an older data file",
            |server| {
                let older = fs::read(server.folder.file("dump.rdb")).unwrap();
                server.shutdown(&["SAVE"]);
                fs::write(server.folder.file("dump.rdb"), older).unwrap();
            },
            false,
        ),
        (
            "a damaged voter file",
            |server| {
                server.shutdown(&["SAVE"]);
                let text = fs::read_to_string(voter_file(server)).unwrap();
                fs::write(voter_file(server), text.replace("promised 1", "promised 0")).unwrap();
            },
            false,
        ),
        ("another stop that saved", saved, true),
    ];
    for (case, end, keeps_id) in cases {
        group.0[0].ok(&["SET", case, "v"]);
        group.0[2].wait_for_offset_of(&group.0[0]);
        let id = group.0[2].info("quorum_id");
        end(&mut group.0[2]);
        group.0[2].restart();
        assert_eq!(group.0[2].info("quorum_id") == id, keeps_id, "{case}:\n{}", group.0[2].log());
        group.settle(3);
        wait_for_claim(&group, 2, "nothing");
    }
}

#[test]
fn all_voters_are_killed_and_resume_from_append_only_files_one_of_which_is_torn() {
    for (policy, base, claim) in [("always", "yes", "synced"), ("everysec", "no", "boot")] {
        let mut group =
            Voters::start(&["--appendonly", "yes", "--appendfsync", policy, "--aof-use-rdb-preamble", base]);
        (0..3).for_each(|number| wait_for_claim(&group, number, claim));
        // From here on only the base has the record.
        group.0[0].text(&["BGREWRITEAOF"]);
        group.wait(|| group.0[0].number("aof_rewrite_in_progress") == 0);
        group.0[0].ok(&["SET", "k", "v"]);
        let ids = |group: &Voters| group.0.iter().map(|server| server.info("quorum_id")).collect::<Vec<_>>();
        let before = ids(&group);
        group.0.iter_mut().for_each(Server::kill);
        let folder = fs::read_dir(group.0[0].folder.file("appendonlydir")).unwrap().map(|file| file.unwrap().path());
        let last = folder.filter(|path| path.to_string_lossy().ends_with("incr.aof")).max().unwrap();
        let unmarked = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\ntorn\r\n*3\r\n$3\r\nSE";
        fs::write(&last, [&fs::read(&last).unwrap()[..], unmarked].concat()).unwrap();
        group.0.iter_mut().for_each(Server::restart);
        let primary = group.settle(3);
        assert_eq!((ids(&group), group.0[primary].text(&["GET", "k"]).as_str()), (before, "v"));
    }
}

#[test]
fn every_voter_has_its_file_by_the_first_acknowledged_write() {
    let mut group = Voters(vec![Server::start(Product::Ours, &Voters::options(&[]))]);
    found(&group.0[0]);
    group.add(&[]);
    group.add(&[]);
    let (mut client, deadline) = (group.0[0].client(), Instant::now() + PATIENCE);
    while client.call(&["SET", "k", "v"]) != resp::Value::Simple(b"OK".into()) {
        assert!(Instant::now() < deadline, "{}", group.0[0].log());
    }
    // Otherwise all three could restart, know nothing of the group, and found an empty one.
    assert!(group.0.iter().all(|server| std::path::Path::new(&voter_file(server)).exists()));
}

#[test]
fn the_claim_follows_the_append_only_file() {
    let group = Voters::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let steps = [
        ("appendfsync", "everysec", "boot"),
        ("appendonly", "no", "nothing"),
        ("appendonly", "yes", "boot"),
        ("appendfsync", "always", "synced"),
        ("no-appendfsync-on-rewrite", "yes", "boot"),
    ];
    wait_for_claim(&group, 1, "synced");
    // Each write needs this voter.
    group.0[2].freeze();
    for (option, value, claim) in steps {
        group.0[1].ok(&["CONFIG", "SET", option, value]);
        group.0[0].ok(&["SET", option, value]);
        wait_for_claim(&group, 1, claim);
    }
}

#[test]
fn a_damaged_voter_file_keeps_a_server_without_the_option_from_serving_until_an_operator_says_so() {
    let mut server = Server::prepare(crate::support::Product::Ours, &[]);
    fs::write(voter_file(&server), "rekindle-voter 1\n").unwrap();
    for _ in 0..2 {
        server.kill();
        server.restart();
        assert!(server.text(&["SET", "k", "v"]).starts_with("MASTERDOWN"));
        server.expect_log("file is damaged");
    }
    server.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    server.ok(&["SET", "k", "v"]);
    crate::support::wait_until(crate::support::PATIENCE, || !fs::exists(voter_file(&server)).unwrap());
}

#[test]
fn a_start_believes_no_voter_file_whose_folder_it_cannot_sync() {
    let (system, mut group) = (System::new(), Voters::start(&[]));
    let id = group.0[2].info("quorum_id");
    group.0[2].shutdown(&["SAVE"]);
    group.0[2].env = system.with("NO_DIR_SYNC", "1");
    group.0[2].restart();
    group.0[2].expect_log(".voter cannot be used: Input/output error");
    assert_ne!(group.0[2].info("quorum_id"), id);
}
