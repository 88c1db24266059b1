//! What becomes of sessions when the primary hands over, crashes or hangs.

use super::{Node, assert_cut, group, runs_on};
use crate::support::client::{bulk, encoded, text, texts};
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::{Voters, state};
use crate::support::load::{Load, Pace};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{Client, PATIENCE, Product, Server, free_port, have, ours, wait_until};
use resp::Value;
use std::collections::BTreeSet;

/// Runs two writers through each port while `change` is called `rounds` times. Each increments a counter, one of them in pipelines, and
/// each reply must be the next number.
pub(super) fn count_through(ports: &[u16], rounds: usize, mut change: impl FnMut(usize)) {
    let start = |port: u16, depth: usize| {
        let key = format!("{port}:{depth}");
        let mut session = Client::tcp(port).unwrap();
        session.ok(&["SELECT", "3"]);

        let mut count = 0;
        Load::start(Pace::PauseMs(1), move |_| {
            session.raw(&encoded(&[b"INCR", key.as_bytes()]).repeat(depth)).unwrap();
            for _ in 0..depth {
                count += 1;
                assert_eq!(session.reply(), Value::Int(count), "{key}");
            }
            assert_eq!(session.text(&["GET", &key]), count.to_string());
            Ok(depth as u64)
        })
    };

    let writers: Vec<Load> = ports.iter().flat_map(|port| [start(*port, 1), start(*port, 20)]).collect();
    for round in 0..=rounds {
        for writer in &writers {
            writer.wait_for_more(21);
        }
        if round < rounds {
            change(round);
        }
    }
}

fn ports(nodes: &[Node]) -> Vec<u16> {
    nodes.iter().map(|node| node.one).collect()
}

#[test]
fn writers_ride_through_failover_commands() {
    let nodes = group(2, &["--close-clients-on-demotion", "yes"]);
    // The third server stays a replica of the first, whichever is the primary.
    count_through(&ports(&nodes), 4, |round| nodes[round % 2].hand_over(&nodes[1 - round % 2]));
    assert!(nodes[2].number("relay_moved_clients") >= 2 * 4);
}

#[test]
fn writers_ride_through_the_failovers_of_sentinels() {
    let nodes = group(2, &[]);
    let sentinel = Sentinel::group(&[Product::Ours], &nodes[0], 2).remove(0);
    count_through(&ports(&nodes), 2, |round| {
        let (old, words) = (sentinel.primary_port(), ["SENTINEL", "FAILOVER", NAME, "COORDINATED"]);
        wait_until(PATIENCE, || sentinel.text(&words[..3 + round]) == "OK");
        sentinel.wait_for_switch_from(old);
    });
}

/// Three voters, and the `primary-port` of each.
pub(super) fn voters(reads: &str) -> (Voters, [u16; 3]) {
    voters_with(reads, &[])
}

pub(super) fn voters_with(reads: &str, more: &[&str]) -> (Voters, [u16; 3]) {
    let ones = [(); 3].map(|()| free_port());
    let voters = Voters(start_following(3, |number, role| {
        let own = ["--primary-port", &ones[number].to_string(), "--quorum-reads", reads];
        ours(&Voters::options(&[&own, more, role].concat()))
    }));
    voters.found();
    (voters, ones)
}

/// Makes this one of three voters the primary, by `FAILOVER`.
pub(super) fn hand_over(group: &Voters, successor: &Server) {
    let primary = &group.0[group.settle(3)];
    group.wait(|| primary.number("quorum_voters_up") == 3);
    _ = primary.client().try_call(&["FAILOVER", "TO", "127.0.0.1", &successor.port.to_string()]);
    group.wait(|| state(successor) == "leading");
}

#[test]
fn a_write_that_a_deposed_primary_could_not_commit_is_neither_answered_nor_replayed() {
    let (voters, ones) = voters("lease");
    let (primary, successor) = (&voters.0[0], &voters.0[1]);
    let [mut idle, mut writer, mut operator] = [(); 3].map(|()| Client::tcp(ones[0]).unwrap());
    let mut relayed = Client::tcp(ones[1]).unwrap();
    relayed.ok(&["SET", "early", "v"]);
    // Unlike frozen replicas, paused ones still relay.
    voters.0[1..].iter().for_each(|replica| replica.ok(&["CLIENT", "PAUSE", "60000", "WRITE"]));
    for (session, key) in [(&mut writer, "a"), (&mut relayed, "b")] {
        session.send(&["INCR", key]);
    }
    voters.wait(|| primary.text(&["INFO", "commandstats"]).contains("cmdstat_incr:calls=2,"));
    // The gate has not seen this write's reply when the role changes.
    operator.raw(format!("INCR c\r\nREPLICAOF 127.0.0.1 {}\r\n", successor.port).as_bytes()).unwrap();
    [&mut writer, &mut relayed, &mut operator].into_iter().for_each(assert_cut);

    voters.0[1..].iter().for_each(|replica| replica.ok(&["CLIENT", "UNPAUSE"]));
    successor.ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!((idle.call(&["GET", "early"]), runs_on(&mut idle)), (bulk("v"), successor.port));
    for key in ["a", "b", "c"] {
        assert!([Value::Null, bulk("1")].contains(&idle.call(&["GET", key])));
    }
}

