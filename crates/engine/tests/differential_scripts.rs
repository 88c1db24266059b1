//! Random scripts to the engine and to a real `redis-server`: the same replies and errors, the same data, and a replica that is given the
//! effects holds it, too.
//!
//! A share runs with the tests. More of it: `SCRIPTS=1000000 cargo test --workspace --test commands differential_scripts`; `SEED=n` begins elsewhere.

use crate::support::peer::Peer;
use crate::support::{Server, show, values};
use base::rng::Rng;
use resp::{Value, parse_value};

/// Scripts that run with the tests.
const SHARE: u64 = 12_000;
/// Scripts after which the data is compared and thrown away.
const PROGRAM: u64 = 40;

/// What scripts call. `$` stands for a key and its kind, `@` for anything.
const CALLS: &[&str] = &[
    "'SET', $s, @",
    "'SET', $s, @, 'NX', 'GET'",
    "'GET', $s",
    "'GET', $a",
    "'APPEND', $s, @",
    "'STRLEN', $a",
    "'INCR', $s",
    "'INCRBY', $s, @",
    "'INCRBYFLOAT', $s, @",
    "'GETRANGE', $s, 0, @",
    "'SETRANGE', $s, 3, @",
    "'MSET', $s, @, $s, @",
    "'MGET', $s, $a, $s",
    "'GETDEL', $a",
    "'LPUSH', $l, @, @",
    "'RPUSH', $l, @",
    "'LPOP', $l",
    "'LPOP', $l, @",
    "'LRANGE', $l, 0, -1",
    "'LINDEX', $l, @",
    "'LREM', $l, 0, @",
    "'LMOVE', $l, $l, 'LEFT', 'RIGHT'",
    "'HSET', $h, @, @",
    "'HGET', $h, @",
    "'HMGET', $h, @, @",
    "'HDEL', $h, @",
    "'HLEN', $a",
    "'HINCRBY', $h, @, @",
    "'SADD', $e, @, @",
    "'SISMEMBER', $e, @",
    "'SMISMEMBER', $e, @, @",
    "'SREM', $e, @",
    "'SCARD', $a",
    "'ZADD', $z, @, @",
    "'ZADD', $z, 'INCR', @, @",
    "'ZSCORE', $z, @",
    "'ZRANGE', $z, 0, -1",
    "'ZRANGE', $z, 0, -1, 'WITHSCORES'",
    "'ZRANK', $z, @",
    "'ZPOPMIN', $z",
    "'ZINCRBY', $z, @, @",
    "'EXISTS', $a, $a",
    "'TYPE', $a",
    "'DEL', $a",
    "'RENAME', $a, $a",
    "'COPY', $a, $a",
    "'DBSIZE'",
    "'ECHO', @",
    "'PING'",
    "'PUBLISH', 'c', @",
    "'NOSUCH', @",
    "'GET'",
    "'SUBSCRIBE', 'c'",
    "'MULTI'",
    "@, @",
];

/// Values without the results of calls.
const LITERALS: &[&str] = &[
    "0",
    "1",
    "-3",
    "7",
    "1.5",
    "2.75",
    "-0.25",
    "1e3",
    "0x10",
    "1e15",
    "'a'",
    "'b'",
    "'10'",
    "'-7'",
    "'3.25'",
    "'x y'",
    "''",
    "'\\0\\255'",
    "ARGV[1]",
    "ARGV[2]",
    "KEYS[1]",
    "ARGV[9]",
    "nil",
    "true",
    "false",
    "{}",
    "#r",
    "'\\r\\n'",
];

/// Writes one script.
struct Author<'a> {
    rng: &'a mut Rng,
}

