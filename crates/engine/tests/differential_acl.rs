//! Random users with random rules, in the engine and in a real `redis-server`: the same answers to the rules, the same rights for random
//! requests, the same replies when they are run.
//!
//! Redis 7.0 describes the commands of a user in words of its own, so what the engine describes is given to it as the rules of a second
//! user, and both must be the same to it. Needs `redis-server` (7.0); without it the tests say so and pass, or fail where `REQUIRE_PEERS=1`.
//! `ACL_ROUNDS` sets how many users are tried.

use crate::support::peer::Peer;
use crate::support::{Server, show, words};
use base::rng::Rng;
use resp::{Value, encode_command, parse_value};
use std::collections::BTreeSet;

type Request = Vec<Vec<u8>>;

/// Requests whose effects are the same wherever they run. `$K` is a key, `$C` a channel, `$P` a pattern.
const RUN: &[&str] = &[
    "GET $K",
    "SET $K 1",
    "SET $K 2 GET",
    "MGET $K $K $K",
    "MSET $K 1 $K 2",
    "DEL $K $K",
    "EXISTS $K $K",
    "COPY $K $K REPLACE",
    "RENAME $K $K",
    "LPUSH l$K 1 2",
    "LMOVE l$K l$K LEFT RIGHT",
    "SORT l$K BY x STORE l$K",
    "SORT l$K BY $P ALPHA",
    "SORT l$K GET #",
    "SORT_RO l$K BY $P",
    "SADD s$K 1 2",
    "SINTERSTORE s$K s$K s$K",
    "ZADD z$K 1 a",
    "ZUNIONSTORE z$K 2 z$K z$K",
    "ZUNIONSTORE z$K 0 z$K",
    "PUBLISH $C m",
    "SPUBLISH $C m",
    "SELECT 0",
    "CLIENT GETNAME",
    "PUBSUB NUMPAT",
    "OBJECT ENCODING $K",
    "ACL WHOAMI",
    "PING",
    "NOSUCH",
];

const KEYS: &[&str] = &["a", "ab", "b", "ba", "c"];
const KEY_PATTERNS: &[&str] = &["a", "a*", "*b", "b", "?", "[a-b]*", "*", "x*", "l*", "s*", "z*", ""];
const CHANNELS: &[&str] = &["n", "nm", "m", "n*"];
const CATEGORIES: &[&str] = &[
    "read",
    "write",
    "keyspace",
    "string",
    "list",
    "set",
    "sortedset",
    "hash",
    "fast",
    "slow",
    "dangerous",
    "admin",
    "connection",
    "pubsub",
    "transaction",
    "blocking",
    "nosuch",
    "READ",
];
/// Words that mean something among the arguments of some command.
const ARGUMENTS: &[&str] = &[
    "a", "ab", "b", "c", "0", "1", "2", "3", "-1", "STORE", "store", "GET", "BY", "LIMIT", "KEYS", "WEIGHTS", "COUNT",
    "n", "nm", "n*",
];

fn pick<'a>(rng: &mut Rng, from: &[&'a str]) -> &'a str {
    from[rng.below(from.len() as u64) as usize]
}

/// A rule for commands, keys or channels: what may stand in a selector.
fn selector_rule(rng: &mut Rng, commands: &[String]) -> String {
    let sign = if rng.below(2) == 0 { '+' } else { '-' };
    let keys = pick(rng, KEY_PATTERNS);
    match rng.below(24) {
        0..6 => format!("{sign}{}", commands[rng.below(commands.len() as u64) as usize]),
        6..10 => format!("{sign}@{}", pick(rng, CATEGORIES)),
        10 => "+@all".into(),
        11 => pick(rng, &["-@all", "allcommands", "nocommands", "+@ALL"]).into(),
        12 => format!(
            "+{}",
            pick(
                rng,
                &[
                    "select|0",
                    "select|1",
                    "get|a",
                    "SELECT|0",
                    "config|get",
                    "config|nosuch",
                    "config|get|x",
                    "nosuch",
                    "sort|",
                    "Client|ID"
                ]
            )
        ),
        13..16 => format!("~{keys}"),
        16 => format!("%R~{keys}"),
        17 => format!("%w~{keys}"),
        18 => format!("%{}~{keys}", pick(rng, &["RW", "WR", "rr", "X"])),
        19 | 20 => format!("&{}", pick(rng, CHANNELS)),
        _ => pick(rng, &["allkeys", "resetkeys", "allchannels", "resetchannels", "&*", "~*", "+get", "+set"]).into(),
    }
}

