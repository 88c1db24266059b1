//! Random writes, whose effects a real Redis replays as a replica does: it refuses none of them, and holds the same at the end.
//! Requests are spelled in every way that is accepted here: words twice, numbers in hexadecimal, ranges that have no order.
//!
//! A share runs with the tests. More of it: `PROGRAMS=1000 cargo test -p engine --test commands replicated_programs`; `SEED=n` begins elsewhere.

use crate::support::peer::{Connection, Peer};
use crate::support::{Server, show, sorted, values};
use base::num::parse_f64;
use base::rng::Rng;
use resp::{Value, parse_value};
use std::time::SystemTime;

/// Commands of a program; then both are compared.
const PROGRAM: usize = 25;

/// `$s $l $h $e $z` is a key that mostly holds a string, list, hash, set or sorted set, `$d` one that anything is stored under; `$m` is a
/// member, `$n` a number, `$i` an index, `$b` a bound of scores, `$x` one of members.
const SHAPES: &[&str] = &[
    "SET $s $m",
    "SET $s $n EX 100 NX GET",
    "SET $s $m XX KEEPTTL",
    "GETEX $s PERSIST",
    "MSET $s $m $s $n",
    "MSETNX $s $m $d $n",
    "APPEND $s $m",
    "SETRANGE $s $i $m",
    "INCRBY $s $i",
    "INCRBYFLOAT $s $n",
    "GETDEL $s",
    "LPUSH $l $m $m $n",
    "RPUSH $l $m $m $m",
    "LINSERT $l BEFORE $m $m",
    "LSET $l $i $m",
    "LREM $l $i $m",
    "LTRIM $l $i $i",
    "LMOVE $l $l LEFT RIGHT",
    "LMOVEM $l $l LEFT LEFT COUNT $i OBO",
    "LMOVEM $l $l RIGHT RIGHT COUNT $i BULK",
    "LMOVEM $l $l RIGHT LEFT EXACTLY $i OBO",
    "LMOVEM $l $d LEFT RIGHT COUNT $i BULK",
    "LMPOP 2 $l $l LEFT COUNT 2",
    "LPOP $l $i",
    "RPOPLPUSH $l $l",
    "HSET $h $m $m $m $n",
    "HSETNX $h $m $m",
    "HINCRBY $h $m $i",
    "HINCRBYFLOAT $h $m $n",
    "HDEL $h $m $m",
    "SADD $e $m $m $n",
    "SREM $e $m $m",
    "SPOP $e",
    "SPOP $e $i",
    "SMOVE $e $e $m",
    "SINTERSTORE $d $e $e",
    "SUNIONSTORE $d $e $e",
    "SDIFFSTORE $d $e $e",
    "ZADD $z $n $m",
    "ZADD $z $n $m $n $m $n $m",
    "ZADD $z XX CH $n $m",
    "ZADD $z GT CH $n $m",
    "ZADD $z NX INCR $n $m",
    "ZINCRBY $z $n $m",
    "ZREM $z $m $m",
    "ZPOPMIN $z $i",
    "ZMOVE $z $z MAX COUNT $i",
    "ZMOVE $z $d BYSCORE $b $b",
    "ZMOVEMEMBER $z $z NX MEMBERS 2 $m $m",
    "ZMPOP 2 $z $z MAX COUNT 2",
    "ZREMRANGEBYRANK $z $i $i",
    "ZREMRANGEBYSCORE $z $b $b",
    "ZREMRANGEBYLEX $z $x $x",
    "ZRANGESTORE $d $z $i $i REV",
    "ZRANGESTORE $d $z $b $b BYSCORE LIMIT $i $i",
    "ZRANGESTORE $d $z $b $b BYSCORE REV",
    "ZRANGESTORE $d $z $x $x BYLEX",
    "ZRANGESTORE $z $z $x $x BYLEX REV LIMIT 0 $i",
    "ZUNIONSTORE $d 2 $z $e WEIGHTS $n $n AGGREGATE MAX",
    "ZINTERSTORE $d 2 $z $z WEIGHTS $n $n",
    "ZDIFFSTORE $d 2 $z $z",
    "SORT $e ALPHA DESC LIMIT 0 $i STORE $d",
    "SORT $z BY nosort STORE $d",
    "COPY $z $d REPLACE",
    "RENAME $d $d",
    "EXPIRE $d 1000 NX",
    "EXPIRE $s -1",
    "PERSIST $d",
    "DEL $s",
    "UNLINK $d $l",
];

fn fill(shape: &str, rng: &mut Rng) -> Vec<Vec<u8>> {
    let pick = |rng: &mut Rng, of: &[&str]| of[rng.below(of.len() as u64) as usize].as_bytes().to_vec();
    let mut words: Vec<Vec<u8>> = shape
        .split(' ')
        .map(|word| match word.strip_prefix('$') {
            None => word.as_bytes().to_vec(),
            Some("m") if rng.below(20) == 0 => vec![b'y'; rng.below(100) as usize],
            Some("m") => format!("m{}", rng.below(12)).into_bytes(),
            Some("n") => pick(rng, &["1", "2", "-3.5", "1e2", "+4", "0x10", "-0X1.8p1", "inf", "5.", ".25", "0"]),
            Some("i") => (rng.below(9) as i64 - 3).to_string().into_bytes(),
            Some("b") => pick(rng, &["-inf", "+inf", "1", "(2", "0x10", "(-0x3", " 2", "", "1e400", "16\0x", "(100"]),
            Some("x") => pick(rng, &["-", "+", "[m1", "(m2", "[m5", "(m9", "[y"]),
            Some(key) => format!("{key}{}", rng.below(3)).into_bytes(),
        })
        .collect();
    let at = 1 + rng.below(words.len() as u64 - 1) as usize;
    match rng.below(24) {
        0 => words.insert(at, words[at].clone()),
        1 => words.push(words[words.len() - 1].clone()),
        2 => words[at].make_ascii_lowercase(),
        3 => words.truncate(at + 1),
        _ => {}
    }
    words
}

