//! `kill -9` and power loss under load. `KILL_ROUNDS` sets how many each policy gets.

use super::*;
use resp::Value;
use std::sync::Mutex;
use std::time::{Duration, Instant};

const WRITERS: usize = 4;
/// Small files, so that crashes also hit rewrites.
const REWRITING: [&str; 2] = ["--auto-aof-rewrite-min-size", "100kb"];

fn rounds() -> usize {
    std::env::var("KILL_ROUNDS").map_or(5, |text| text.parse().unwrap())
}

/// The acknowledged increments: the writer, the value of its counter, and when.
type Acknowledged = Vec<(usize, i64, Instant)>;

/// Writers increment a counter each until `crash`, which runs after `count` replies, kills the server.
fn load_until(server: &mut Server, count: usize, crash: impl FnOnce(&mut Server)) -> Acknowledged {
    let acknowledged = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (mut client, acknowledged) = (server.client(), &acknowledged);
            let deadline = Instant::now() + 3 * PATIENCE;
            scope.spawn(move || {
                while Instant::now() < deadline
                    && let Ok(Value::Int(value)) = client.try_call(&["INCR", &format!("counter:{writer}")])
                {
                    acknowledged.lock().unwrap().push((writer, value, Instant::now()));
                }
            });
        }
        wait_until(PATIENCE, || acknowledged.lock().unwrap().len() >= count);
        crash(server);
    });
    acknowledged.into_inner().unwrap()
}

fn counters(server: &Server) -> Vec<i64> {
    let read = |writer| {
        server.call(&["GET", &format!("counter:{writer}")]).as_bytes().and_then(base::num::parse_i64).unwrap_or(0)
    };
    (0..WRITERS).map(read).collect()
}

/// How many writes are missing although the policy promised them.
fn broken_promises(server: &Server, policy: &str, acknowledged: &Acknowledged) -> usize {
    let (counters, end) = (counters(server), acknowledged.last().unwrap().2);
    let is_promised = |at: Instant| policy == "always" || end - at > Duration::from_secs(2);
    acknowledged.iter().filter(|(writer, value, at)| counters[*writer] < *value && is_promised(*at)).count()
}

#[test]
fn killed_primaries_and_replicas_keep_their_promises_and_resume() {
    for policy in ["always", "everysec", "no"] {
        let options = [&["--appendfsync", policy][..], &REWRITING].concat();
        let mut primary = appending(&options);
        let mut replica = replica_of(&primary, &options);
        let (mut replica_resumed, mut primary_resumed, mut writes) = (0, 0, 0);
        for round in 0..rounds() {
            let acknowledged = load_until(&mut primary, 50 + round * 37 % 200, |primary| {
                let before = primary.number("sync_full");
                crash(&mut replica);
                replica.wait_for_link();
                replica_resumed += usize::from(primary.number("sync_full") == before);
                primary.kill();
            });
            primary.restart();
            assert_eq!(broken_promises(&primary, policy, &acknowledged), 0, "{policy}, round {round}");
            replica.wait_for_offset_of(&primary);
            assert_eq!(counters(&replica), counters(&primary));
            wait_for_rewrite(&replica);
            primary_resumed += usize::from(primary.number("sync_full") == 0);
            writes += acknowledged.len();
        }
        println!(
            "{policy}: {writes} writes, {} rounds; partial resyncs after {replica_resumed} replica and {primary_resumed} primary kills",
            rounds()
        );
        // A kill in the middle of a write leaves no position, which a short run cannot average out.
        assert!(replica_resumed.min(primary_resumed) + (rounds() / 20).max(3) >= rounds(), "{policy}");
    }
}

#[test]
fn a_power_loss_keeps_what_the_policy_promises() {
    for (policy, rounds) in [("always", rounds()), ("everysec", rounds().div_ceil(40))] {
        let (disk, mut server) = on_faulty_disk(&["--appendfsync", policy]);
        for round in 0..rounds {
            let acknowledged = load_until(&mut server, 50 + round * 37 % 200, |server| {
                server.text(&["BGREWRITEAOF"]);
                let syncs = server.number("aof_fsyncs") + if policy == "always" { round as i64 % 20 } else { 4 };
                wait_until(PATIENCE, || server.number("aof_fsyncs") >= syncs);
                server.kill();
            });
            disk.lose_power(&aof_dir(&server));
            server.restart();
            assert_eq!(broken_promises(&server, policy, &acknowledged), 0, "{policy}, round {round}");
        }
    }
}

#[test]
fn the_power_loss_test_notices_a_missing_sync_or_an_early_reply() {
    for (policy, fault) in [("always", "skip-sync"), ("always", "skip-directory-sync"), ("no", "none")] {
        let (disk, mut server) = on_faulty_disk(&["--appendfsync", policy]);
        disk.set(fault, true);
        if fault == "skip-directory-sync" {
            rewrite(&server);
        }
        let acknowledged = load_until(&mut server, 20, Server::kill);
        disk.lose_power(&aof_dir(&server));
        server.restart();
        assert_ne!(broken_promises(&server, "always", &acknowledged), 0, "{fault}");
    }
}
