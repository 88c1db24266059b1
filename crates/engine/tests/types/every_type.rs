//! A sample of each type and encoding goes to Redis as commands and as `DUMP` payloads, and must arrive with the same digest.

use crate::support::peer::Peer;
use crate::support::{Server, values, words};
use engine::rdb::rewrite::write_commands;
use engine::store::digest::Digest;
use keyspace::defrag::{Moves, Pass};
use resp::Value;

/// Requests that add one element: `K` stands for the key, `#` for the element's number.
const SAMPLES: &[&str] = &[
    "INCR K",
    "APPEND K text#",
    "RPUSH K item#",
    "SADD K #",
    "SADD K member#",
    "ZADD K #.5 member#",
    "ZADD K #.5 a-member-that-is-too-long-to-be-packed#",
    "HSET K field# #",
    "XADD K #-1 field #",
    "XADD K MAXLEN 150 * field# value#",
    "XADD K MAXLEN 0 * field #",
];

/// A server with each sample in several sizes, and their keys.
fn filled() -> (Server, Vec<String>) {
    let (mut s, mut keys) = (Server::new(), Vec::new());
    for size in [1500, 65, 64, 1] {
        for (number, sample) in SAMPLES.iter().enumerate() {
            let key = format!("sample-{number}-{size}");
            for i in 1..=size {
                let reply = s.run(&sample.replace(" K", &format!(" {key}")).replace('#', &i.to_string()));
                assert!(!matches!(reply, Value::Error(_)), "{sample}: {reply:?}");
            }
            keys.push(key);
        }
    }
    (s, keys)
}

/// The commands that a rewrite of a server's data consists of.
pub fn rewritten(s: &Server) -> Vec<Vec<Vec<u8>>> {
    let mut file = Vec::new();
    write_commands(s.engine.store().keyspace.snapshot(), &mut file, &s.engine.save_options(0, None)).unwrap();
    let words = |command| match command {
        Value::Array(words) => words.iter().map(|word| word.as_bytes().unwrap().to_vec()).collect(),
        other => panic!("{other:?} is not a command"),
    };
    values(&file).into_iter().map(words).collect()
}

#[track_caller]
pub fn assert_same_digest(s: &Server, peer: &mut Peer) {
    let theirs = String::from_utf8(peer.run(&["DEBUG", "DIGEST"])).unwrap();
    assert_eq!(format!("+{}\r\n", Digest::of_data(&s.engine.store().keyspace)), theirs);
}

#[test]
fn redis_rebuilds_the_data_from_rewritten_commands() {
    let Some(mut peer) = Peer::start("rewrite") else { return };
    let (mut s, _) = filled();
    let library = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
    s.run_words(s.first, &["FUNCTION", "LOAD", library]);
    s.check(&[
        ("SELECT 3", "+OK"),
        ("ZADD z -inf a inf b", "2"),
        ("PEXPIREAT z 9000000000000", "1"),
        ("SETRANGE long 3000000 x", "3000001"),
        (&format!("RPUSH l a {} b", "x".repeat(100_000)), "3"),
    ]);
    let commands = rewritten(&s);
    for command in &commands {
        assert_ne!(peer.run(command)[0], b'-', "{}", command[0].escape_ascii());
    }
    assert_same_digest(&s, &mut peer);
    assert_eq!(peer.run(&words("PEXPIRETIME z")), b":9000000000000\r\n");
    assert_eq!(peer.run(&words("FCALL seven 0")), b":7\r\n");
    assert_eq!(commands.iter().map(Vec::len).max(), Some(2 + 64 * 2));
}

#[test]
fn payloads_go_to_each_peer_and_back() {
    let newest = ["redis-server", "valkey-server"].map(|name| Peer::start_newest(name, &format!("payloads-{name}")));
    newest.into_iter().chain([Peer::start("payloads")]).flatten().for_each(exchange_payloads);
}

fn exchange_payloads(mut peer: Peer) {
    let ((mut s, keys), mut back) = (filled(), Server::new());
    for key in keys {
        let ours = s.run(&format!("DUMP {key}"));
        assert_eq!(peer.run(&[&b"RESTORE"[..], key.as_bytes(), b"0", ours.as_bytes().unwrap()]), b"+OK\r\n", "{key}");
        let theirs = values(&peer.run(&["DUMP", &key])).remove(0);
        back.run_words(back.first, &[&b"RESTORE"[..], key.as_bytes(), b"0", theirs.as_bytes().unwrap()]);
    }
    assert_same_digest(&s, &mut peer);
    assert_same_digest(&back, &mut peer);
}

#[test]
fn defragmenting_between_writes_changes_neither_the_data_nor_a_snapshot() {
    let ((mut moved, keys), (mut still, _)) = (filled(), filled());
    let digest = |s: &Server| Digest::of_data(&s.engine.store().keyspace).to_string();
    let (mut pass, mut moves, mut passes, mut frozen) = (Pass::default(), Moves::default(), 0, None);
    for (step, (key, sample)) in keys.iter().zip(SAMPLES.iter().cycle()).cycle().take(8000).enumerate() {
        let request = match step % 97 {
            // A cursor meets a value of another type, or a shared one.
            0 => format!("COPY {} {key} REPLACE", keys[step % SAMPLES.len()]),
            _ => sample.replace(" K", &format!(" {key}")).replace('#', &step.to_string()),
        };
        assert_eq!(moved.run(&request), still.run(&request), "{request}");
        if step == 4000 {
            frozen = Some((moved.engine.store().keyspace.copy(), digest(&moved)));
        }
        if pass.advance(&mut moved.engine.store_mut().keyspace, &mut moves, || false) {
            (pass, passes) = (Pass::default(), passes + 1);
        }
    }
    assert!(passes >= 3 && moves.parts > 10_000, "{passes} passes, {moves:?}");
    assert_eq!(digest(&moved), digest(&still));
    let (snapshot, before) = frozen.unwrap();
    assert_eq!(Digest::of_data(&snapshot).to_string(), before);
}