fn line(words: &[Vec<u8>]) -> String {
    words.iter().map(|word| format!("\"{}\"", word.escape_ascii())).collect::<Vec<_>>().join(" ")
}

/// The texts of a reply, scores as their values.
fn normal(value: Value, is_zset: bool) -> Value {
    match value {
        Value::Array(values) if is_zset => {
            let scores = values.into_iter().enumerate().map(|(i, value)| match value {
                Value::Bulk(text) if i % 2 == 1 => Value::Double(parse_f64(&text).expect("a score is a number")),
                member => member,
            });
            Value::Array(scores.collect())
        }
        other => other,
    }
}

/// What is under a key, as text, by a function that runs requests.
fn held(key: &[u8], mut run: impl FnMut(&[&[u8]]) -> Value) -> String {
    let kind = show(&run(&[b"TYPE", key]));
    let text = match &kind[..] {
        "+string" => show(&run(&[b"GET", key])),
        "+list" => show(&run(&[b"LRANGE", key, b"0", b"-1"])),
        "+set" => show(&sorted(run(&[b"SMEMBERS", key]))),
        "+zset" => show(&normal(run(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]), true)),
        "+hash" => {
            let fields = sorted(run(&[b"HKEYS", key]));
            let Value::Array(names) = &fields else { panic!("fields are {fields:?}") };
            let values = names.iter().map(|name| run(&[b"HGET", key, name.as_bytes().expect("a name is a string")]));
            show(&fields) + &values.map(|value| show(&value)).collect::<String>()
        }
        _ => String::new(),
    };
    let expires = !show(&run(&[b"PTTL", key])).starts_with('-');
    format!("{kind} {text} {}", if expires { "expires" } else { "" })
}

struct Pair {
    ours: Server,
    link: Connection,
    reader: Connection,
    _replica: Peer,
}

impl Pair {
    /// Runs a request and lets the replica replay what it passes on. What the replica says of it if that is an error.
    fn run(&mut self, words: &[Vec<u8>]) -> Option<String> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is after 1970");
        self.ours.engine.core.set_time(now.as_millis() as i64);
        self.ours.send(self.ours.first, words);
        self.ours.take_output(self.ours.first);
        let effects = self.ours.take_stream();
        values(&effects).into_iter().find_map(|effect| {
            let Value::Array(words) = effect else { panic!("the stream holds commands, not {effect:?}") };
            let words: Vec<_> = words.iter().map(|word| word.as_bytes().expect("words are strings").to_vec()).collect();
            let reply = parse_value(&self.link.run(&words)).expect("replies are well-formed").expect("there is one").0;
            let is_error = show(&reply).contains("-ERR") || show(&reply).contains("-WRONGTYPE");
            is_error.then(|| format!("{} is answered by {}", line(&words), show(&reply)))
        })
    }

    /// The first key that is not the same on both sides.
    fn difference(&mut self) -> Option<String> {
        let keys = ["s", "l", "h", "e", "z", "d"].iter().flat_map(|kind| (0..3).map(move |n| format!("{kind}{n}")));
        keys.into_iter().find_map(|key| {
            let first = self.ours.first;
            let ours = held(key.as_bytes(), |words| self.ours.run_words(first, words));
            let theirs = held(key.as_bytes(), |words| values(&self.reader.run(words)).remove(0));
            (ours != theirs).then(|| format!("{key}\n  ours    {ours}\n  replica {theirs}"))
        })
    }
}

#[test]
fn a_replica_of_redis_takes_all_that_random_writes_pass_on_and_holds_the_same() {
    let Some(replica) = Peer::start("replays") else { return };
    let mut pair = Pair { ours: Server::new(), link: replica.another(), reader: replica.another(), _replica: replica };
    let of = |name: &str, otherwise| std::env::var(name).ok().and_then(|n| n.parse().ok()).unwrap_or(otherwise);
    let first_seed: u64 = of("SEED", 1);
    for seed in first_seed..first_seed + of("PROGRAMS", 400) {
        let mut rng = Rng::new(seed);
        let mut history = Vec::new();
        pair.run(&[b"FLUSHALL".to_vec()]);
        for _ in 0..PROGRAM {
            let words = fill(SHAPES[rng.below(SHAPES.len() as u64) as usize], &mut rng);
            history.push(line(&words));
            let refused = pair.run(&words);
            assert!(refused.is_none(), "seed {seed}: {}\n{}", line(&words), refused.unwrap_or_default());
        }
        let difference = pair.difference();
        assert!(difference.is_none(), "seed {seed}:\n{}\n{}", history.join("\n"), difference.unwrap_or_default());
    }
}
