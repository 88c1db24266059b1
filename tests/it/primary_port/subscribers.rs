//! In a planned failover a subscriber gets every message once, or it is closed.

use super::failovers::voters;
use super::{assert_cut, group};
use crate::support::client::{text, texts};
use crate::support::groups::voters::state;
use crate::support::load::{Load, Pace};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{Client, PATIENCE, Product, holds_within, wait_until};
use resp::Value;
use std::time::Duration;

/// A subscription, and the request that sends it the number `N`. Keyspace events need `notify-keyspace-events`.
type Feed = ([&'static str; 2], &'static [&'static str]);

const MESSAGES: [Feed; 4] = [
    (["SUBSCRIBE", "plain"], &["PUBLISH", "plain", "N"]),
    (["PSUBSCRIBE", "room:*"], &["PUBLISH", "room:1", "N"]),
    (["SSUBSCRIBE", "shard"], &["SPUBLISH", "shard", "N"]),
    (["SUBSCRIBE", "scripted"], &["EVAL", "#!lua\nreturn redis.call('PUBLISH', 'scripted', ARGV[1])", "0", "N"]),
];
const EVENTS: [Feed; 1] = [(["SUBSCRIBE", "__keyevent@0__:set"], &["SET", "N", "v"])];
const MISSES: [Feed; 1] = [(["SUBSCRIBE", "__keyevent@0__:keymiss"], &["GET", "N"])];

fn subscriber(port: u16, protocol: &str, words: &[&str]) -> Client {
    let mut session = Client::tcp(port).unwrap();
    session.call(&["HELLO", protocol]);
    session.send(words);
    for _ in 1..words.len() {
        assert_eq!(text(&session.reply().elements()[0]), words[0].to_lowercase());
    }
    session
}

fn payload(session: &mut Client) -> String {
    texts(&session.reply()).pop().unwrap()
}

/// Publishes rising numbers through the last port while `change` is called `rounds` times. Each port has subscribers of each feed, which
/// must get each number once.
fn publish_through(ports: &[u16], feeds: &[Feed], rounds: usize, mut change: impl FnMut(usize)) {
    let mut subscribers = Vec::new();
    for (port, (words, _)) in ports.iter().flat_map(|port| feeds.iter().map(move |feed| (*port, feed))) {
        subscribers.extend(["2", "3"].map(|protocol| subscriber(port, protocol, words)));
    }

    let mut session = Client::tcp(*ports.last().unwrap()).unwrap();
    let feeds = feeds.to_vec();
    let expected = [Value::Int(2 * ports.len() as i64), Value::Simple("OK".into()), Value::Null];
    let publisher = Load::start(Pace::PauseMs(2), move |number| {
        let number = number.to_string();
        for (_, words) in &feeds {
            let words: Vec<&str> = words.iter().map(|word| if *word == "N" { &number } else { *word }).collect();
            let reply = session.call(&words);
            assert!(expected.contains(&reply), "{reply:?}");
        }
        Ok(1)
    });
    for round in 0..=rounds {
        publisher.wait_for_more(6);
        if round < rounds {
            change(round);
        }
    }

    let published = publisher.stop().writes;
    for session in &mut subscribers {
        for number in 0..published {
            assert_eq!(payload(session), number.to_string());
        }
        assert!(format!("{:?}", session.call(&["PING", "end"])).contains(&format!("{:?}", Value::Bulk("end".into()))));
    }
}

#[test]
fn subscribers_get_each_message_once_through_failover_commands() {
    for (feeds, events) in [(&MESSAGES[..], ""), (&EVENTS[..], "E$"), (&MISSES[..], "Em")] {
        let nodes = group(2, &["--notify-keyspace-events", events]);
        let ports: Vec<u16> = nodes.iter().map(|node| node.one).collect();
        publish_through(&ports, feeds, 3, |round| nodes[round % 2].hand_over(&nodes[1 - round % 2]));
    }
}

#[test]
fn subscribers_get_each_message_once_through_the_handovers_of_a_commit_quorum() {
    let (voters, ports) = voters("lease");
    let leads = |number: &usize| state(&voters.0[*number]) == "leading";
    publish_through(&ports, &MESSAGES, 3, |_| {
        let old = (0..3).find(leads).unwrap();
        voters.wait(|| voters.0[old].number("quorum_voters_up") == 3);
        // The old primary closes this client.
        _ = voters.0[old].client().try_call(&["FAILOVER"]);
        voters.wait(|| (0..3).any(|number| number != old && leads(&number)));
    });
}

#[test]
fn subscribers_get_each_message_once_through_the_failovers_of_sentinels_and_a_stop() {
    let nodes = group(2, &["--shutdown-on-sigterm", "failover"]);
    let sentinel = Sentinel::group(&[Product::Ours], &nodes[0], 2).remove(0);
    sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "10000", "failover-timeout", "60000"]);
    let ports: Vec<u16> = nodes.iter().map(|node| node.one).collect();
    publish_through(&ports, &MESSAGES[..1], 2, |round| {
        let (old, words) = (sentinel.primary_port(), ["SENTINEL", "FAILOVER", NAME, "COORDINATED"]);
        wait_until(PATIENCE, || sentinel.text(&words[..3 + round]) == "OK");
        let new = sentinel.wait_for_switch_from(old).to_string();
        // A sentinel names the new primary while it still redirects the replicas, and until then starts no other failover.
        wait_until(PATIENCE, || sentinel.primary("port") == new && sentinel.primary("flags") == "master");
    });
    sentinel.wait_to_know(2, 0);
    let (primary, replicas): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.port == sentinel.primary_port());
    wait_until(PATIENCE, || replicas.iter().all(|node| node.info("master_port") == primary[0].port.to_string()));
    for replica in &replicas {
        replica.wait_for_link();
    }
    let mut local = subscriber(primary[0].one, "2", &["SUBSCRIBE", "elsewhere"]);
    publish_through(&[replicas[0].one, replicas[1].one], &MESSAGES[..1], 1, |_| {
        primary[0].signal("TERM");
        sentinel.wait_for_switch_from(primary[0].port);
    });
    assert_cut(&mut local);
}

