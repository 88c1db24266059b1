//! A primary and two replicas under three of our sentinels. The sentinels follow at once when a role moves without
//! them, or when a primary's data does not come back, however long they wait before they find a server down.

use super::writes::{Route, Writes, to};
use crate::support::admission::admit;
use crate::support::sentinel::{Group, NAME, Sentinel, remembered};
use crate::support::{PATIENCE, Product, wait_until};

/// Three servers and the sentinels that they know, which find nobody down within a test.
fn watched() -> (Group, Vec<Sentinel>) {
    admit(6);
    let group = Group::with_files("");
    let sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    for sentinel in &sentinels {
        sentinel.hurry();
    }
    group.0.iter().for_each(|server| wait_until(PATIENCE, || remembered(server, "sentinel ") == 3));
    (group, sentinels)
}

/// Waits until all sentinels name the same new primary, and gives its place.
fn wait_for_switch(group: &Group, sentinels: &[Sentinel]) -> usize {
    let new = sentinels[0].wait_for_switch_from(group.0[0].port);
    sentinels.iter().for_each(|sentinel| wait_until(PATIENCE, || sentinel.primary_port() == new));
    group.number_of(new)
}

/// Sends each request to the server that a sentinel names, as a client library does.
fn to_primary(group: &Group, sentinel: &Sentinel) -> impl Route {
    move |words: &[&str]| to(&group.0[group.number_of(sentinel.primary_port())])(words)
}

#[test]
fn sentinels_replace_a_killed_primary_which_returns_as_a_replica() {
    let (mut group, sentinels) = watched();
    let mut writes = Writes::to_key("list");
    writes.add(to(&group.0[0]));
    for replica in &group.0[1..] {
        replica.wait_for_offset_of(&group.0[0]);
    }

    group.0[0].kill();
    Sentinel::all_use_short_timers(&sentinels);
    for sentinel in &sentinels {
        _ = sentinel.wait_for_switch_from(group.0[0].port);
    }
    wait_until(PATIENCE, || {
        to_primary(&group, &sentinels[0])(&["SET", "after", "1"]).is_some_and(|reply| reply.as_bytes() == Some(b"OK"))
    });

    // A further failover may lose a later write, but none that all servers had.
    group.0[0].restart();
    assert!(!writes.try_add(to(&group.0[0])), "{}", group.0[0].log());
    for server in &group.0 {
        writes.expect_kept(to(server));
    }
}

