//! A member returns without a full sync: across elections, and with writes that only it has.

use crate::support::data::{assert_same, fill};
use crate::support::groups::shop::Shop;
use crate::support::groups::voters::Voters;
use crate::support::{Folder, PATIENCE, Server, holds_within};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub const DURABLE: [&str; 6] = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
const LOADED: &str = "DB loaded from disk";

fn elect(group: &Voters, number: usize) {
    group.0[number].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(number, "leading");
}

fn rewrite(group: &Voters, number: usize) {
    group.0[number].text(&["BGREWRITEAOF"]);
    group.wait(|| group.0[number].info("aof_rewrite_in_progress") == "0");
}

fn files_with(server: &Server, part: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(server.folder.path().join("appendonlydir")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).collect()
}

fn any_has(files: &[PathBuf], text: &str) -> bool {
    files.iter().any(|path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text))
}

/// Kills both replicas, and has the primary 0 store these commands and a last one.
pub fn write_tail(group: &mut Voters, commands: &[&[&str]]) {
    group.settle(3);
    group.0[1].kill();
    group.0[2].kill();

    let mut client = group.0[0].client();
    for command in commands {
        client.send(command);
    }
    client.send(&["SET", "tail", "never-acknowledged"]);
    group.wait(|| any_has(&files_with(&group.0[0], ".incr.aof"), "never-acknowledged"));
}

/// Starts both replicas again while server 0 does not run, and has server 1 lead.
pub fn replace_primary(group: &mut Voters) {
    group.0[1].restart();
    group.0[2].restart();
    elect(group, 1);
    group.0[1].ok(&["SET", "after", "the failover"]);
}

fn assert_returned(group: &Voters, rollbacks: i64, full_syncs: i64) {
    group.wait_for(0, "following");
    assert_eq!(group.settle(3), 1);
    group.0[0].wait_for_offset_of(&group.0[1]);
    assert_same(&group.0[1], &group.0[0]);

    let counts = [group.0[0].number("quorum_rollbacks"), group.0[1].number("sync_full")];
    assert_eq!(counts, [rollbacks, full_syncs], "{}", group.0[0].log());
}

/// Freezes the primary 0 while it has nothing that the others lack.
fn freeze_idle_primary(group: &Voters) {
    group.0[0].ok(&["CONFIG", "SET", "repl-ping-replica-period", "3600"]);
    group.settle(3);
    group.0[0].freeze();
}

#[test]
fn a_primary_that_was_replaced_in_a_freeze_runs_no_waiting_write_and_loads_nothing() {
    let group = Voters::start(&DURABLE);
    let [mut writer, mut publisher] = [(); 2].map(|()| group.0[0].client());
    writer.ok(&["SET", "early", "1"]);
    publisher.ok(&["SELECT", "0"]);
    freeze_idle_primary(&group);
    let frozen_at = Instant::now();

    writer.send(&["INCR", "late"]);
    publisher.send(&["PUBLISH", "news", "late"]);
    elect(&group, 1);
    group.0[1].ok(&["SET", "after", "the failover"]);
    // A primary holds its writes only after a stall of 500 ms, and an election on request can end a little sooner.
    group.wait(|| frozen_at.elapsed() > Duration::from_millis(550));
    group.0[0].thaw();

    assert_returned(&group, 0, 0);
    assert_eq!(group.0[0].int(&["EXISTS", "late"]), 0);
}

#[test]
fn a_primary_that_keeps_its_role_through_a_freeze_answers_the_waiting_write() {
    let group = Voters::start(&DURABLE);
    let mut writer = group.0[0].client();
    freeze_idle_primary(&group);

    writer.send(&["INCR", "n"]);
    group.wait(|| group.0[1].text(&["QUORUM", "STATUS"]).split(' ').nth(8).unwrap().parse::<u64>().unwrap() > 700);
    group.0[0].thaw();
    assert_eq!(writer.reply(), resp::Value::Int(1));
}

#[test]
fn a_replica_resumes_after_elections_rewrites_and_restarts_of_the_others() {
    for preamble in ["yes", "no"] {
        let mut group = Voters::start(&[&DURABLE[..], &["--aof-use-rdb-preamble", preamble]].concat());
        group.0[0].ok(&["SET", "n", "0"]);
        group.0[2].wait_for_offset_of(&group.0[0]);
        group.0[2].kill();

        for number in [1, 0, 1] {
            if number == 1 {
                rewrite(&group, 1);
                group.0[1].kill();
                group.0[1].restart();
            }
            elect(&group, number);
            group.0[number].int(&["INCR", "n"]);
        }

        group.0[2].restart();
        group.settle(3);
        group.0[2].wait_for_offset_of(&group.0[1]);
        assert_eq!(group.0[2].text(&["GET", "n"]), "3");
        assert_eq!([0, 1].map(|number| group.0[number].number("sync_partial_err")), [0, 0]);
    }
}