fn rule(rng: &mut Rng, commands: &[String]) -> String {
    const HASH: &str = "cba06b5736faf67e54b07b561eae94395e774c517a7d910a54369e1263ccfbd4";
    match rng.below(20) {
        0 => pick(
            rng,
            &[
                "on",
                "off",
                "nopass",
                "resetpass",
                "reset",
                "clearselectors",
                "ON",
                "",
                "nosuch",
                "skip-sanitize-payload",
                "sanitize-payload",
            ],
        )
        .into(),
        1 => format!("{}{}", pick(rng, &[">", ">", "<"]), pick(rng, &["old", "p", ""])),
        2 => format!("{}{}", pick(rng, &["#", "#", "!"]), pick(rng, &[HASH, "12", &HASH.to_uppercase()])),
        3 | 4 => {
            let rules: Vec<String> = (0..rng.below(5)).map(|_| selector_rule(rng, commands)).collect();
            format!("({})", rules.join(" "))
        }
        _ => selector_rule(rng, commands),
    }
}

/// The words of a request; those with `$` are filled in at random.
fn fill(template: &str, rng: &mut Rng) -> Request {
    let word = |word: &str| {
        let word = word.replace("$K", pick(rng, KEYS)).replace("$C", pick(rng, CHANNELS));
        word.replace("$P", pick(rng, &["a*", "x", "*"])).into_bytes()
    };
    template.split(' ').map(word).collect()
}

/// Sends requests in one go and collects their replies.
fn ask_all(peer: &mut Peer, requests: &[Request]) -> Vec<Value> {
    let mut bytes = Vec::new();
    for request in requests {
        encode_command(&mut bytes, request.iter().map(|word| &word[..]));
    }
    peer.write(&bytes);
    let (mut replies, mut input, mut done) = (Vec::new(), Vec::new(), 0);
    while replies.len() < requests.len() {
        match parse_value(&input[done..]).expect("the peer's replies are well-formed") {
            Some((value, len)) => {
                replies.push(value);
                done += len;
            }
            None => peer.receive(&mut input),
        }
    }
    replies
}

fn request(line: &str, rest: &[Vec<u8>]) -> Request {
    let mut request = words(line);
    request.extend_from_slice(rest);
    request
}

/// A reply with refusals in the words that both versions share: 7.0 names neither the user nor the key.
fn essence(reply: &Value) -> String {
    let text = show(reply);
    if text.starts_with("-NOPERM") {
        let kinds = ["command", "key", "channel"];
        let kind = kinds.into_iter().find(|kind| text.ends_with(kind) || text.contains(&format!("one of the {kind}s")));
        return format!("-NOPERM {kind:?}");
    }
    text.replace("This user has no permissions", "User u has no permissions")
}

/// Commands that take other arguments in 7.2 than in 7.0, or are in other categories.
const CHANGED: &[&str] = &["command|getkeys", "command|getkeysandflags", "wait", "zrank", "zrevrank"];

/// The names in a reply to `COMMAND LIST`, without containers and commands that 7.2 has changed.
fn names(reply: &Value) -> BTreeSet<String> {
    let names = reply.elements().iter().filter_map(Value::as_bytes);
    let names: BTreeSet<String> = names.map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    let containers: BTreeSet<String> = names.iter().filter_map(|n| Some(n.split_once('|')?.0.to_owned())).collect();
    names.difference(&containers).filter(|name| !CHANGED.contains(&name.as_str())).cloned().collect()
}

