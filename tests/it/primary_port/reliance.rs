//! A connection moves with everything that its library remembers for it, or it is closed.
//!
//! | a library remembers | tested |
//! |---|---|
//! | scripts, functions, its client ID, its switches, the end of a stream, the receiver of invalidations | here |
//! | its user, database, name and protocol; cursors; `MONITOR`, `CLIENT REPLY`; its last write | `failovers.rs` |
//! | transactions, timeouts, unanswered requests | `unfinished.rs` |
//! | subscriptions | `subscribers.rs` |

use super::{Node, assert_cut, group, runs_on};
use crate::support::client::{bulk, id_of, text, texts};
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;

/// How the first of three servers loses its role to the second.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Handover,
    Crash,
}

impl Change {
    /// The servers whose clients can outlast the change.
    fn survivors(self, nodes: &[Node]) -> &[Node] {
        if self == Self::Handover { nodes } else { &nodes[1..] }
    }

    fn strike(self, nodes: &mut [Node]) {
        if self == Self::Handover {
            return nodes[0].hand_over(&nodes[1]);
        }
        for node in &nodes[1..] {
            node.wait_for_offset_of(&nodes[0]);
        }
        nodes[0].server.kill();
        nodes[1].ok(&["REPLICAOF", "NO", "ONE"]);
        nodes[2].follow(&nodes[1]);
    }
}

const CHANGES: [Change; 2] = [Change::Handover, Change::Crash];

/// The SHA-1 of a text, without caching that text as a script.
fn sha_of(node: &Node, script: &str) -> String {
    node.text(&["EVAL", "return redis.sha1hex(ARGV[1])", "0", script])
}

/// What Bull does: a transaction whose script the library believes to be there.
#[track_caller]
fn run_in_transaction(session: &mut Client, sha: &str) -> Value {
    session.ok(&["MULTI"]);
    session.call(&["DECR", "a"]);
    session.call(&["EVALSHA", sha, "0"]);
    session.call(&["EXEC"]).elements()[1].clone()
}

#[test]
fn a_script_moves_however_the_connection_has_learned_of_it() {
    type Way = fn(&Node, &mut Client, &str, &str);
    let ways: [Way; 6] = [
        |_, session, script, _| _ = session.call(&["EVAL", script, "0"]),
        |_, session, script, _| _ = session.call(&["EVAL_RO", script, "0"]),
        |_, session, script, _| _ = session.call(&["SCRIPT", "LOAD", script]),
        |_, session, script, _| {
            session.ok(&["MULTI"]);
            session.call(&["EVAL", script, "0"]);
            session.call(&["EXEC"]);
        },
        |primary, session, script, sha| {
            primary.call(&["SCRIPT", "LOAD", script]);
            session.call(&["EVALSHA", sha, "0"]);
        },
        |primary, session, script, sha| {
            primary.call(&["SCRIPT", "LOAD", script]);
            assert_eq!(session.call(&["SCRIPT", "EXISTS", sha]), Value::Array(vec![Value::Int(1)]));
        },
    ];
    for change in CHANGES {
        let (mut nodes, mut sessions) = (group(2, &[]), Vec::new());
        for node in change.survivors(&nodes) {
            for way in ways {
                // The comment makes the script longer than a session's state may be.
                let script = format!("return {} -- {}", sessions.len(), "x".repeat(40_000));
                let (mut session, sha) = (node.session(), sha_of(&nodes[0], &script));
                way(&nodes[0], &mut session, &script, &sha);
                sessions.push((session, sha));
            }
        }
        change.strike(&mut nodes);
        for (number, (session, sha)) in sessions.iter_mut().enumerate() {
            assert_eq!(run_in_transaction(session, sha), Value::Int(number as i64), "{change:?}");
            assert_eq!(runs_on(session), nodes[1].port);
        }
    }
}

