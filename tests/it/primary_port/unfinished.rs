//! A connection moves in the middle of its work.

use super::{assert_cut, group, runs_on};
use crate::support::client::{bulk, text, texts, words};
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;
use std::collections::BTreeSet;

fn run(session: &mut Client, lines: &str, key: &str) -> Vec<Value> {
    lines.replace('#', key).split(", ").map(|line| session.call(&words(line))).collect()
}

#[test]
fn outside_a_commit_quorum_a_transaction_moves_as_if_somebody_had_touched_its_watched_keys() {
    let halves = [
        ("MULTI", "INCR #, EXEC"),
        ("MULTI, INCR #, GET #", "INCR #, EXEC"),
        ("MULTI, INCR #", "DISCARD"),
        ("MULTI, INCR #, UNKNOWN", "INCR #, EXEC"),
        ("WATCH watched", "MULTI, INCR #, EXEC, WATCH watched, MULTI, INCR #, EXEC"),
        ("WATCH watched, MULTI, INCR #", "EXEC"),
        ("WATCH watched", "UNWATCH, MULTI, INCR #, EXEC"),
    ];
    let nodes = group(2, &["--primary-port-reads", "local", "--replicate-acl", "yes"]);

    let mut cases = Vec::new();
    for (node, (before, after)) in nodes.iter().flat_map(|node| halves.map(|half| (node, half))) {
        let key = cases.len().to_string();
        let after = format!("GET #, {after}, GET #");

        let mut direct = nodes[0].client();
        direct.ok(&["SELECT", "1"]);
        run(&mut direct, before, &key);
        run(&mut nodes[0].client(), "SELECT 1, INCR watched", "");
        let expected = run(&mut direct, &after, &key);

        let mut session = node.session();
        run(&mut session, before, &key);
        cases.push((session, key, after, expected));
    }

    let mut too_long = nodes[2].session();
    too_long.ok(&["MULTI"]);
    too_long.call(&["SET", "long", &"x".repeat(1 << 20)]);

    for round in 0..3 {
        nodes[round % 2].hand_over(&nodes[1 - round % 2]);
    }
    for (mut session, key, after, expected) in cases {
        assert_eq!(run(&mut session, &after, &key), expected, "{key}: {after}");
        assert_eq!(runs_on(&mut session), nodes[1].port);
    }
    assert_cut(&mut too_long);
}

#[test]
fn a_moved_transaction_fails_whole_if_the_next_primary_refuses_a_request() {
    let nodes = group(1, &["--user", "app", "on", ">secret", "~*", "+@all"]);
    let mut session = nodes[0].session();
    run(&mut session, "AUTH app secret, MULTI, INCR a, DECR b", "");

    nodes[1].ok(&["ACL", "SETUSER", "app", "-decr"]);
    nodes[0].hand_over(&nodes[1]);
    assert!(session.text(&["EXEC"]).starts_with("EXECABORT"));
    assert_eq!(session.call(&["GET", "a"]), Value::Null);
}

#[test]
fn each_blocking_command_moves_with_the_rest_of_its_timeout() {
    let requests = [
        "blpop a b 900",
        "brpop a 900",
        "blmove a b LEFT RIGHT 900",
        "blmovem a b LEFT RIGHT 900 COUNT 2 OBO",
        "bzmove z y MIN 900 COUNT 2",
        "brpoplpush a b 900",
        "bzpopmin z 900",
        "bzpopmax z 900",
        "blmpop 900 1 a LEFT",
        "bzmpop 900 1 z MIN",
        "xread BLOCK 900000 STREAMS block 0-0",
        "xreadgroup GROUP streams block BLOCK 900000 STREAMS block >",
        "wait 5 900000",
        "waitaof 0 5 900000",
    ];
    let nodes = group(1, &[]);
    let names: BTreeSet<String> = requests.iter().map(|line| words(line)[0].into()).collect();
    assert!(names.is_superset(&texts(&nodes[0].call(&["ACL", "CAT", "blocking"])).into_iter().collect()));

    nodes[0].ok(&words("XGROUP CREATE block streams $ MKSTREAM"));
    let _sessions = requests.map(|line| {
        let mut session = nodes[0].session();
        session.send(&words(line));
        session
    });
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == requests.len() as i64);
    std::thread::sleep(std::time::Duration::from_millis(100));

    let mut monitor = nodes[1].client();
    monitor.ok(&["MONITOR"]);
    nodes[0].hand_over(&nodes[1]);

    let mut missing = requests.to_vec();
    while !missing.is_empty() {
        let line = text(&monitor.reply()).replace('"', "");
        let moved = &words(&line)[3..];
        let Some(at) = missing.iter().position(|request| words(request)[0] == moved[0]) else { continue };

        for (sent, moved) in words(missing.remove(at)).into_iter().zip(moved) {
            if sent.starts_with("900") {
                let left_s = 900.0 * moved.parse::<f64>().unwrap() / sent.parse::<f64>().unwrap();
                assert!((800.0..899.95).contains(&left_s), "{line}");
            } else {
                assert_eq!(sent, *moved);
            }
        }
    }
}