impl Author<'_> {
    fn pick<'t>(&mut self, of: &[&'t str]) -> &'t str {
        of[self.rng.below(of.len() as u64) as usize]
    }

    /// A value; most often one that commands take.
    fn value(&mut self) -> String {
        match self.rng.below(12) {
            0..7 => LITERALS[self.rng.below(22) as usize].to_owned(),
            7 => self.pick(LITERALS).to_owned(),
            8 => format!("r[{}]", 1 + self.rng.below(4)),
            _ => format!("t(r[{}])", 1 + self.rng.below(4)),
        }
    }

    fn call(&mut self) -> String {
        let mut text = String::new();
        let mut rest = self.pick(CALLS);
        while let Some(at) = rest.find(['$', '@']) {
            text += &rest[..at];
            let is_key = rest[at..].starts_with('$');
            if is_key {
                let kind = match &rest[at + 1..at + 2] {
                    "a" => self.pick(&["s", "l", "h", "e", "z"]),
                    kind => kind,
                };
                text += &format!("'{kind}{}'", self.rng.below(3));
            } else {
                // Redis 7.0 spells fractions with 17 digits, later versions with as many as are needed.
                let value = self.value();
                text += &if value.starts_with("r[") { format!("t({value})") } else { value };
            }
            rest = &rest[at + 1 + usize::from(is_key)..];
        }
        text + rest
    }

    fn statement(&mut self, depth: u32) -> String {
        let next = "r[#r + 1] =";
        match self.rng.below(if depth > 2 { 14 } else { 18 }) {
            0..8 => format!("{next} redis.pcall({})", self.call()),
            8 | 9 => format!("{next} redis.call({})", self.call()),
            10 => format!("{next} t({}) .. t({})", self.value(), self.value()),
            11 => {
                let sign = self.pick(&["+", "-", "*", "/", "%", "^"]);
                format!("{next} {} {sign} {}", self.value(), self.value())
            }
            12 => {
                let (a, b) = (self.value(), self.value());
                match self.rng.below(7) {
                    0 => format!("{next} string.rep(t({a}), 3)"),
                    1 => format!("{next} string.format('%5.2f|%s|%d', tonumber(t({a})) or 0, t({b}), 3)"),
                    2 => format!("{next} (string.gsub(t({a}), '%d', '<%0>'))"),
                    3 => format!("{next} string.sub(t({a}), 2, -2) .. string.upper(t({b}))"),
                    4 => format!("{next} string.find(t({a}), t({b}), 1, true)"),
                    5 => format!("{next} tonumber({a}) or false"),
                    _ => format!("{next} table.concat({{t({a}), t({b})}}, ',')"),
                }
            }
            13 => {
                let value = self.value();
                match self.rng.below(5) {
                    0 => format!("{next} cjson.encode(t({value}))"),
                    1 => format!("{next} cjson.encode({{1, t({value}), {{}}}})"),
                    2 => format!("{next} cmsgpack.pack(t({value}))"),
                    3 => format!("{next} redis.sha1hex(t({value}))"),
                    _ => format!("{next} bit.band(tonumber(t({value})) or 5, 255)"),
                }
            }
            14 | 15 => format!("if t({}) < t({}) then {} end", self.value(), self.value(), self.statement(depth + 1)),
            16 => format!("for i = 1, 3 do {} end", self.statement(depth + 1)),
            _ => format!("pcall(function() {} end)", self.statement(depth + 1)),
        }
    }

    fn script(&mut self) -> String {
        let mut text =
            "local r = {} local function t(v) if type(v) == 'table' then return 'table' end return tostring(v) end\n"
                .to_owned();
        if self.rng.below(5) == 0 {
            text += "redis.setresp(3)\n";
        }
        for _ in 0..1 + self.rng.below(6) {
            text += &self.statement(0);
            text.push('\n');
        }
        // What does not fit an integer is of interest only here: versions spell it differently as a fraction.
        let value = if self.rng.below(20) == 0 { "1e100".into() } else { self.value() };
        text + &match self.rng.below(9) {
            0..3 => "return r".to_owned(),
            3 => format!("return {value}"),
            4 => format!("return {{r[1], {value}, false, {{{value}}}}}"),
            5 => format!("return redis.status_reply(t({value}))"),
            6 => format!("return redis.error_reply(t({value}))"),
            7 => format!("return {{ok = t({value})}}"),
            _ => String::new(),
        }
    }
}