#[test]
fn a_script_keeps_moving_with_a_connection_that_has_not_used_it_since() {
    let mut nodes = group(2, &[]);
    let mut sessions = [1, 2].map(|number| nodes[number].session());
    let shas = [0, 1].map(|number| sessions[number].text(&["SCRIPT", "LOAD", &format!("return {number}")]));
    nodes[0].hand_over(&nodes[1]);
    assert!(sessions.iter_mut().all(|session| runs_on(session) == nodes[1].port));
    nodes[2].follow(&nodes[1]);
    nodes[0].server.kill();
    nodes[1].hand_over(&nodes[2]);
    assert!(sessions.iter_mut().all(|session| runs_on(session) == nodes[2].port));
    // As in Redis, scripts of EVAL evict none that was loaded.
    let mut other = nodes[2].client();
    for number in 1000..1600 {
        other.call(&["EVAL", &format!("return {number}"), "0"]);
    }
    for (number, session) in sessions.iter_mut().enumerate() {
        assert_eq!(session.call(&["EVALSHA", &shas[number], "0"]), Value::Int(number as i64));
    }
}

#[test]
fn a_failover_brings_no_flushed_script_back() {
    for change in CHANGES {
        let mut nodes = group(2, &[]);
        let mut sessions: Vec<Client> = change.survivors(&nodes).iter().map(Node::session).collect();
        let shas: Vec<String> =
            sessions.iter_mut().map(|session| session.text(&["SCRIPT", "LOAD", "return 1"])).collect();
        nodes[0].ok(&["SCRIPT", "FLUSH"]);
        change.strike(&mut nodes);
        for (session, sha) in sessions.iter_mut().zip(shas) {
            assert!(session.text(&["EVALSHA", &sha, "0"]).starts_with("NOSCRIPT"), "{change:?}");
        }
    }
}

#[test]
fn a_connection_that_generates_scripts_moves_and_evicts_no_script_of_another() {
    let nodes = group(2, &[]);
    let (mut steady, mut generators) = (nodes[2].session(), [0, 2].map(|number| nodes[number].session()));
    let sha = sha_of(&nodes[0], "return 7");
    steady.call(&["EVAL", "return 7", "0"]);
    for first in (1000..3400).step_by(100) {
        let words = |number: usize| ["EVAL".into(), format!("return {number}").into_bytes(), "0".into()].into();
        generators[first / 100 % 2].pipeline(&(first..first + 100).map(words).collect::<Vec<_>>());
        assert_eq!(steady.call(&["EVALSHA", &sha, "0"]), Value::Int(7));
    }
    nodes[0].hand_over(&nodes[1]);
    assert!(generators.iter_mut().all(|session| runs_on(session) == nodes[1].port));
    assert_eq!(steady.call(&["EVALSHA", &sha, "0"]), Value::Int(7));
}

#[test]
fn a_connection_whose_scripts_cannot_move_is_closed() {
    let long = |number: usize, len: usize| format!("return {number} -- {}", "x".repeat(len));
    let cases: [Vec<String>; 3] = [
        vec![long(0, 1_000_000)],
        (0..5).map(|number| long(number, 900_000)).collect(),
        (0..1001).map(|number| long(number, 0)).collect(),
    ];
    for change in CHANGES {
        let (mut nodes, mut sessions) = (group(2, &[]), Vec::new());
        for (node, scripts) in
            change.survivors(&nodes).iter().flat_map(|node| cases.iter().map(move |case| (node, case)))
        {
            let mut session = node.session();
            let loads = scripts.iter().map(|script| vec!["SCRIPT".into(), "LOAD".into(), script.clone().into_bytes()]);
            assert!(session.pipeline(&loads.collect::<Vec<_>>()).iter().all(|sha| text(sha).len() == 40));
            sessions.push(session);
        }
        change.strike(&mut nodes);
        for session in &mut sessions {
            assert_cut(session);
        }
    }
}

#[test]
fn a_client_id_names_the_same_connection_on_the_next_primary() {
    for change in CHANGES {
        let mut nodes = group(2, &[]);
        let mut sessions: Vec<Client> = change.survivors(&nodes).iter().map(Node::session).collect();
        let ids: Vec<String> = sessions.iter_mut().map(id_of).collect();
        change.strike(&mut nodes);
        for (session, id) in sessions.iter_mut().zip(ids) {
            // JavaScript holds the ID in a double.
            assert!(id.parse::<u64>().unwrap() < 1 << 53);
            assert_eq!(id_of(session), id, "{change:?}");
            session.send(&["BLPOP", "list", "0"]);
            wait_until(PATIENCE, || nodes[1].int(&["CLIENT", "UNBLOCK", &id, "ERROR"]) == 1);
            assert!(text(&session.reply()).starts_with("UNBLOCKED"));
        }
    }
}

