//! Which replies wait for a majority, and what becomes of them without one (rules 15 to 17).

use crate::support::client::{bulk, is_closing, text};
use crate::support::groups::voters::{Voters, state};
use crate::support::{Client, PATIENCE, Server};
use resp::Value;
use std::time::Duration;

pub(super) fn is_silent(client: &mut Client) -> bool {
    client.set_limit(Duration::from_millis(20));
    let is_silent = client.try_reply().is_err_and(|error| !is_closing(error.kind()));
    client.set_limit(PATIENCE);
    is_silent
}

fn is_closed_without_reply(client: &mut Client) -> bool {
    client.try_reply().is_err_and(|error| is_closing(error.kind()))
}

/// The last text of a message.
pub(super) fn payload(message: Value) -> String {
    match message {
        Value::Array(mut parts) | Value::Push(mut parts) => payload(parts.pop().unwrap()),
        other => text(&other),
    }
}

/// Sends a command on a new connection, and waits until the server has run it.
pub(super) fn begin(group: &Voters, server: &Server, words: &[&str]) -> Client {
    let mut client = server.client();
    let id = match client.call(&["CLIENT", "ID"]) {
        Value::Int(id) => id.to_string(),
        other => panic!("{other:?}"),
    };
    client.send(words);
    group.wait(|| !server.text(&["CLIENT", "LIST", "ID", &id]).contains("cmd=client|id"));
    client
}

#[test]
fn nothing_that_depends_on_data_leaves_before_a_majority_has_it() {
    let group = Voters::start(&["--notify-keyspace-events", "KA", "--enable-debug-command", "yes"]);
    let primary = &group.0[0];
    primary.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    primary.ok(&["SET", "expired", "v", "PX", "1"]);
    let listen = |words: &[&str]| {
        let mut client = primary.client();
        client.call(words);
        client
    };
    let (mut events, mut hellos) =
        (listen(&["SUBSCRIBE", "__keyspace@0__:k"]), listen(&["SUBSCRIBE", "__sentinel__:hello"]));
    let mut tracker = listen(&["HELLO", "3"]);
    tracker.ok(&["CLIENT", "TRACKING", "ON"]);
    tracker.call(&["GET", "k"]);
    let woken = begin(&group, primary, &["BLPOP", "list", "0"]);
    let mut named = primary.client();
    named.ok(&["CLIENT", "SETNAME", "sentinel-1-cmd"]);
    group.freeze_replicas();

    let commands: [(&[&str], Value); 8] = [
        (&["SET", "k", "v"], Value::Simple(b"OK".into())),
        (&["GET", "k"], bulk("v")),
        (&["SETNX", "k", "other"], Value::Int(0)),
        (&["EXISTS", "expired"], Value::Int(0)),
        (&["RPUSH", "list", "item"], Value::Int(1)),
        (&["DBSIZE"], Value::Int(1)),
        (&["OBJECT", "ENCODING", "k"], bulk("embstr")),
        (&["EVAL", "return redis.call('GET', 'k')", "0"], bulk("v")),
    ];
    let mut held: Vec<_> = commands.iter().map(|(words, _)| begin(&group, primary, words)).collect();
    named.send(&["GET", "k"]);
    held.extend([woken, named]);
    assert!(held.iter_mut().chain([&mut events, &mut tracker]).all(is_silent));
    // What uses no data passes, or neither operators nor sentinels could act.
    for words in [&["PING"][..], &["CONFIG", "GET", "port"], &["ROLE"], &["PUBLISH", "__sentinel__:hello", "hi"]] {
        assert!(!matches!(primary.call(words), Value::Error(_)));
    }
    assert_eq!(payload(hellos.reply()), "hi");
    assert!(primary.number("quorum_held_bytes") > 0);

    group.0[1].thaw();
    for (client, (words, reply)) in held.iter_mut().zip(commands) {
        assert_eq!(client.reply(), reply, "{words:?}");
    }
    assert_eq!(held[8].reply(), Value::Array(vec![bulk("list"), bulk("item")]));
    assert_eq!(held[9].reply(), bulk("v"));
    assert_eq!([payload(events.reply()), payload(tracker.reply())], ["set", "k"]);
}

#[test]
fn a_read_waits_for_the_write_of_a_client_that_became_a_replica_in_the_same_batch() {
    for sync in ["SYNC", "PSYNC ? -1"] {
        let group = Voters::start(&[]);
        group.freeze_replicas();
        let mut writer = group.0[0].client();
        writer.raw(format!("CLIENT REPLY OFF\r\nSET k v\r\n{sync}\r\n").as_bytes()).unwrap();
        group.wait(|| group.0[0].text(&["INFO", "commandstats"]).contains("cmdstat_set"));
        let mut reader = begin(&group, &group.0[0], &["GET", "k"]);
        assert!(is_silent(&mut reader), "{sync}");
        group.0[2].thaw();
        assert_eq!(reader.reply(), bulk("v"));
    }
}

