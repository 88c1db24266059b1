//! `quorum-commit-messages`: a proxy's subscribers and publishers continue through a crash.

use super::assert_cut;
use super::failovers::hand_over;
use super::proxy::{Proxy, group};
use crate::support::client::{text, texts};
use crate::support::groups::voters::{Voters, state};
use crate::support::{Client, PATIENCE, Server, signals, wait_until};
use resp::Value;
use std::ops::Range;

pub(super) const COMMITS: [&str; 2] = ["--quorum-commit-messages", "yes"];
pub(super) const DEBUGS: [&str; 2] = ["--enable-debug-command", "yes"];
/// The proxy is frozen during some failovers, and a busy machine takes long for them.
const PATIENT: [&str; 2] = ["--primary-port-timeout", "120000"];

pub(super) fn start(more: &[&str]) -> (Voters, Proxy) {
    let group = group(&[&PATIENT[..], &["--appendonly", "yes"], more].concat());
    let proxy = Proxy::before(&group, &PATIENT);
    (group, proxy)
}

/// A session whose requests have been answered.
pub(super) fn session_after(proxy: &Proxy, lines: &str) -> Client {
    let mut session = proxy.session();
    for line in lines.split(';') {
        let reply = session.call(&line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
    session
}

pub(super) fn publish(client: &mut Client, numbers: Range<u32>) {
    for number in numbers {
        for command in ["PUBLISH", "SPUBLISH"] {
            let reply = client.call(&[command, "news", &number.to_string()]);
            assert!(matches!(reply, Value::Int(_)), "{reply:?}");
        }
    }
}

/// Asserts that these messages come next, and that no further one waits.
#[track_caller]
pub(super) fn assert_hears(subscriber: &mut Client, numbers: Range<u32>) {
    for number in numbers {
        assert_eq!(texts(&subscriber.reply()).pop(), Some(number.to_string()));
    }

    let pong = subscriber.call(&["PING"]);
    assert!(text(pong.elements().first().unwrap_or(&pong)).eq_ignore_ascii_case("pong"), "{pong:?}");
}

/// Kills the first server while the proxy notices nothing, and elects the second. `meanwhile` gets that one.
pub(super) fn crash_behind(proxy: &Proxy, group: &mut Voters, meanwhile: impl FnOnce(&Server)) {
    signals::freeze(proxy.pid());
    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(1, "leading");
    wait_until(PATIENCE, || group.0[1].text(&["SET", "serves", "yes"]) == "OK");

    meanwhile(&group.0[1]);
    signals::thaw(proxy.pid());
}

#[test]
fn each_kind_of_subscriber_gets_what_the_next_primary_has_published_before_its_arrival() {
    let (mut group, proxy) = start(&COMMITS);
    let mut subscribers = [
        "SUBSCRIBE news",
        "HELLO 3;PSUBSCRIBE n*",
        "SUBSCRIBE news;SUBSCRIBE __keyevent@0__:set",
        "PSUBSCRIBE *s",
        "SSUBSCRIBE news",
        "SUBSCRIBE news;SUBSCRIBE other;UNSUBSCRIBE other",
    ]
    .map(|lines| session_after(&proxy, lines));
    let mut publisher = proxy.session();
    publish(&mut publisher, 0..3);

    crash_behind(&proxy, &mut group, |primary| {
        primary.call(&["PUBLISH", "other", "unwanted"]);
        publish(&mut primary.client(), 3..6);
    });
    publish(&mut publisher, 6..9);

    for subscriber in &mut subscribers {
        assert_hears(subscriber, 0..9);
    }
}

#[test]
fn a_subscriber_resumes_on_a_primary_that_restarts_and_wins_again() {
    let (mut group, proxy) = start(&COMMITS);
    let mut subscriber = session_after(&proxy, "SUBSCRIBE news");
    publish(&mut proxy.session(), 0..2);
    assert_hears(&mut subscriber, 0..2);

    signals::freeze(proxy.pid());
    group.0[0].kill();
    group.0[0].restart();
    wait_until(PATIENCE, || {
        _ = group.0[0].client().try_call(&["REPLICAOF", "NO", "ONE"]);
        state(&group.0[0]) == "leading" && group.0[0].text(&["SET", "serves", "yes"]) == "OK"
    });
    publish(&mut group.0[0].client(), 2..4);
    signals::thaw(proxy.pid());

    assert_hears(&mut subscriber, 2..4);
}

#[test]
fn a_crash_closes_the_subscribers_whose_messages_no_replay_would_have() {
    let (mut group, proxy) = start(&COMMITS);
    let mut closed = [
        "SUBSCRIBE __sentinel__:hello",
        "HELLO 3;SUBSCRIBE __redis__:invalidate",
        "AUTH app app-secret;SUBSCRIBE secrets",
        "SUBSCRIBE floods",
    ]
    .map(|lines| session_after(&proxy, lines));
    let mut bystander = session_after(&proxy, "AUTH app app-secret;SUBSCRIBE news");

    crash_behind(&proxy, &mut group, |primary| {
        primary.ok(&["CONFIG", "SET", "repl-backlog-size", "64mb"]);
        primary.ok(&["ACL", "SETUSER", "app", "resetchannels", "&news"]);
        primary.call(&["PUBLISH", "secrets", "hidden"]);
        primary.call(&["EVAL", "for i = 1, 17 do redis.call('PUBLISH', 'floods', string.rep('x', 2^20)) end", "0"]);
        publish(&mut primary.client(), 0..1);
    });

    for subscriber in &mut closed {
        assert_cut(subscriber);
    }
    assert_hears(&mut bystander, 0..1);
}

#[test]
fn a_crash_closes_a_subscriber_of_keyspace_events_unless_both_primaries_have_them_off() {
    // Each step sets the option on the first primary or on its successor.
    for steps in [&[(0, "Kx")][..], &[(1, "Ex")], &[(1, "Kx"), (1, "")]] {
        let (mut group, proxy) = start(&COMMITS);
        let mut closed = ["SUBSCRIBE __keyevent@0__:set", "PSUBSCRIBE *"].map(|lines| session_after(&proxy, lines));
        let mut bystander = session_after(&proxy, "SUBSCRIBE news");
        for (server, classes) in steps {
            group.0[*server].ok(&["CONFIG", "SET", "notify-keyspace-events", classes]);
        }
        proxy.session().ok(&["SET", "k", "v"]);

        crash_behind(&proxy, &mut group, |primary| publish(&mut primary.client(), 0..1));
        for subscriber in &mut closed {
            assert_cut(subscriber);
        }
        assert_hears(&mut bystander, 0..1);
    }
}

#[test]
fn a_subscriber_of_keyspace_events_is_closed_if_a_restart_has_lost_an_event() {
    let (mut group, proxy) = start(&COMMITS);
    let mut closed = session_after(&proxy, "PSUBSCRIBE *");
    let mut bystander = session_after(&proxy, "SUBSCRIBE news");

    // After a restart, only a heartbeat in the stream shows that a later message is recent.
    group.0[0].ok(&["CONFIG", "SET", "repl-ping-replica-period", "1"]);
    let offset = group.0[0].number("master_repl_offset");
    wait_until(PATIENCE, || group.0[0].number("master_repl_offset") > offset);

    // The long message uses up the links' credit, so nothing that follows it reaches the frozen proxy.
    signals::freeze(proxy.pid());
    let long = "m".repeat(300_000);
    let mut writer = group.0[0].client();
    writer.call(&["PUBLISH", "news", &long]);
    writer.ok(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]);
    writer.ok(&["SET", "k", "v"]);

    for server in &mut group.0 {
        server.kill();
    }
    for server in &mut group.0 {
        server.restart();
    }
    wait_until(PATIENCE, || {
        _ = group.0[0].client().try_call(&["REPLICAOF", "NO", "ONE"]);
        state(&group.0[0]) == "leading" && group.0[0].text(&["SET", "serves", "yes"]) == "OK"
    });
    signals::thaw(proxy.pid());

    assert!(texts(&bystander.reply())[2] == long);
    assert_cut(&mut closed);
}

#[test]
fn a_crash_closes_a_subscriber_unless_both_primaries_commit_all_messages() {
    // The successor gets each of the values in turn, and a message after each.
    for (options, values) in [(&[][..], &["yes"][..]), (&COMMITS, &["no"]), (&COMMITS, &["no", "yes"])] {
        let (mut group, proxy) = start(options);
        let mut subscriber = session_after(&proxy, "SUBSCRIBE news");

        crash_behind(&proxy, &mut group, |primary| {
            for value in values {
                primary.ok(&["CONFIG", "SET", "quorum-commit-messages", value]);
                publish(&mut primary.client(), 0..1);
            }
        });
        assert_cut(&mut subscriber);
    }
}

#[test]
fn a_committed_message_is_published_at_maxmemory() {
    let (group, proxy) = start(&COMMITS);
    let mut publisher = session_after(&proxy, "SET k v");
    group.0[0].ok(&["CONFIG", "SET", "maxmemory", "1"]);

    assert!(publisher.text(&["SET", "k", "w"]).starts_with("OOM"));
    assert_eq!(publisher.call(&["PUBLISH", "news", "1"]), Value::Int(0));
}

#[test]
fn a_subscriber_that_the_primary_closes_on_purpose_stays_closed() {
    let (mut group, proxy) = start(&COMMITS);
    let mut subscriber = session_after(&proxy, "SUBSCRIBE news");
    crash_behind(&proxy, &mut group, |primary| publish(&mut primary.client(), 0..1));
    assert_hears(&mut subscriber, 0..1);

    assert_eq!(group.0[1].call(&["CLIENT", "KILL", "TYPE", "pubsub"]), Value::Int(1));
    assert_cut(&mut subscriber);
}

#[test]
fn a_planned_failover_keeps_a_subscriber_whether_the_successor_has_the_option_or_not() {
    let (group, proxy) = start(&COMMITS);
    let mut subscribers = ["SUBSCRIBE news", "PSUBSCRIBE *"].map(|lines| session_after(&proxy, lines));
    let mut publisher = proxy.session();

    for (number, successor, value) in [(0, 1, "yes"), (1, 2, "no"), (2, 0, "yes")] {
        group.0[successor].ok(&["CONFIG", "SET", "quorum-commit-messages", value]);
        group.0[successor].ok(&["CONFIG", "SET", "notify-keyspace-events", "Kx"]);
        hand_over(&group, &group.0[successor]);

        publish(&mut publisher, number..number + 1);
        for subscriber in &mut subscribers {
            assert_hears(subscriber, number..number + 1);
        }
    }
}

#[test]
fn a_publisher_and_its_subscribers_wait_for_the_commit_and_no_reader_does() {
    let (group, proxy) = start(&COMMITS);
    let primary = &group.0[0];
    let mut subscriber = session_after(&proxy, "SUBSCRIBE news");
    primary.ok(&["SET", "k", "v"]);

    // The promise to that subscriber outlasts the option.
    primary.ok(&["CONFIG", "SET", "quorum-commit-messages", "no"]);

    // Paused replicas take nothing of the stream, and still answer the probes that reads need.
    for replica in &group.0[1..] {
        replica.ok(&["CLIENT", "PAUSE", "120000", "WRITE"]);
    }
    let mut publisher = primary.client();
    publisher.send(&["PUBLISH", "news", "0"]);
    wait_until(PATIENCE, || primary.number("quorum_held_bytes") > 0);

    assert_eq!(proxy.session().text(&["GET", "k"]), "v");
    assert!(primary.number("quorum_commit_offset") < primary.number("master_repl_offset"));
    assert!(primary.number("quorum_held_bytes") as usize > ":1\r\n".len());

    for replica in &group.0[1..] {
        replica.ok(&["CLIENT", "UNPAUSE"]);
    }
    assert_eq!(publisher.reply(), Value::Int(1));
    assert_hears(&mut subscriber, 0..1);
}

#[test]
fn a_crash_soon_after_a_planned_failover_makes_nobody_wait_for_subscribers() {
    let (mut group, proxy) = start(&[COMMITS, DEBUGS].concat());
    let mut subscriber = session_after(&proxy, "SUBSCRIBE news");
    hand_over(&group, &group.0[1]);
    publish(&mut proxy.session(), 0..1);
    assert_hears(&mut subscriber, 0..1);

    // A new primary that waited for the frozen proxy's subscriber would now do so for ten minutes.
    group.0[2].ok(&["DEBUG", "SESSION-GRACE", "600000"]);
    let file_has = |text: &str| {
        let files = std::fs::read_dir(group.0[2].folder.path().join("appendonlydir")).unwrap();
        files
            .flatten()
            .any(|file| String::from_utf8_lossy(&std::fs::read(file.path()).unwrap_or_default()).contains(text))
    };
    wait_until(PATIENCE, || file_has("rekindle-subscribers 0"));
    signals::freeze(proxy.pid());
    group.0[1].kill();
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(2, "leading");
    wait_until(PATIENCE, || group.0[2].text(&["SET", "serves", "yes"]) == "OK");

    publish(&mut group.0[2].client(), 1..2);
    signals::thaw(proxy.pid());
    assert_hears(&mut subscriber, 1..2);
}

#[test]
fn a_primary_that_may_be_replaced_confirms_no_change_of_a_proxys_subscriptions() {
    let (group, proxy) = start(&[&COMMITS[..], &["--quorum-reads", "confirm"]].concat());
    let primary = &group.0[0];
    let changes = ["UNSUBSCRIBE news", "SUBSCRIBE other", "PSUBSCRIBE o*", "RESET"];
    let mut subscribers = changes.map(|_| session_after(&proxy, "SUBSCRIBE news"));

    for replica in &group.0[1..] {
        signals::freeze(replica.pid());
    }
    for (subscriber, change) in subscribers.iter_mut().zip(changes) {
        let held_bytes = primary.number("quorum_held_bytes");
        subscriber.send(&change.split(' ').collect::<Vec<_>>());
        wait_until(PATIENCE, || primary.number("quorum_held_bytes") > held_bytes);
    }

    for replica in &group.0[1..] {
        signals::thaw(replica.pid());
    }
    for (subscriber, change) in subscribers.iter_mut().zip(changes) {
        let reply = subscriber.reply();
        assert!(change.starts_with(&text(reply.elements().first().unwrap_or(&reply)).to_uppercase()), "{reply:?}");
    }
}