/// The test speaks as a relay that has given a link up, and has opened the next.
#[test]
fn of_two_links_of_one_session_the_later_stays_in_whichever_order_they_arrive() {
    let nodes = group(0, &[]);
    for (port, numbers) in [(1, ["1", "2"]), (2, ["2", "1"])] {
        let (address, id) = (format!("127.0.0.1:{port}"), ((1u64 << 40) + port).to_string());
        let state = String::from_utf8(crate::support::client::encoded(&[b"id", id.as_bytes()])).unwrap();
        let links = numbers.map(|number| {
            let mut link = nodes[0].client();
            link.call(&[
                "REPLCONF", "relay", &address, "state", &state, "written", "0", "version", "3", "link", number,
            ]);
            (number, link)
        });
        assert!(nodes[0].text(&["CLIENT", "LIST"]).contains(&format!("id={id} addr={address} ")));
        let (_, later) = links.iter().find(|(number, _)| *number == "2").unwrap();
        later.writer().shutdown(std::net::Shutdown::Both).unwrap();
        wait_until(PATIENCE, || !nodes[0].text(&["CLIENT", "LIST"]).contains(&format!("addr={address} ")));
    }
}

/// A library flushes its cache when this connection closes. The next primary tracks none of the cached keys.
#[test]
fn a_connection_that_receives_invalidations_for_another_is_closed() {
    for change in CHANGES {
        let mut nodes = group(2, &[]);
        let mut receivers: Vec<Client> = change.survivors(&nodes).iter().map(Node::session).collect();
        for receiver in &mut receivers {
            receiver.call(&["HELLO", "3"]);
            nodes[2].session().ok(&["CLIENT", "TRACKING", "on", "REDIRECT", &id_of(receiver)]);
        }
        change.strike(&mut nodes);
        for receiver in &mut receivers {
            assert_cut(receiver);
        }
    }
}

#[test]
fn functions_and_the_switches_of_a_connection_outlast_a_failover() {
    for change in CHANGES {
        let mut nodes = group(2, &[]);
        let mut sessions: Vec<Client> = change.survivors(&nodes).iter().map(Node::session).collect();
        let describe = |session: &mut Client| {
            let line = session.text(&["CLIENT", "INFO"]);
            let is_kept =
                |word: &&str| ["id=", "flags=", "capa=", "lib-ver="].iter().any(|name| word.starts_with(name));
            line.split_whitespace().filter(is_kept).collect::<Vec<_>>().join(" ")
        };
        sessions[0].call(&[
            "FUNCTION",
            "LOAD",
            "#!lua name=shop\nredis.register_function('seven', function() return 7 end)",
        ]);
        let mut before = Vec::new();
        for session in &mut sessions {
            session.ok(&["CLIENT", "NO-EVICT", "on"]);
            session.ok(&["CLIENT", "CAPA", "redirect"]);
            session.ok(&["READONLY"]);
            session.ok(&["CLIENT", "SETINFO", "LIB-VER", "1.2"]);
            before.push(describe(session));
        }
        change.strike(&mut nodes);
        for (session, before) in sessions.iter_mut().zip(before) {
            assert!(
                before.contains("lib-ver=1.2") && before.contains("flags=") && !before.contains("flags=N"),
                "{before}"
            );
            assert_eq!((describe(session), session.call(&["FCALL", "seven", "0"])), (before, Value::Int(7)));
        }
    }
}

#[test]
fn a_reader_that_waits_for_the_end_of_a_stream_misses_no_entry_of_the_next_primary() {
    let nodes = group(2, &[]);
    let mut reader = nodes[2].session();
    reader.send(&["XREAD", "BLOCK", "0", "STREAMS", "events", "$"]);
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 1);
    nodes[2].freeze();
    nodes[0].hand_over(&nodes[1]);
    nodes[1].call(&["XADD", "events", "5-1", "field", "value"]);
    nodes[2].thaw();
    let entry = reader.reply().elements()[0].elements()[1].elements()[0].clone();
    assert_eq!(
        (&entry.elements()[0], texts(&entry.elements()[1])),
        (&bulk("5-1"), vec!["field".into(), "value".into()])
    );
}