#[test]
fn writers_ride_through_a_primary_that_hands_over_and_stops() {
    let nodes = group(2, &["--shutdown-on-sigterm", "failover"]);
    let sentinel = Sentinel::group(&[Product::Ours], &nodes[0], 2).remove(0);
    count_through(&ports(&nodes[1..]), 1, |_| {
        nodes[0].signal("TERM");
        sentinel.wait_for_switch_from(nodes[0].port);
    });
}

#[test]
fn writers_ride_through_the_handovers_of_a_commit_quorum() {
    for reads in ["lease", "confirm"] {
        let (voters, ones) = voters(reads);
        let leads = |number: &usize| state(&voters.0[*number]) == "leading";
        count_through(&ones, 3, |_| {
            let old = (0..3).find(leads).unwrap();
            voters.wait(|| voters.0[old].number("quorum_voters_up") == 3);
            // The old primary closes this client.
            _ = voters.0[old].client().try_call(&["FAILOVER"]);
            voters.wait(|| (0..3).any(|number| number != old && leads(&number)));
        });
    }
}

#[test]
fn a_session_moves_with_its_user_database_name_protocol_and_blocked_request() {
    let nodes = group(2, &["--user", "app", "on", ">secret", "~app:*", "+@all"]);
    let mut sessions: Vec<Client> = nodes.iter().map(Node::session).collect();
    for (i, session) in sessions.iter_mut().enumerate() {
        session.call(&["HELLO", "3", "AUTH", "app", "secret", "SETNAME", &format!("n{i}")]);
        session.ok(&["SELECT", "5"]);
        session.ok(&["CLIENT", "SETINFO", "LIB-NAME", "lib"]);
        session.ok(&["CLIENT", "NO-TOUCH", "on"]);
        session.send(&["BLPOP", &format!("app:{i}"), "0"]);
        session.send(&["CLIENT", "INFO"]);
    }
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 3);
    nodes[0].hand_over(&nodes[1]);
    wait_until(PATIENCE, || nodes[1].number("blocked_clients") == 3);
    let mut other = nodes[1].client();
    other.ok(&["SELECT", "5"]);
    for (i, session) in sessions.iter_mut().enumerate() {
        other.call(&["RPUSH", &format!("app:{i}"), "x"]);
        assert_eq!(texts(&session.reply()), [&format!("app:{i}"), "x"]);
        let (line, own) = (text(&session.reply()), session.writer().local_addr().unwrap());
        for field in
            [&format!("addr={own}"), &format!("name=n{i}"), "user=app", "db=5", "resp=3", "lib-name=lib", "flags=T"]
        {
            assert!(line.split(' ').any(|word| word == field), "{field} in {line}");
        }
        assert!(session.text(&["GET", "foreign"]).starts_with("NOPERM"));
        assert_eq!(runs_on(session), nodes[1].port);
    }
}

#[test]
fn a_scan_misses_nothing_across_a_handover() {
    let nodes = group(1, &[]);
    let fill = "for i = 1, 1000 do redis.call('SET', i, '') redis.call('HSET', 'h', i, i) redis.call('SADD', 's', i) \
                redis.call('ZADD', 'z', i, i) end";
    nodes[0].call(&["EVAL", fill, "0"]);
    let commands: [&[&str]; 4] = [&["SCAN"], &["HSCAN", "h"], &["SSCAN", "s"], &["ZSCAN", "z"]];
    let step = |session: &mut Client, command: &[&str], cursor: &mut String, seen: &mut BTreeSet<String>| {
        let reply = session.call(&[command, &[cursor, "COUNT", "500"]].concat());
        *cursor = text(&reply.elements()[0]);
        assert!(cursor.parse::<i32>().is_ok(), "{cursor}");
        seen.extend(texts(&reply.elements()[1]));
    };
    let mut walks = Vec::new();
    for (node, command) in nodes.iter().flat_map(|node| commands.map(|command| (node, command))) {
        let (mut session, mut cursor, mut seen) = (node.session(), "0".to_owned(), BTreeSet::new());
        step(&mut session, command, &mut cursor, &mut seen);
        assert_ne!(cursor, "0");
        walks.push((session, command, cursor, seen));
    }
    nodes[0].hand_over(&nodes[1]);
    for (mut session, command, mut cursor, mut seen) in walks {
        while cursor != "0" {
            step(&mut session, command, &mut cursor, &mut seen);
        }
        assert!((1..=1000).all(|i| seen.contains(&i.to_string())), "{command:?}");
    }
}