#[test]
fn publishing_waits_briefly_and_a_subscriber_that_has_missed_a_message_is_closed() {
    let nodes = group(2, &[]);
    let late = |words: &[&str]| subscriber(nodes[2].one, "2", words);
    let mut missing = [late(&["SUBSCRIBE", "quiet", "news"]), late(&["PSUBSCRIBE", "n*"])];
    let mut whole = [late(&["SUBSCRIBE", "quiet"]), late(&["PSUBSCRIBE", "q*"])];
    nodes[2].freeze();
    nodes[0].hand_over(&nodes[1]);
    let mut publisher = nodes[1].client();
    assert_eq!(publisher.call(&["PUBLISH", "news", "missed"]), Value::Int(0));
    nodes[2].thaw();
    for session in &mut missing {
        assert_cut(session);
    }
    wait_until(PATIENCE, || nodes[1].number("pubsub_clients") == 2);
    assert_eq!(publisher.call(&["PUBLISH", "quiet", "next"]), Value::Int(2));
    assert!(whole.iter_mut().all(|session| payload(session) == "next"));
}

/// The third server still follows the first, and its snapshot has the replication ID from before the handover.
#[test]
fn sessions_outlast_a_handover_while_their_server_loads_a_full_sync() {
    let nodes = group(2, &["--enable-debug-command", "yes"]);
    let mut listener = subscriber(nodes[2].one, "2", &["SUBSCRIBE", "news"]);
    let mut transaction = nodes[2].session();
    transaction.ok(&["MULTI"]);
    transaction.call(&["INCR", "count"]);
    let mut worker = nodes[2].session();
    worker.send(&["BLPOP", "jobs", "0"]);
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 1);

    // The load takes three seconds.
    nodes[0].ok(&["DEBUG", "POPULATE", "100"]);
    nodes[2].ok(&["CONFIG", "SET", "key-load-delay", "30000"]);
    nodes[0].ok(&["DEBUG", "CHANGE-REPL-ID"]);
    nodes[0].call(&["CLIENT", "KILL", "TYPE", "replica"]);
    wait_until(PATIENCE, || nodes[0].log().matches("Synchronization with replica").count() == 4);
    nodes[0].hand_over(&nodes[1]);
    wait_until(PATIENCE, || nodes[2].info("master_replid") == nodes[1].info("master_replid"));

    assert_eq!(transaction.call(&["EXEC"]).elements(), [Value::Int(1)]);
    nodes[1].call(&["RPUSH", "jobs", "first"]);
    assert_eq!(texts(&worker.reply()), ["jobs", "first"]);
    nodes[1].call(&["PUBLISH", "news", "next"]);
    assert_eq!(payload(&mut listener), "next");
}

#[test]
fn a_subscriber_is_closed_after_a_crash_also_if_it_has_moved_before() {
    let mut nodes = group(2, &[]);
    let mut moved = subscriber(nodes[2].one, "2", &["SUBSCRIBE", "news"]);
    nodes[0].hand_over(&nodes[1]);
    wait_until(PATIENCE, || nodes[1].number("pubsub_clients") == 1);
    nodes[1].server.kill();
    nodes[0].ok(&["REPLICAOF", "NO", "ONE"]);
    assert_cut(&mut moved);
}

#[test]
fn a_subscriber_moves_with_thousands_of_channels_but_gains_no_right() {
    let nodes = group(2, &["--user", "app", "on", ">secret", "&*", "+@all"]);
    let channels: Vec<String> = (0..5000).map(|number| format!("notifications:of:user:{number}")).collect();
    let words: Vec<&str> = ["SUBSCRIBE"].into_iter().chain(channels.iter().map(String::as_str)).collect();
    let mut many = subscriber(nodes[2].one, "2", &words);
    let mut limited = nodes[2].session();
    limited.ok(&["AUTH", "app", "secret"]);
    limited.call(&["SUBSCRIBE", "payroll"]);
    nodes[1].ok(&["ACL", "SETUSER", "app", "resetchannels"]);
    nodes[0].hand_over(&nodes[1]);
    assert_cut(&mut limited);
    wait_until(PATIENCE, || nodes[1].number("pubsub_channels") == 5000);
    nodes[1].call(&["PUBLISH", &channels[4999], "last"]);
    assert_eq!(payload(&mut many), "last");
    assert_eq!(many.call(&["UNSUBSCRIBE", &channels[0]]).elements()[2], Value::Int(4999));
}

#[test]
fn no_key_expires_on_the_new_primary_before_the_subscribers_of_its_event_are_there() {
    let nodes = group(2, &["--notify-keyspace-events", "Ex", "--enable-debug-command", "yes"]);
    let mut late = subscriber(nodes[2].one, "2", &["SUBSCRIBE", "__keyevent@0__:expired"]);
    nodes[0].ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    nodes[0].ok(&["SET", "due", "v", "PX", "1"]);
    // The new primary would wait only two seconds for the subscriber.
    nodes[1].ok(&["DEBUG", "SESSION-GRACE", "60000"]);

    nodes[2].freeze();
    nodes[0].hand_over(&nodes[1]);
    assert!(!holds_within(Duration::from_millis(400), || nodes[1].number("expired_keys") > 0));
    nodes[2].thaw();

    assert_eq!(texts(&late.reply())[2], "due");
}
