//! Runs a grammar's `$request`s on the engine and on a real server, and compares everything that can be observed.
//!
//! - Replies, byte for byte, and keyspace events.
//! - The data, through the grammar's `$probe`s for each `$key`.
//! - Our effects, replayed on another engine and another real server, give the same data.
//! - What Redis 8 propagates runs on another engine, and gives the same data.
//! - A snapshot, which is held during every other round, does not change.

use crate::grammars::grammar::{Grammar, Words};
use crate::grammars::{stream_replies, upstream};
use crate::support::peer::{Connection, Peer};
use crate::support::{Server, show, values, words};
use base::rng::Rng;
use resp::Value;

/// Requests between two comparisons of the data.
const ROUND: u64 = 20;

#[derive(Clone, Copy, Debug)]
pub enum Oracle {
    Redis7,
    Redis8,
    Valkey9,
}

impl Oracle {
    pub fn start(self, name: &str) -> Option<Peer> {
        let name = &format!("{name}-{self:?}");
        match self {
            Oracle::Redis7 => Peer::start(name),
            Oracle::Redis8 => Peer::start_newest("redis-server", name),
            Oracle::Valkey9 => Peer::start_newest("valkey-server", name),
        }
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

pub fn ask(server: &mut Server, request: &[Vec<u8>]) -> Vec<u8> {
    server.send(server.first, request);
    server.take_output(server.first)
}

fn excerpt(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(300)].escape_ascii().to_string()
}

/// The part of a long reply where it begins to differ from another.
fn from_difference(reply: &[u8], other: &[u8]) -> String {
    let shared = reply.iter().zip(other).take_while(|(a, b)| a == b).count();
    reply[shared.saturating_sub(60)..].iter().take(1500).flat_map(|byte| byte.escape_ascii()).map(char::from).collect()
}

/// Whether two replies are the same, apart from what COMPAT.md leaves open: the spelling of scores, the order of fields, and what
/// [`stream_replies`] leaves out.
fn same(request: &Words, ours: &[u8], theirs: &[u8]) -> bool {
    fn leaves(value: &Value) -> Vec<String> {
        match value {
            Value::Array(values) => values.iter().flat_map(leaves).collect(),
            Value::Map(pairs) => pairs.iter().flat_map(|(key, value)| [leaves(key), leaves(value)].concat()).collect(),
            other => vec![show(other).trim_matches([',', '"']).to_owned()],
        }
    }
    let essence = |reply: &[u8]| {
        let mut parts = leaves(&values(reply)[0]);
        match &request[0][..] {
            b"ZRANGE" | b"ZUNION" | b"ZINTER" => {
                parts.iter_mut().for_each(|part| *part = part.parse().map_or(part.clone(), |n: f64| n.to_string()))
            }
            b"HGETALL" | b"HKEYS" | b"HVALS" | b"HSCAN" | b"HRANDFIELD" => parts.sort(),
            b"XINFO" | b"XPENDING" | b"XREADGROUP" => parts = stream_replies::essence(request, &values(reply)[0]),
            _ => return None,
        }
        Some(parts)
    };
    ours == theirs || essence(ours).is_some_and(|ours| Some(ours) == essence(theirs))
}

/// The events that have arrived before the answer to a PING, as `name key`.
fn events(listener: &mut Connection) -> Vec<String> {
    listener.send(&["PING", "end"]);
    let mut bytes = Vec::new();
    while !bytes.ends_with(b"$3\r\nend\r\n") {
        listener.receive(&mut bytes);
    }
    let event = |message| {
        let Value::Array(parts) = message else { panic!("a message is {message:?}") };
        let text = |i: usize| Some(String::from_utf8_lossy(parts.get(i)?.as_bytes()?).into_owned());
        Some(format!("{} {}", text(2)?.rsplit(':').next()?, text(3)?))
    };
    values(&bytes).into_iter().filter_map(event).collect()
}

/// Takes the commands that a server has propagated.
pub fn take_effects(server: &mut Server) -> Vec<Words> {
    let command = |value| {
        let Value::Array(words) = value else { panic!("an effect is {value:?}") };
        words.iter().map(|word| word.as_bytes().expect("a string").to_vec()).collect()
    };
    values(&server.take_stream()).into_iter().map(command).collect()
}

/// Compares with `oracle` in both protocols, and replays effects on `follower`.
pub fn compare(name: &str, rules: &[&'static str], oracle: Oracle, follower: Oracle) {
    let grammar = Grammar::parse(rules);
    let with_keys = |probe: &&'static str| {
        grammar.alternatives("$key").iter().map(|key| words(&probe.replace('@', key))).collect::<Vec<_>>()
    };
    let probes: Vec<Words> = grammar.alternatives("$probe").iter().flat_map(with_keys).collect();
    let mut rng = Rng::new(setting("GRAMMAR_SEED", 1));
    for hello in ["HELLO 2", "HELLO 3"].map(words) {
        let Some(mut peer) = oracle.start(name) else { return };
        let Some(mut follower) = follower.start(&format!("{name}-follower")) else { return };
        let [mut ours, mut replica, mut frozen] = [(); 3].map(|()| Server::new());
        [&mut ours, &mut replica, &mut frozen].into_iter().for_each(|server| drop(ask(server, &hello)));
        let mut downstream = matches!(oracle, Oracle::Redis8).then(|| upstream::Follower::of(&mut peer));
        peer.run(&hello);
        follower.run(&hello);
        peer.run(&words("CONFIG SET notify-keyspace-events AEn"));
        let mut listener = peer.another();
        listener.run(&words("PSUBSCRIBE __keyevent@*"));
        ours.events();
        let mut frozen_data = Vec::new();
        for round in 0..setting("GRAMMAR_STEPS", 600) / ROUND {
            let mut history = String::new();
            for _ in 0..ROUND {
                let request = grammar.expand("$request", &mut rng);
                let line = excerpt(&request.join(&b' '));
                let (got, expected) = (ask(&mut ours, &request), peer.run(&request));
                assert!(
                    same(&request, &got, &expected),
                    "{line}\n ours {}\n peer {}",
                    excerpt(&got),
                    excerpt(&expected)
                );
                assert_eq!(ours.events(), events(&mut listener), "events of {line}");
                for effect in take_effects(&mut ours) {
                    for reply in [ask(&mut replica, &effect), follower.run(&effect)] {
                        assert_ne!(reply[0], b'-', "an effect of {line}: {}", excerpt(&reply));
                    }
                }
                history += &format!("\n{line}");
            }
            replica.take_stream();
            if let Some(downstream) = &mut downstream {
                downstream.catch_up(&mut peer);
            }
            let data: Vec<_> = probes.iter().map(|probe| ask(&mut ours, probe)).collect();
            for (probe, got) in probes.iter().zip(&data) {
                let others = [
                    ("peer", peer.run(probe)),
                    ("replica", ask(&mut replica, probe)),
                    ("follower", follower.run(probe)),
                ];
                for (who, other) in others {
                    let line = excerpt(&probe.join(&b' '));
                    assert!(
                        same(probe, got, &other),
                        "{line}\n ours {}\n {who} {}{history}",
                        from_difference(got, &other),
                        from_difference(&other, got)
                    );
                }
            }
            if round % 2 == 0 {
                *frozen.engine.store_mut().current_mut() = ours.engine.store().current().copy();
                frozen_data = data;
            } else {
                let unchanged = probes.iter().zip(&frozen_data).all(|(probe, old)| ask(&mut frozen, probe) == *old);
                assert!(unchanged, "a snapshot has changed{history}");
                frozen.engine.store_mut().current_mut().clear();
            }
            [&mut ours, &mut replica]
                .into_iter()
                .for_each(|server| drop(server.engine.store_mut().current_mut().take_trash()));
        }
    }
}

/// Replays `recorded/<name>.txt`: requests with the replies of a peer that is not installed everywhere. `GRAMMAR_RECORD=1` first
/// records the file from that peer.
pub fn replay(name: &str, rules: &[&'static str], oracle: Oracle) {
    let path = format!("{}/tests/grammars/recorded/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    if setting("GRAMMAR_RECORD", 0) == 1 {
        let mut peer = oracle.start(&format!("{name}-record")).expect("recording needs the peer");
        let (grammar, mut rng, mut text) = (Grammar::parse(rules), Rng::new(7), String::new());
        for _ in 0..400 {
            let request = grammar.expand("$request", &mut rng);
            let [line, reply] =
                [request.join(&b' '), peer.run(&request)].map(|bytes| String::from_utf8(bytes).unwrap());
            text += &format!("{line}\t{}\n", reply.replace("\r\n", "|"));
        }
        std::fs::write(&path, text).unwrap();
    }
    let mut ours = Server::new();
    for line in std::fs::read_to_string(path).unwrap().lines() {
        let (request, reply) = line.split_once('\t').expect("a request and a reply");
        let request: Words = request.split(' ').map(Vec::from).collect();
        let got = ask(&mut ours, &request);
        assert!(same(&request, &got, reply.replace('|', "\r\n").as_bytes()), "{line}\n ours {}", excerpt(&got));
    }
}