fn compare(seed: u64, v3: bool, rounds: usize) {
    let Some(mut peer) = Peer::start(&format!("acl-{seed}")) else { return };
    let mut ours = Server::new();
    let mut rng = Rng::new(seed);
    let list = [words("COMMAND LIST")];
    let known = names(&ask_all(&mut peer, &list)[0]);
    let commands: Vec<String> = known.intersection(&names(&ours.run("COMMAND LIST"))).cloned().collect();
    assert!(commands.len() > 150, "there are few commands that both know: {}", commands.len());
    if v3 {
        ask_all(&mut peer, &[words("HELLO 3")]);
        ours.speak_v3(ours.first);
    }
    for round in 0..rounds {
        let mut rules: Request = (0..1 + rng.below(9)).map(|_| rule(&mut rng, &commands).into_bytes()).collect();
        if rng.below(3) == 0 {
            rules.insert(0, b"reset".to_vec());
        }
        let mut requests = vec![request("ACL SETUSER u", &rules), words("ACL GETUSER u")];
        for _ in 0..10 {
            let name = &commands[rng.below(commands.len() as u64) as usize];
            let mut dry = request("ACL DRYRUN u", &[]);
            dry.extend(name.split('|').map(|word| word.as_bytes().to_vec()));
            dry.extend((0..rng.below(7)).map(|_| pick(&mut rng, ARGUMENTS).as_bytes().to_vec()));
            // Redis 7.0 does not check a destination without sources. As its own source, it needs the same rights.
            if name == "pfmerge" && dry.len() == 5 {
                dry.push(dry[4].clone());
            }
            requests.push(dry);
        }
        requests.push(words("ACL SETUSER u on nopass"));
        requests.push(words("AUTH u x"));
        requests.extend((0..5).map(|_| fill(pick(&mut rng, RUN), &mut rng)));
        requests.push(words("AUTH default x"));
        if round == 0 {
            requests.insert(0, words("ACL SETUSER u reset"));
        }
        let mine: Vec<Value> = requests.iter().map(|request| ours.run_words(ours.first, request)).collect();
        // What we say of the user makes the same user of another one, there.
        let Value::Array(lines) = ours.run("ACL LIST") else { panic!("ACL LIST gives lines") };
        let line =
            lines.iter().filter_map(Value::as_bytes).find(|line| line.starts_with(b"user u ")).expect("it is there");
        let described: Request = line[b"user u ".len()..].split(|b| *b == b' ').map(<[u8]>::to_vec).collect();
        let count = requests.len();
        requests.push(request("ACL SETUSER v reset", &described));
        requests.extend([words("ACL GETUSER u"), words("ACL GETUSER v")]);
        let theirs = ask_all(&mut peer, &requests);
        let shown = || rules.iter().map(|rule| String::from_utf8_lossy(rule).into_owned()).collect::<Vec<_>>();
        for (request, (mine, theirs)) in requests.iter().zip(mine.iter().zip(&theirs)) {
            let line = String::from_utf8_lossy(&request.join(&b' ')).into_owned();
            if line.starts_with("ACL GETUSER") {
                assert_eq!(
                    without_commands(mine),
                    without_commands(theirs),
                    "{:?} (seed {seed}, round {round})",
                    shown()
                );
                continue;
            }
            assert_eq!(essence(mine), essence(theirs), "{line} after {:?} (seed {seed}, round {round})", shown());
        }
        assert_eq!(show(&theirs[count]), "+OK", "{}", String::from_utf8_lossy(line));
        // First arguments stand in the order in which they were given.
        let [one, other] = [1, 2].map(|i| {
            let text = show(&theirs[count + i]);
            let mut words: Vec<String> = text.split([' ', '"']).map(str::to_owned).collect();
            words.sort_unstable();
            words
        });
        assert_eq!(one, other, "{}", String::from_utf8_lossy(line));
    }
}

/// A reply to `ACL GETUSER` without the descriptions of commands. Theirs shows `%RW~*` as `~*`, which cannot be read again where more follows.
fn without_commands(reply: &Value) -> String {
    fn strip(value: &Value) -> Value {
        let is_commands =
            |value: &Value| value.as_bytes().is_some_and(|b| b.starts_with(b"+@all") || b.starts_with(b"-@all"));
        match value {
            value if is_commands(value) => Value::Null,
            Value::Array(values) => Value::Array(values.iter().map(strip).collect()),
            Value::Map(pairs) => Value::Map(pairs.iter().map(|(key, value)| (key.clone(), strip(value))).collect()),
            other => other.clone(),
        }
    }
    show(&strip(reply)).replace("%RW~*", "~*")
}

#[test]
fn rights_are_those_of_a_real_server() {
    let rounds = std::env::var("ACL_ROUNDS").map_or(700, |rounds| rounds.parse().expect("ACL_ROUNDS is a number"));
    for (seed, v3) in [(1, false), (2, true)] {
        compare(seed, v3, rounds);
    }
}

#[test]
fn categories_have_the_commands_of_a_real_server() {
    let Some(mut peer) = Peer::start("acl-categories") else { return };
    let mut ours = Server::new();
    let known = names(&ask_all(&mut peer, &[words("COMMAND LIST")])[0]);
    let both: BTreeSet<String> = known.intersection(&names(&ours.run("COMMAND LIST"))).cloned().collect();
    let Value::Array(categories) = ours.run("ACL CAT") else { panic!("ACL CAT gives names") };
    assert_eq!(Value::Array(categories.clone()), ask_all(&mut peer, &[words("ACL CAT")])[0]);
    for category in categories {
        let request = request("ACL CAT", &[category.as_bytes().expect("it is a name").to_vec()]);
        let mine = names(&ours.run_words(ours.first, &request));
        let theirs = names(&ask_all(&mut peer, &[request])[0]);
        let in_both = |names: BTreeSet<String>| names.intersection(&both).cloned().collect::<BTreeSet<_>>();
        assert_eq!(in_both(mine), in_both(theirs), "{}", show(&category));
    }
}
