//! A lone server with `quorum-voters`: the settings that it refuses, and the writes that it does not make by itself.

use crate::support::{Folder, PATIENCE, ours, refused, wait_until};

#[test]
fn a_conflict_stops_the_start_and_names_its_line() {
    let folder = Folder::new();
    let file = folder.file("a.conf");
    std::fs::write(&file, "port 0\nslave-read-only no\nquorum-voters 3\n").unwrap();
    let error = refused("server", &[&file]);
    assert!(error.contains("at line 2") && error.contains("cannot be combined with 'replica-read-only no'"), "{error}");
    std::fs::write(&file, "port 0\nquorum-voters 3\n").unwrap();
    assert!(refused("sentinel", &[&file]).contains("a sentinel has no data"));
}

#[test]
fn config_set_refuses_a_conflict_from_either_side() {
    let (voters, writable) = (["--quorum-voters", "3"], ["--replica-read-only", "no"]);
    for (first, [name, value]) in [(voters, writable), (writable, voters)] {
        let error = ours(&first).text(&["CONFIG", "SET", &name[2..], value]);
        assert!(error.contains("a voter could take writes"), "{error}");
    }
}

#[test]
fn nothing_expires_or_is_evicted_without_a_quorum() {
    let mut server = ours(&["--appendonly", "yes", "--enable-debug-command", "yes"]);
    server.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    server.ok(&["SET", "due", "v", "PX", "1"]);
    server.ok(&["SET", "evictable", "v"]);
    server.kill();
    let evicting = ["--maxmemory", "1", "--maxmemory-policy", "allkeys-random"];
    server.restart_with(&[&["--appendonly", "yes", "--quorum-voters", "3"], &evicting[..]].concat());
    wait_until(PATIENCE, || server.number("loading") == 0);
    // Expiry and eviction run ten times a second, so a whole second gives them their turns.
    let loaded_s = server.number("uptime_in_seconds");
    wait_until(PATIENCE, || server.number("uptime_in_seconds") > loaded_s + 1);
    assert!(server.info("db0").starts_with("keys=2,"));
    server.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    wait_until(PATIENCE, || server.number("expired_keys") + server.number("evicted_keys") == 2);
}