#[test]
fn the_time_without_a_primary_counts_towards_a_timeout_and_gives_an_endless_wait_none() {
    let nodes = group(1, &["--primary-port-timeout", "60000"]);
    let mut sessions = Vec::new();
    for (node, timeout) in nodes.iter().flat_map(|node| [(node, "900"), (node, "0")]) {
        let mut session = node.session();
        session.send(&["BRPOP", timeout, timeout]);
        sessions.push(session);
    }
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 4);

    let mut monitor = nodes[1].client();
    monitor.ok(&["MONITOR"]);
    nodes[0].ok(&["REPLICAOF", "127.0.0.1", &nodes[1].port.to_string()]);
    assert!(nodes.iter().all(|node| node.client().answers()));
    std::thread::sleep(std::time::Duration::from_secs(2));
    nodes[1].ok(&["REPLICAOF", "NO", "ONE"]);

    let lines = std::iter::repeat_with(|| text(&monitor.reply()).replace('"', ""));
    for line in lines.filter(|line| line.contains("BRPOP")).take(sessions.len()) {
        let [sent, moved] = [4, 5].map(|at| words(&line)[at].parse::<f64>().unwrap());
        let expected = if sent == 0.0 { 0.0..=0.0 } else { 800.0..=899.0 };
        assert!(expected.contains(&moved), "{line}");
    }
}

#[test]
fn a_client_that_reads_steadily_gets_all_replies_of_the_former_primary() {
    const REPLIES: usize = 400;
    let (voters, ports) = super::failovers::voters("lease");
    let value = "x".repeat(100_000);
    voters.0[0].ok(&["SET", "long", &value]);

    let mut sessions = ports.map(|port| Client::tcp(port).unwrap());
    for session in &mut sessions {
        rustix::net::sockopt::set_socket_recv_buffer_size(session.writer(), 128 << 10).unwrap();
        session.raw(&b"GET long\r\n".repeat(REPLIES)).unwrap();
    }
    let all_calls = format!("cmdstat_get:calls={},", 3 * REPLIES);
    voters.wait(|| voters.0[0].text(&["INFO", "commandstats"]).contains(&all_calls));
    voters.wait(|| voters.0[0].number("quorum_voters_up") == 3);
    _ = voters.0[0].client().try_call(&["FAILOVER"]);

    // The reading outlasts a contact, and the ten seconds for which a link stays open after its report.
    for number in 0..REPLIES {
        for session in &mut sessions {
            assert!(session.reply() == bulk(&value), "reply {number}");
        }
        std::thread::sleep(std::time::Duration::from_millis(if number < 200 { 60 } else { 0 }));
    }
    for session in &mut sessions {
        voters.wait(|| runs_on(session) != voters.0[0].port);
    }
}

#[test]
fn unanswered_reads_run_on_the_next_primary_and_anything_else_closes_the_connection() {
    let reads = [
        "GET k",
        "MGET k missing, STRLEN k, PING",
        "EVAL_RO return(7) 0",
        "XREAD STREAMS events 0",
        "MULTI, GET k, EXEC",
        "WATCH k, MULTI, GET k, EXEC",
        "SELECT 1, GET k",
    ];
    let others = [
        "GET k, INCR n",
        "BRPOP jobs 0",
        "EVAL return(7) 0",
        "XREAD BLOCK 0 STREAMS events $",
        "PUBLISH a b",
        "SELECT 1, INCR n",
        "MULTI, GET k, INCR n, EXEC",
    ];

    for is_killed in [true, false] {
        let mut nodes = group(2, &["--primary-port-timeout", "60000"]);
        nodes[0].ok(&["SET", "k", "v"]);

        let mut cases = Vec::new();
        for node in &nodes[1..] {
            node.wait_for_offset_of(&nodes[0]);
            for lines in reads.iter().chain(&others) {
                let mut session = node.session();
                assert!(session.answers());
                cases.push((session, *lines));
            }
        }

        nodes[0].ok(&["CLIENT", "PAUSE", "600000", "ALL"]);
        for (session, lines) in &mut cases {
            session.raw(format!("{}\r\n", lines.replace(", ", "\r\n")).as_bytes()).unwrap();
        }
        // A relay has forwarded those requests before it answers a later connection.
        assert!(nodes[1..].iter().all(|node| node.client().answers()));

        if is_killed {
            nodes[0].server.kill();
        }
        nodes[1].ok(&["REPLICAOF", "NO", "ONE"]);
        nodes[2].follow(&nodes[1]);

        for (mut session, lines) in cases {
            if others.contains(&lines) {
                assert_cut(&mut session);
                continue;
            }
            for expected in run(&mut nodes[1].client(), lines, "") {
                assert_eq!(session.reply(), expected, "{lines}");
            }
            assert_eq!(runs_on(&mut session), nodes[1].port);
        }
    }
}