#[test]
fn a_session_with_state_that_cannot_move_is_closed() {
    let nodes = group(2, &[]);
    let long_prefix = "p".repeat(5000);
    let states: [&[&str]; 4] = [
        &["SUBSCRIBE", "news", "__redis__:invalidate"],
        &["CLIENT", "TRACKING", "on", "BCAST", "PREFIX", &long_prefix],
        &["MONITOR"],
        &["SCRIPT", "DEBUG", "yes"],
    ];
    let mut sessions = Vec::new();
    for (node, words) in nodes.iter().flat_map(|node| states.map(|words| (node, words))) {
        sessions.push(node.session());
        assert!(!matches!(sessions.last_mut().unwrap().call(words), Value::Error(_)));
    }
    for node in &nodes {
        let mut silent = node.session();
        silent.send(&["CLIENT", "REPLY", "OFF"]);
        silent.send(&["INCR", "silent"]);
        sessions.push(silent);
    }
    wait_until(PATIENCE, || nodes[0].call(&["GET", "silent"]).as_bytes() == Some(b"3"));
    // This one has left such a state behind.
    let mut free = nodes[2].session();
    free.ok(states[1]);
    free.ok(&["CLIENT", "TRACKING", "off"]);
    nodes[0].hand_over(&nodes[1]);
    assert!(sessions.iter_mut().all(Client::is_closed));
    assert_eq!(runs_on(&mut free), nodes[1].port);
}

#[test]
fn a_transaction_that_begins_during_a_handover_runs_on_the_new_primary() {
    let nodes = group(1, &[]);
    let mut session = nodes[0].session();
    nodes[1].freeze();
    session.ok(&["SET", "k", "1"]);
    wait_until(PATIENCE, || nodes[0].text(&["FAILOVER"]) == "OK");
    session.raw(b"MULTI\r\nINCR k\r\nEXEC\r\n").unwrap();
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 1);
    nodes[1].thaw();
    assert_eq!([(); 3].map(|()| session.reply())[2], Value::Array(vec![Value::Int(2)]));
    assert_eq!(nodes[1].call(&["GET", "k"]), bulk("2"));
}

#[test]
fn after_a_crash_or_a_hang_a_session_at_rest_continues_and_a_writer_is_closed() {
    for signal in ["KILL", "STOP"] {
        let nodes = group(2, &["--primary-port-timeout", "60000"]);
        let mut sessions = Vec::new();
        for node in &nodes[1..] {
            let [mut idle, mut blocked, mut watching] = [(); 3].map(|()| node.session());
            idle.ok(&["SELECT", "2"]);
            idle.ok(&["SET", "k", "v"]);
            blocked.send(&["BLPOP", "list", "0"]);
            watching.ok(&["WATCH", "k"]);
            sessions.push((idle, blocked, watching));
        }
        wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 2);
        nodes[1..].iter().for_each(|node| node.wait_for_offset_of(&nodes[0]));
        // A write that has reached the primary, and whose outcome the relay never hears.
        let mut writer = nodes[2].session();
        nodes[0].ok(&["CLIENT", "PAUSE", "60000", "WRITE"]);
        writer.send(&["INCR", "n"]);
        wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 3);

        nodes[0].signal(signal);
        nodes[1].ok(&["REPLICAOF", "NO", "ONE"]);
        nodes[2].follow(&nodes[1]);
        assert_cut(&mut writer);
        for (idle, blocked, watching) in &mut sessions {
            assert_eq!((idle.call(&["GET", "k"]), runs_on(idle)), (bulk("v"), nodes[1].port));
            assert_cut(blocked);
            assert_cut(watching);
        }
        assert_eq!(nodes[1].call(&["GET", "n"]), Value::Null);
    }
}

#[test]
fn a_session_whose_write_was_lost_is_closed() {
    let mut nodes = group(2, &[]);
    let (mut reader, mut writer) = (nodes[2].session(), nodes[2].session());
    assert!(reader.answers());
    nodes[1].ok(&["REPLICAOF", "NO", "ONE"]);
    writer.ok(&["SET", "lost", "v"]);
    // The new primary's offset passes that of the lost write.
    nodes[1].ok(&["SET", "other", &"x".repeat(1000)]);
    nodes[0].server.kill();
    nodes[2].follow(&nodes[1]);
    assert_cut(&mut writer);
    assert_eq!(runs_on(&mut reader), nodes[1].port);
}

#[test]
fn sessions_survive_the_client_kill_of_redis_sentinels_but_not_that_of_an_operator() {
    if !have("redis-sentinel") {
        return;
    }
    let nodes = group(1, &[]);
    let sentinel = Sentinel::group(&[Product::Redis], &nodes[0], 1).remove(0);
    sentinel.hurry();
    let mut sessions: Vec<Client> = nodes.iter().map(Node::session).collect();
    assert!(sessions.iter_mut().all(Client::answers));
    wait_until(PATIENCE, || sentinel.text(&["SENTINEL", "FAILOVER", NAME]) == "OK");
    wait_until(PATIENCE, || nodes[0].info("role") == "slave");
    assert!(sessions.iter_mut().all(|session| runs_on(session) == nodes[1].port));
    nodes[1].call(&["CLIENT", "KILL", "TYPE", "normal"]);
    sessions.iter_mut().for_each(assert_cut);
}
