//! A blocked `XREAD` skips no entry in a failover, and keeps its timeout.

use super::failovers::voters_with;
use super::messages::{crash_behind, session_after, start};
use super::proxy::Proxy;
use super::receipts::RECEIPTS;
use super::{assert_cut, group};
use crate::support::client::{text, words};
use crate::support::groups::voters::Voters;
use crate::support::{Client, PATIENCE, Server, signals, wait_until};
use resp::Value;

/// Sends a request that blocks, and waits until it does.
pub(super) fn block(mut session: Client, primary: &Server, line: &str) -> Client {
    let blocked = primary.number("blocked_clients");
    session.send(&words(line));
    wait_until(PATIENCE, || primary.number("blocked_clients") > blocked);
    session
}

/// Waits until a relay has all frames that its primary has sent. They share a trunk, and this one needs no commit.
pub(super) fn await_frames(mut session: Client) {
    for _ in 0..2 {
        assert_eq!(session.text(&["PING"]), "PONG");
    }
}

/// The IDs in the reply to an `XREAD` of one stream.
pub(super) fn ids(reply: &Value) -> Vec<String> {
    reply.elements()[0].elements()[1].elements().iter().map(|entry| text(&entry.elements()[0])).collect()
}

pub(super) fn add(server: &Server, key: &str, ids: &[&str]) {
    for id in ids {
        assert_eq!(server.text(&["XADD", key, id, "field", "value"]), *id);
    }
}

#[test]
fn a_reader_of_the_proxy_gets_the_entries_that_the_next_primary_has_added_before_its_arrival() {
    let (mut group, proxy) = start(&[]);
    add(&group.0[0], "old", &["1-1", "2-1"]);
    add(&group.0[0], "$", &["2-1"]);

    let mut readers = [
        "XREAD BLOCK 0 STREAMS old $",
        "XREAD COUNT 9 BLOCK 900000 STREAMS new $",
        "XREAD BLOCK 0 STREAMS new +",
        "XREAD BLOCK 0 STREAMS quiet $ 7-0 $",
        "XREAD BLOCK 0 STREAMS quiet old $ 2-1",
    ]
    .map(|line| block(session_after(&proxy, "PING"), &group.0[0], line));
    let mut pipelined = block(session_after(&proxy, "PING"), &group.0[0], "XREAD BLOCK 0 STREAMS old $");
    pipelined.send(&["PING"]);

    // The commit of this write shows that the successor has all that the readers wait behind.
    proxy.session().ok(&["SET", "k", "v"]);
    await_frames(proxy.session());

    crash_behind(&proxy, &mut group, |primary| {
        for key in ["old", "new", "$"] {
            add(primary, key, &["3-1", "4-1"]);
        }
    });
    for (number, reader) in readers.iter_mut().enumerate() {
        assert_eq!(ids(&reader.reply()), ["3-1", "4-1"], "reader {number}");
    }
    assert_cut(&mut pipelined);
}

#[test]
fn a_reader_of_a_replica_continues_on_the_winner_and_through_another_relay() {
    let (mut group, ports) = voters_with("lease", &RECEIPTS);
    add(&group.0[0], "log", &["1-1"]);
    let connect = |port| Client::tcp(port).unwrap();
    let mut readers = [ports[1], ports[2]].map(|port| block(connect(port), &group.0[0], "XREAD BLOCK 0 STREAMS log $"));
    for port in &ports[1..] {
        connect(*port).ok(&["SET", "k", "v"]);
        await_frames(connect(*port));
    }

    group.0[0].kill();
    elect(&group, 1);
    add(&group.0[1], "log", &["2-1"]);
    for reader in &mut readers {
        assert_eq!(ids(&reader.reply()), ["2-1"]);
    }
}

fn elect(group: &Voters, winner: usize) {
    wait_until(PATIENCE, || group.0[winner].text(&["REPLICAOF", "NO", "ONE"]) == "OK");
    group.wait_for(winner, "leading");
    wait_until(PATIENCE, || group.0[winner].text(&["SET", "serves", "yes"]) == "OK");
}

/// The timeout with which the proxy's reader arrives at the winner of a crash.
fn timeout_after_crash(group: &mut Voters, proxy: &Proxy, lost: usize, winner: usize) -> u64 {
    signals::freeze(proxy.pid());
    group.0[lost].kill();
    elect(group, winner);

    let mut monitor = group.0[winner].client();
    monitor.ok(&["MONITOR"]);
    signals::thaw(proxy.pid());
    let line = std::iter::repeat_with(|| text(&monitor.reply())).find(|line| line.contains("XREAD")).unwrap();

    group.0[lost].restart();
    group.settle(3);
    line.split('"').nth(5).unwrap().parse().unwrap()
}

#[test]
fn a_reader_outlasts_two_crashes_and_its_timeout_keeps_running() {
    let (mut group, proxy) = start(&[]);
    let mut reader = block(session_after(&proxy, "PING"), &group.0[0], "XREAD BLOCK 900000 STREAMS log 0-0");
    std::thread::sleep(std::time::Duration::from_millis(1500));

    let first_ms = timeout_after_crash(&mut group, &proxy, 0, 1);
    assert!(first_ms <= 898_500, "{first_ms}");
    std::thread::sleep(std::time::Duration::from_millis(1500));

    let second_ms = timeout_after_crash(&mut group, &proxy, 1, 2);
    assert!((600_000..=first_ms - 1500).contains(&second_ms), "{first_ms}, then {second_ms}");
    add(&group.0[2], "log", &["1-1"]);
    assert_eq!(ids(&reader.reply()), ["1-1"]);
}

#[test]
fn a_planned_failover_gives_a_wait_for_the_last_entry_its_id() {
    let nodes = group(1, &[]);
    nodes[0].ok(&words("XGROUP CREATE log workers $ MKSTREAM"));
    nodes[0].ok(&words("XSETID log 5-0"));
    let mut readers = [0, 1].map(|at| block(nodes[at].session(), &nodes[0], "XREAD BLOCK 0 STREAMS log +"));

    nodes[0].hand_over(&nodes[1]);
    let script = "redis.call('XADD', 'log', '6-1', 'a', 1) redis.call('XADD', 'log', '7-1', 'a', 1)";
    nodes[1].call(&["EVAL", script, "0"]);
    for reader in &mut readers {
        assert_eq!(ids(&reader.reply()), ["6-1", "7-1"]);
    }
}