#[test]
fn a_frozen_primary_undoes_all_kinds_of_changes_that_only_it_has() {
    let mut group = Voters::start(&[&DURABLE[..], &["--replicate-acl", "yes"]].concat());
    fill(&group.0[0], 300, 1);
    let id = group.0[0].info("quorum_id");
    let library = "#!lua name=tail\nredis.register_function('f', function() return 1 end)";
    write_tail(
        &mut group,
        &[&["FLUSHALL"], &["FUNCTION", "LOAD", library], &["ACL", "SETUSER", "ghost", "on"], &["SELECT", "3"]],
    );

    group.0[0].freeze();
    replace_primary(&mut group);
    group.0[0].thaw();

    assert_returned(&group, 1, 0);
    assert_eq!(group.0[0].info("quorum_id"), id);
    assert!(any_has(&files_with(&group.0[0], ".cut-"), "never-acknowledged"));
    for request in [["ACL", "USERS"], ["FUNCTION", "LIST"]] {
        assert_eq!(group.0[0].client().call(&request), group.0[1].client().call(&request));
    }

    // The files that it has appended to since are whole.
    group.0[0].kill();
    group.0[0].restart();
    assert_returned(&group, 0, 0);
    assert_eq!(group.0[0].info("quorum_id"), id);
}

#[test]
fn a_killed_primary_loads_once_and_then_keeps_three_cut_files() {
    let mut group = Voters::start(&DURABLE);
    for key in ["a", "b", "c", "d"] {
        group.0[0].ok(&["SET", key, "1"]);
    }
    rewrite(&group, 0);
    group.0[0].ok(&["SET", "a", "2"]);
    write_tail(&mut group, &[]);
    group.0[0].kill();
    let newest = files_with(&group.0[0], ".incr.aof").into_iter().max().unwrap();
    for number in 2..=5 {
        fs::write(newest.with_extension(format!("aof.cut-{number}")), "old").unwrap();
    }
    replace_primary(&mut group);

    // The base takes four seconds to load, in which the server hears from the primary.
    group.0[0].restart_with(&Voters::options(&[&DURABLE[..], &["--key-load-delay", "1000000"]].concat()));
    assert_returned(&group, 1, 0);
    let log = group.0[0].log();
    assert_eq!(log.rsplit_once("Loading DB in memory...").unwrap().1.matches(LOADED).count(), 1, "{log}");

    group.wait(|| files_with(&group.0[0], ".cut-").len() == 3);
    assert!(any_has(&files_with(&group.0[0], ".cut-6"), "never-acknowledged"));
}

#[test]
fn a_primary_that_has_stopped_cleanly_with_a_tail_keeps_its_id() {
    let mut group = Voters::start(&DURABLE);
    let id = group.0[0].info("quorum_id");
    write_tail(&mut group, &[]);
    group.0[0].shutdown(&["NOW"]);
    replace_primary(&mut group);

    group.0[0].restart();
    assert_returned(&group, 1, 0);
    assert_eq!(group.0[0].info("quorum_id"), id);
}

#[test]
fn a_tail_that_a_rewrite_has_put_into_the_base_takes_a_full_sync() {
    let mut group = Voters::start(&DURABLE);
    write_tail(&mut group, &[]);
    rewrite(&group, 0);
    group.0[0].kill();
    replace_primary(&mut group);

    group.0[0].restart();
    assert_returned(&group, 0, 1);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn twenty_restarts_of_all_machines_make_no_full_sync_kept_copy_or_gap() {
    let store = Folder::new();
    let mut shop = Shop::with_default_timers(3, &["--archive", &store.file("shop")]);
    let start_archiver = |shop: &Shop| {
        let archiver = shop.spawn(&["archive", "run", "--spool", "spool"]);
        archiver.wait_for("Following");
        archiver
    };
    let mut archiver = Some(start_archiver(&shop));
    let full_syncs = |shop: &Shop| [0, 1, 2].map(|machine| shop.log(machine).matches("Full resync requested").count());
    let before = full_syncs(&shop);

    for round in 1..=20 {
        assert_eq!(shop.app(round % 3).call(&["INCR", "n"]), resp::Value::Int(round as i64));
        // The archiver misses five rounds, and has to find its chain again.
        if round == 10 {
            let stopping = archiver.take().unwrap();
            stopping.signal("TERM");
            stopping.finish().expect(0, &[]);
        } else if round == 15 {
            archiver = Some(start_archiver(&shop));
        }

        for machine in 0..3 {
            shop.terminate(machine);
        }
        let mut exits = 0;
        assert!(holds_within(PATIENCE, || {
            exits += shop.supervise().len();
            exits == 3
        }));

        let is_whole = |machine| {
            shop.info(machine, "quorum_voters_up") == "3"
                && shop.info(machine, "quorum_state") == "leading"
                && (archiver.is_none() || shop.info(machine, "connected_archivers") == "1")
        };
        assert!(holds_within(PATIENCE, || (0..3).any(is_whole)), "round {round}");
        // A kept copy and a gap in the archive each begin with a full sync.
        assert_eq!(full_syncs(&shop), before, "round {round}");
    }
}
