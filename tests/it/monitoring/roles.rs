//! `/primary` and `/replica`.

use super::exchange;
use crate::support::monitoring::{get, monitored};
use crate::support::sentinel::{Group, Sentinel};
use crate::support::{PATIENCE, Product, free_port, ours, redis, wait_until};
use std::net::TcpListener;

fn statuses(port: u16) -> [u16; 2] {
    ["/primary", "/replica"].map(|path| get(port, path).0)
}

#[track_caller]
fn fails_with(port: u16, path: &str, reason: &str) {
    wait_until(PATIENCE, || matches!(get(port, path), (503, text) if text.contains(reason)));
}

#[test]
fn the_probes_follow_a_handover_for_every_method_and_need_no_token() {
    let [(mut first, first_port), (second, second_port)] = [(); 2].map(|()| monitored(&["--admin-token", "s3cret"]));
    second.follow(&first);
    for method in ["GET", "HEAD", "OPTIONS"] {
        let status =
            |port, path| exchange(port, format!("{method} {path} HTTP/1.0\r\n\r\n").as_bytes())[9..12].to_owned();
        let paths = ["/primary", "/replica", "/replica?max_lag_ms=soon"];
        assert_eq!(paths.map(|path| status(first_port, path)), ["200", "503", "400"], "{method}");
        assert_eq!(paths.map(|path| status(second_port, path)), ["503", "200", "400"], "{method}");
    }
    wait_until(PATIENCE, || first.info("slave0").contains("state=online"));
    first.ok(&["FAILOVER"]);
    wait_until(PATIENCE, || [first_port, second_port].map(statuses) == [[503, 200], [200, 503]]);
    second.ok(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    first.kill();
    fails_with(second_port, "/primary", "min-replicas-to-write");
}

#[test]
fn a_replica_fails_its_probe_while_its_lag_is_unknown_or_too_high_and_without_a_link() {
    let mut primary = ours(&["--repl-ping-replica-period", "3600"]);
    let (replica, port) = monitored(&["--repl-ping-replica-period", "1"]);
    replica.follow(&primary);
    assert_eq!(get(port, "/replica"), (200, "replica\n".into()));
    fails_with(port, "/replica?max_lag_ms=3600000", "unknown");
    primary.ok(&["CONFIG", "SET", "repl-ping-replica-period", "1"]);
    wait_until(PATIENCE, || get(port, "/replica?max_lag_ms=1000").0 == 200);
    primary.freeze();
    fails_with(port, "/replica?max_lag_ms=1000", "above max_lag_ms");
    assert_eq!(get(port, "/replica").0, 200);
    primary.kill();
    fails_with(port, "/replica", "link");
}

#[test]
fn a_replica_of_redis_passes_only_without_a_limit() {
    let Some(primary) = redis(&["--repl-diskless-sync-delay", "0"]) else { return };
    let (replica, port) = monitored(&[]);
    replica.follow(&primary);
    assert_eq!(["/replica", "/replica?max_lag_ms=3600000"].map(|path| get(port, path).0), [200, 503]);
}

#[test]
fn a_primary_that_waits_to_stop_is_still_the_primary() {
    let (primary, port) = monitored(&["--shutdown-timeout", "3600"]);
    let replica = ours(&[]);
    replica.follow(&primary);
    replica.freeze();
    primary.ok(&["SET", "k", "v"]);
    let mut client = primary.client();
    client.send(&["SHUTDOWN"]);
    fails_with(port, "/readyz", "shutting down");
    wait_until(PATIENCE, || statuses(port) == [200, 503]);
}

#[test]
fn neither_a_sentinel_nor_a_server_that_is_unsure_of_its_role_is_the_primary() {
    let (group, sentinel_port) = (Group(vec![ours(&[])]), free_port());
    let lines = format!("requirepass secret\nadmin-port {sentinel_port}\n");
    let sentinel = Sentinel::start(Product::Ours, &group.watched(2, 60_000, &lines));
    assert_eq!((get(sentinel_port, "/readyz").0, statuses(sentinel_port)), (200, [503, 503]));

    // A server that its sentinels refuse serves reads, behind the write fence.
    let (mut server, port) = monitored(&["--sentinel-hint", &format!("mymaster 127.0.0.1:{}", sentinel.port)]);
    wait_until(PATIENCE, || server.text(&["SET", "k", "v"]).starts_with("NOREPLICAS"));
    assert_eq!(statuses(port), [503, 503]);

    server.kill();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hint = format!("mymaster 127.0.0.1:{}", silent.local_addr().unwrap().port());
    server.spawn_with(&["--admin-port", &port.to_string(), "--sentinel-hint", &hint]);
    fails_with(port, "/primary", "sentinels");
}