#[test]
fn a_coordinated_failover_loses_no_acknowledged_write() {
    let (group, sentinels) = watched();
    let mut writes = Writes::to_key("list");
    writes.add(to(&group.0[0]));

    wait_until(PATIENCE, || sentinels[0].text(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"]) == "OK");
    wait_until(PATIENCE, || {
        writes.try_add(to_primary(&group, &sentinels[1]));
        sentinels[1].primary_port() != group.0[0].port
    });
    writes.add(to_primary(&group, &sentinels[1]));

    group.wait_for_replicas(wait_for_switch(&group, &sentinels));
    for server in &group.0 {
        writes.expect_kept(to(server));
    }
}

#[test]
fn a_waiting_writer_is_closed_in_a_coordinated_failover_and_gets_no_readonly() {
    let (group, sentinels) = watched();
    let mut writer = group.0[0].direct_client();
    // The handover lasts until a replica has this write.
    for replica in &group.0[1..] {
        replica.signal("STOP");
    }
    assert_eq!(writer.call(&["INCR", "k"]).as_int(), Some(1));

    assert_eq!(sentinels[0].text(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"]), "OK");
    writer.send(&["INCR", "k"]);
    wait_until(PATIENCE, || {
        group.0[0].text(&["CLIENT", "LIST"]).lines().any(|line| line.contains(" flags=b ") && line.contains("cmd=incr"))
    });
    for replica in &group.0[1..] {
        replica.signal("CONT");
    }

    assert_eq!(writer.try_reply().ok(), None);
    let new = wait_for_switch(&group, &sentinels);
    // The sentinel also closes the clients of the new primary.
    wait_until(PATIENCE, || {
        group.0[new].client().try_call(&["GET", "k"]).is_ok_and(|reply| reply.as_bytes() == Some(b"1"))
    });
}

#[test]
fn sentinels_end_a_forced_handover_to_a_silent_replica() {
    let (group, sentinels) = watched();
    for sentinel in &sentinels {
        assert_eq!(sentinel.text(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "3000"]), "OK");
        assert_eq!(sentinel.text(&["SENTINEL", "SET", NAME, "failover-timeout", "5000"]), "OK");
    }
    group.0[1].signal("STOP");
    group.0[0].ok(&["FAILOVER", "TO", "127.0.0.1", &group.0[1].port.to_string(), "TIMEOUT", "10", "FORCE"]);

    assert_eq!(wait_for_switch(&group, &sentinels), 2);
    wait_until(PATIENCE, || group.0[0].info("master_failover_state") == "no-failover");
    group.0[1].signal("CONT");
    group.wait_for_replicas(2);
}

#[test]
fn sentinels_follow_a_failover_of_the_primary_at_once() {
    let (group, sentinels) = watched();
    group.0[0].ok(&["FAILOVER", "TO", "127.0.0.1", &group.0[2].port.to_string()]);
    assert_eq!(wait_for_switch(&group, &sentinels), 2);
    group.wait_for_replicas(2);
    assert_eq!(group.0[2].info("role"), "master");
}

#[test]
fn a_primary_that_a_client_has_paused_can_be_failed_over() {
    fail_over_a_paused_primary(&["SENTINEL", "FAILOVER", NAME]);
    fail_over_a_paused_primary(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"]);
}

fn fail_over_a_paused_primary(command: &[&str]) {
    let (group, sentinels) = watched();
    group.0[0].ok(&["SET", "k", "1"]);
    group.0[0].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    // A hello is stuck, and other commands behind it.
    wait_until(PATIENCE, || sentinels[0].primary("last-ping-sent").parse::<u64>().unwrap() > 500);
    sentinels[0].ok(command);
    let new = wait_for_switch(&group, &sentinels);
    group.wait_for_replicas(new);
    assert_eq!(group.0[new].int(&["INCR", "k"]), 2);
}

#[test]
fn sentinels_follow_who_has_taken_over_from_a_primary_that_stops() {
    let (mut group, sentinels) = watched();
    group.0[0].ok(&["SET", "k", "1"]);
    group.0[0].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"]);
    group.0[0].signal("TERM");
    assert!(group.0[0].wait_for_end().success());
    let new = wait_for_switch(&group, &sentinels);
    // Each of the two would have its old role again after a crash, if its file still had it.
    for (server, is_replica) in [(0, true), (new, false)] {
        let file = std::fs::read_to_string(group.0[server].folder.file("rekindle.conf")).unwrap();
        assert_eq!(file.lines().any(|line| line.starts_with("replicaof ")), is_replica, "{file}");
    }
    group.0[0].restart();
    group.wait_for_replicas(new);
    for sentinel in &sentinels {
        let switches = sentinel.logged_events().iter().filter(|(name, _)| name == "+switch-master").count();
        assert_eq!(switches, 1, "{}", sentinel.log());
    }
}

#[test]
fn a_primary_that_comes_back_with_an_old_file_is_replaced_by_a_replica_that_has_more() {
    let (mut group, sentinels) = watched();
    group.0[0].ok(&["SET", "saved", "1"]);
    group.0[0].ok(&["SAVE"]);
    group.0[0].ok(&["SET", "acknowledged", "1"]);
    for replica in &group.0[1..] {
        replica.wait_for_offset_of(&group.0[0]);
    }
    group.0[0].kill();
    group.0[0].restart();
    // What it took now would be lost.
    let refused = group.0[0].text(&["SET", "late", "1"]);
    assert!(refused.starts_with("NOREPLICAS") || refused.starts_with("READONLY"), "{refused}");
    let new = wait_for_switch(&group, &sentinels);
    group.wait_for_replicas(new);
    for server in &group.0 {
        wait_until(PATIENCE, || server.call(&["EXISTS", "saved", "acknowledged"]) == resp::Value::Int(2));
    }
}

#[test]
fn a_frozen_primary_acknowledges_queued_writes_only_if_it_was_not_replaced() {
    let (group, sentinels) = watched();
    let mut client = group.0[0].client();
    group.0[0].freeze();
    client.send(&["SET", "k", "kept"]);
    wait_until(PATIENCE, || sentinels[0].primary("last-ping-sent").parse::<u32>().unwrap() > 700);
    group.0[0].thaw();
    assert_eq!(client.reply(), resp::Value::Simple(b"OK".to_vec()));
    wait_until(PATIENCE, || sentinels.iter().all(|sentinel| sentinel.primary("last-ping-sent") == "0"));
    group.0[0].freeze();
    Sentinel::all_use_short_timers(&sentinels);
    client.send(&["SET", "k", "lost"]);
    for sentinel in &sentinels {
        _ = sentinel.wait_for_switch_from(group.0[0].port);
    }
    group.0[0].thaw();
    let reply = client.try_reply();
    assert!(matches!(reply, Err(_) | Ok(resp::Value::Error(_))), "{reply:?}");
}