#[test]
fn under_confirm_a_read_of_committed_data_waits_for_a_majority() {
    let group = Voters::start(&["--quorum-reads", "confirm"]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.freeze_replicas();
    let mut reader = begin(&group, &group.0[0], &["GET", "k"]);
    assert!(is_silent(&mut reader));
    group.0[2].thaw();
    assert_eq!(reader.reply(), bulk("v"));
}

#[test]
fn after_the_timeout_waiting_clients_are_closed_and_nothing_runs_until_a_majority_is_back() {
    let group = Voters::start(&[]);
    let primary = &group.0[0];
    primary.ok(&["SET", "kept", "v"]);
    let mut writer = primary.client();
    group.freeze_replicas();
    writer.send(&["SET", "doubtful", "v"]);
    group.wait(|| primary.number("quorum_held_bytes") > 0);
    primary.ok(&["CONFIG", "SET", "quorum-timeout", "100"]);
    assert!(is_closed_without_reply(&mut writer), "an error would say that the write did not run");
    assert_eq!((state(primary).as_str(), primary.number("quorum_timeouts")), ("no-quorum", 1));
    for words in [&["GET", "kept"][..], &["SET", "refused", "v"], &["EVAL", "return 1", "0"]] {
        assert!(primary.text(words).starts_with("MASTERDOWN"), "{words:?}");
    }
    let mut sentinel = primary.client();
    assert_eq!(sentinel.text(&["PING"]), "PONG");
    sentinel.ok(&["CLIENT", "SETNAME", "sentinel-1-cmd"]);
    assert!(sentinel.text(&["PING"]).starts_with("NOQUORUM"));

    primary.ok(&["CONFIG", "SET", "quorum-timeout", "60000"]);
    group.thaw_replicas();
    group.wait_for(0, "leading");
    assert_eq!(primary.int(&["EXISTS", "kept", "doubtful", "refused"]), 2);
    assert_eq!(sentinel.text(&["PING"]), "PONG");
}

#[test]
fn held_replies_stay_within_the_budget_of_clients_and_nobody_gets_an_error() {
    const REPLY_BYTES: usize = 4 << 20;
    let group = Voters::start(&["--quorum-reads", "confirm", "--maxmemory", "1%"]);
    let primary = &group.0[0];
    let budget = primary.number("client_budget_bytes") as usize;
    primary.ok(&["SET", "k", &"v".repeat(4096)]);
    let read = [&["MGET"][..], &["k"; REPLY_BYTES / 4096]].concat();

    group.freeze_replicas();
    let mut readers: Vec<_> = (0..2 * budget / REPLY_BYTES).map(|_| primary.client()).collect();
    for reader in &mut readers {
        reader.send(&read);
    }
    group.wait(|| primary.number("client_waiting_bytes") as usize > budget);
    let mut modest = primary.client();
    modest.send(&["STRLEN", "k"]);
    assert!(is_silent(&mut modest));
    assert!((primary.number("quorum_held_bytes") as usize) < budget + 2 * REPLY_BYTES);

    group.thaw_replicas();
    std::thread::scope(|scope| {
        for reader in &mut readers {
            scope.spawn(move || assert_eq!(reader.reply().elements().len(), REPLY_BYTES / 4096));
        }
    });
    assert_eq!(modest.reply(), Value::Int(4096));
}

#[test]
fn a_primary_that_steps_down_closes_its_clients_and_serves_nothing_until_it_follows() {
    let group = Voters::start(&[]);
    let primary = &group.0[0];
    let mut idle = primary.client();
    group.freeze_replicas();
    let mut writer = begin(&group, primary, &["SET", "doubtful", "v"]);
    // The write before the command is in the same batch, so the gate has not seen its reply when the role changes.
    let mut operator = primary.client();
    operator.raw(format!("SET late v\r\nREPLICAOF 127.0.0.1 {}\r\n", group.0[1].port).as_bytes()).unwrap();
    assert!([&mut operator, &mut writer, &mut idle].into_iter().all(is_closed_without_reply));
    assert!(primary.client().text(&["GET", "doubtful"]).starts_with("MASTERDOWN"));
}

#[test]
fn a_script_that_outlasts_the_step_down_wakes_no_client() {
    let group = Voters::start(&["--busy-reply-threshold", "1"]);
    let primary = &group.0[0];
    let (name, candidate) = (primary.info("quorum_group"), group.0[1].info("quorum_id"));
    let mut blocked = begin(&group, primary, &["BLPOP", "list", "0"]);
    let (mut writer, mut peer) = (primary.client(), primary.client());
    group.freeze_replicas();
    writer.ok(&["SCRIPT", "DEBUG", "SYNC"]);
    writer.call(&["EVAL", "return redis.call('RPUSH', 'list', 'uncommitted')", "0"]);
    // The script goes on when its client is closed.
    assert!(peer.text(&["QUORUM", "ELECT", &name, "2", &candidate]).starts_with("REFUSED"));
    assert!(is_closed_without_reply(&mut blocked));
    group.wait(|| state(primary) == "no-quorum" && primary.info("role") == "slave");
}

#[test]
fn a_read_waits_for_the_writes_of_a_script_whose_client_is_gone() {
    let group = Voters::start(&[]);
    let primary = &group.0[0];
    let mut writer = primary.client();
    writer.ok(&["SCRIPT", "DEBUG", "SYNC"]);
    writer.call(&["EVAL", "return redis.call('SET', 'k', 'v')", "0"]);
    group.freeze_replicas();
    drop(writer);
    group.wait(|| primary.text(&["INFO", "keyspace"]).contains("db0:keys=1"));
    let mut reader = begin(&group, primary, &["GET", "k"]);
    assert!(is_silent(&mut reader));
    group.thaw_replicas();
    assert_eq!(reader.reply(), bulk("v"));
}

#[test]
fn a_client_that_has_closed_its_side_still_gets_its_held_reply() {
    let group = Voters::start(&[]);
    group.freeze_replicas();
    let mut writer = begin(&group, &group.0[0], &["INCR", "n"]);
    writer.writer().shutdown(std::net::Shutdown::Write).unwrap();
    assert!(is_silent(&mut writer));
    group.thaw_replicas();
    assert_eq!(writer.reply(), Value::Int(1));
}