fn ask<W: AsRef<[u8]>>(peer: &mut Peer, words: &[W]) -> Value {
    parse_value(&peer.run(words)).expect("it is well-formed").expect("it is whole").0
}

/// A text in which fractions are spelled one way: Redis 7.0 has others than 7.2, `0.10000000000000001`, `1e-09`, `1e+17`.
fn respelled(text: &str) -> String {
    let is_of_number = |c: char| c.is_ascii_digit() || ".e+-".contains(c);
    let parts = text.split_inclusive(|c| !is_of_number(c));
    let respell = |part: &str| {
        let (number, end) = part.split_at(part.rfind(is_of_number).map_or(0, |last| last + 1));
        match number.parse::<f64>() {
            Ok(fraction) if number.contains(['.', 'e']) || fraction.abs() >= 1e17 => format!("{fraction:e}{end}"),
            Ok(_) | Err(_) => part.to_owned(),
        }
    };
    parts.map(respell).collect()
}

/// All data, by whoever answers.
fn contents(mut ask: impl FnMut(&[&str]) -> Value) -> String {
    let mut text = String::new();
    for kind in ["s", "l", "h", "e", "z"] {
        for key in (0..3).map(|n| format!("{kind}{n}")) {
            let reads: [&[&str]; 6] = [
                &["TYPE", &key],
                &["GET", &key],
                &["LRANGE", &key, "0", "-1"],
                &["HGETALL", &key],
                &["SMEMBERS", &key],
                &["ZRANGE", &key, "0", "-1", "WITHSCORES"],
            ];
            for words in reads {
                let reply = ask(words);
                if !matches!(reply, Value::Error(_)) {
                    let shown = respelled(&show(&reply));
                    let mut parts: Vec<&str> = shown.trim_matches(['[', ']']).split(", ").collect();
                    if matches!(words[0], "HGETALL" | "SMEMBERS") {
                        parts.sort_unstable();
                    }
                    text += &format!("{} {}\n", words[..2].join(" "), parts.join(", "));
                }
            }
        }
    }
    text
}

#[test]
fn random_scripts_do_what_they_do_in_redis() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().expect("a number"));
    let (first, count) = (number("SEED").unwrap_or(1), number("SCRIPTS").unwrap_or(SHARE));
    let Some(mut peer) = Peer::start("scripts") else { return };
    let (mut ours, mut replica) = (Server::new(), Server::new());
    for seed in first..first + count {
        let mut rng = Rng::new(seed);
        let script = Author { rng: &mut rng }.script();
        let words = ["EVAL", &script, "1", "key", "arg", "12"];
        let theirs = ask(&mut peer, &words);
        let replied = ours.run_words(ours.first, &words);
        assert_eq!(respelled(&show(&replied)), respelled(&show(&theirs)), "SEED={seed}\n{script}");
        let effects = ours.take_stream();
        for command in values(&effects) {
            let Value::Array(words) = command else { panic!("no command: {command:?}") };
            let words: Vec<&[u8]> = words.iter().filter_map(Value::as_bytes).collect();
            let reply = replica.run_words(replica.first, &words);
            assert!(!matches!(reply, Value::Error(_)), "a replica refuses {words:?}: {reply:?}\nSEED={seed}\n{script}");
        }
        if seed % PROGRAM == 0 {
            let data = contents(|words| ours.run_words(ours.first, words));
            let others = [
                ("Redis's", contents(|words| ask(&mut peer, words))),
                ("a replica's", contents(|words| replica.run_words(replica.first, words))),
            ];
            for (whose, other) in others {
                let differing = data.lines().zip(other.lines()).find(|(a, b)| a != b);
                assert!(data == other, "ours and {whose} before SEED={seed}: {differing:?}");
            }
            for command in ["FLUSHALL", "SCRIPT FLUSH"] {
                let words: Vec<&str> = command.split(' ').collect();
                ask(&mut peer, &words);
                ours.run_words(ours.first, &words);
                replica.run_words(replica.first, &words);
            }
            ours.take_stream();
        }
    }
}
