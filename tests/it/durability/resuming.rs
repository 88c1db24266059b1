//! Positions in the append-only file: partial resyncs after restarts and out of files, and `WAITAOF`.

use super::*;
use crate::support::data::{assert_same, fill};
use crate::support::peers;
use resp::Value;

fn syncs(primary: &Server) -> (i64, i64) {
    (primary.number("sync_full"), primary.number("sync_partial_ok"))
}

#[test]
fn both_sides_resume_after_a_stop_or_a_kill_in_the_database_that_was_selected() {
    let mut primary = appending(&[]);
    let mut replica = replica_of(&primary, &[]);
    for stop in [Server::kill, |server: &mut Server| server.shutdown(&[])] {
        primary.ok(&["SELECT", "5"]);
        primary.int(&["INCR", "n"]);
        replica.wait_for_offset_of(&primary);
        rewrite(&replica);
        stop(&mut replica);
        primary.int(&["INCR", "n"]);
        let id = primary.info("master_replid");
        for _ in 0..2 {
            stop(&mut primary);
            primary.restart();
        }
        assert!(primary.info("master_replid2") == id && primary.info("master_replid") != id);
        replica.restart();
        replica.wait_for_offset_of(&primary);
        assert_eq!(syncs(&primary), (0, 1));
        replica.ok(&["SELECT", "5"]);
        primary.ok(&["SELECT", "5"]);
        assert_eq!(replica.text(&["GET", "n"]), primary.text(&["GET", "n"]));
    }
}

#[test]
fn a_replica_with_more_than_the_primary_recovered_copies_anew() {
    let (disk, mut primary) = on_faulty_disk(&["--appendfsync", "always"]);
    let mut replica = replica_of(&primary, &[]);
    primary.ok(&["SET", "kept", "1"]);
    primary.ok(&["CONFIG", "SET", "appendfsync", "no"]);
    primary.ok(&["SET", "lost", "1"]);
    replica.wait_for_offset_of(&primary);
    replica.kill();
    primary.kill();
    disk.lose_power(&aof_dir(&primary));
    primary.restart();
    fill(&primary, 20, 1);
    replica.restart();
    replica.wait_for_offset_of(&primary);
    assert_eq!((syncs(&primary), replica.int(&["EXISTS", "kept", "lost"])), ((1, 0), 1));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_that_was_away_for_long_resumes_out_of_files() {
    let limits = ["--repl-backlog-size", "16kb", "--client-output-buffer-limit", "replica 200kb 0 0"];
    let mut primary =
        appending(&[&limits[..], &["--repl-backlog-disk", "yes", "--aof-timestamp-enabled", "yes"]].concat());
    let mut replica = replica_of(&primary, &[]);
    for (size, is_damaged, expected) in [("1gb", false, (0, 1)), ("100kb", false, (1, 0)), ("1gb", true, (1, 1))] {
        primary.ok(&["CONFIG", "SET", "repl-backlog-disk-size", size]);
        wait_for_rewrite(&replica);
        replica.kill();
        let needed = last_file(&primary);
        for round in 0..3 {
            fill(&primary, 100, round);
            (0..8).for_each(|_| _ = primary.int(&["APPEND", "long", &"#POS:1\r\n".repeat(10_000)]));
            rewrite(&primary);
        }
        crash(&mut primary);
        if is_damaged {
            std::fs::remove_file(needed).unwrap();
        }
        replica.restart();
        replica.wait_for_offset_of(&primary);
        assert_eq!(syncs(&primary), expected);
        assert_same(&primary, &replica);
    }
}

#[test]
fn waitaof_counts_the_servers_that_have_synced() {
    let counts = |local, replicas| Value::Array(vec![Value::Int(local), Value::Int(replicas)]);
    // Redis 7.0 has no WAITAOF.
    let newest = peers("server").into_iter().filter(|peer| peer.is_absolute());
    for programs in newest.flat_map(|peer| [[Some(peer.clone()), None], [None, Some(peer)]]).chain([[None, None]]) {
        let [primary, replica] = programs.map(|program| {
            let mut server = Server::prepare(
                Product::Ours,
                &["--appendonly", "yes", "--appendfsync", "no", "--repl-diskless-sync-delay", "0"],
            );
            server.program = program;
            server.restart();
            server
        });
        replica.follow(&primary);
        wait_for_rewrite(&replica);
        primary.int(&["INCR", "n"]);
        assert_eq!(primary.call(&["WAITAOF", "1", "1", "50"]), counts(0, 0));
        replica.ok(&["CONFIG", "SET", "appendfsync", "always"]);
        primary.int(&["INCR", "n"]);
        assert_eq!(primary.call(&["WAITAOF", "0", "1", "0"]), counts(0, 1));
        primary.ok(&["CONFIG", "SET", "appendfsync", "everysec"]);
        assert_eq!(primary.call(&["WAITAOF", "1", "1", "0"]), counts(1, 1));
        primary.ok(&["CONFIG", "SET", "appendonly", "no"]);
        assert!(primary.text(&["WAITAOF", "1", "0", "0"]).ends_with("but appendonly is disabled."));
        assert!(replica.text(&["WAITAOF", "0", "0", "0"]).starts_with("ERR WAITAOF cannot be used with replica"));
    }
}
