//! Programs of commands as text. Any bytes are a program.
//!
//! Text keeps its meaning when commands are added, so a corpus stays useful and a finding can be read. Each line is a step:
//!
//! ```text
//! SET k a%20b x^300      a request: %NN is a byte, and ^300 repeats a word's text 300 times
//! ZADD z ...100 $ m$     the words after ...100 are repeated 100 times, up to a ; if there is one, and $ counts the rounds
//! RESTORE k 0 @list      @list is what DUMP returns for that key
//! :other                 the other client sends the following requests
//! :limit                 the current client logs in as a user who may use only some keys
//! :pass 1500             milliseconds pass, and the server does its periodic work
//! :skip 1500             milliseconds pass without that work, so expired keys and fields stay
//! :set NAME VALUE        one of the SETTINGS changes
//! :sync                  a full sync takes its snapshot; the next :sync, or the end of the program, reads it
//! :evict                 maxmemory-policy evicts one key
//! ```
//! The keys in [`SAMPLES`] are filled when a program first names them, so one line reaches any type and encoding.
//!
//! Limits: sizes are capped so that a run takes milliseconds. Nothing runs Lua: time stands still here, so an endless script would never
//! be stopped.

use crate::engine::server_commands;

/// The most lines of a program.
const LINES_MAX: usize = 200;
/// The most rounds of `...N`.
const ROUNDS_MAX: usize = 600;
/// The most repetitions of `^N`.
const REPEATS_MAX: usize = 9000;
/// A program ends when its words add up to this many bytes, each counted with [`WORD_BYTES`] more.
const BYTES_MAX: usize = 100_000;
const WORD_BYTES: usize = 25;
/// Counts with which `SRANDMEMBER` and its like rightly reply with up to gigabytes.
const HUGE_COUNTS: std::ops::Range<i64> = -(1 << 28)..-2000;

/// Keys that exist as soon as they are named: the group of commands that each is for, its name, and the lines that fill it.
/// Those named `:mixed` are packed and have elements of every width that the encoding distinguishes.
pub(super) const SAMPLES: &[(&str, &str, &str)] = &[
    ("string", "text", "SET text hello"),
    ("string", "int", "SET int 10"),
    ("string", "text:ttl", "SET text:ttl 1.5 PX 1000"),
    ("string", "text:long", "SET text:long ab^600"),
    // No command is in this group, so the mutator rarely names its keys: a run with them takes ten times as long.
    ("slow", "text:chunks", "SETRANGE text:chunks 262140 abcdefgh"),
    ("slow", "keys", "MSET keys 1 ...100 k$ $"),
    ("slow", "keys:ttl", "MSETEX 70 keys:ttl 1 ...69 m$ $ ; PX 1000"),
    ("list", "list", "RPUSH list m0 1 m1 m0 -70000"),
    ("list", "list:ttl", "RPUSH list:ttl 1\nPEXPIRE list:ttl 1000"),
    ("list", "list:big", "RPUSH list:big ...8 m$ $ x^2500"),
    ("list", "list:mixed", "RPUSH list:mixed 1 300 5000 -70000 10000000 5000000000 m0 x^64 x^130 x^4100 ^0"),
    ("set", "set", "SADD set m0 m1 m2 1"),
    ("set", "set:ints", "SADD set:ints 0 1 2 300"),
    ("set", "set:ttl", "SADD set:ttl m0\nPEXPIRE set:ttl 1000"),
    ("set", "set:table", "SADD set:table m0 m1 1 x^65"),
    ("set", "set:big", "SADD set:big x^65 ...40 m$ $"),
    ("set", "set:longs", "SADD set:longs 1 -70000 5000000000"),
    (
        "set",
        "set:mixed",
        ":set set-max-listpack-value 9000\nSADD set:mixed 1 300 5000 -70000 10000000 5000000000 m0 x^64 x^130 x^4100 ^0",
    ),
    ("hash", "hash", "HSET hash m0 1 m1 a 1 1.5"),
    ("hash", "hash:ttl", "HSET hash:ttl m0 1\nPEXPIRE hash:ttl 1000"),
    ("hash", "hash:fields", "HSET hash:fields m0 1 m1 a m2 b\nHPEXPIRE hash:fields 1000 FIELDS 2 m0 m1"),
    ("hash", "hash:table", "HSET hash:table m0 1 m1 x^65 1 1.5"),
    ("hash", "hash:big", "HSET hash:big a x^65 ...80 m$ $"),
    (
        "hash",
        "hash:mixed",
        ":set hash-max-listpack-value 9000\n\
         HSET hash:mixed 1 300 5000 -70000 10000000 5000000000 m0 x^64 x^130 x^4100 x^4100 1 5000000000 ^0",
    ),
    (
        "hash",
        "hash:due",
        "HSET hash:due m2 b ...20 m$ $\nHPEXPIRE hash:due 1 FIELDS 20 ...20 m$\nHSET hash:due m1 1\n:skip 2",
    ),
    ("sorted_set", "zset", "ZADD zset 1 m0 1.5 m1 5 1 inf m2"),
    ("sorted_set", "zset:lex", "ZADD zset:lex 0 a 0 m0 0 m1 0 1"),
    ("sorted_set", "zset:ttl", "ZADD zset:ttl 1 m0\nPEXPIRE zset:ttl 1000"),
    ("sorted_set", "zset:tree", "ZADD zset:tree 0 x^65 0 m0 1.5 m1 5 1"),
    ("sorted_set", "zset:big", "ZADD zset:big 0 x^65 ...130 $ m$"),
    (
        "sorted_set",
        "zset:mixed",
        ":set zset-max-listpack-value 9000\n\
         ZADD zset:mixed -70000 1 0 300 0.1 5000 1 -70000 300 10000000 5000 5000000000 10000000 m0 5000000000 x^64 1e17 x^130 inf x^4100",
    ),
    ("bitmap", "bits", "SET bits %ff%00%a5^15"),
    ("hyperloglog", "hll", "PFADD hll m0 m1 m2"),
    ("hyperloglog", "hll:dense", "PFADD hll:dense m0 a\nPFDEBUG TODENSE hll:dense"),
    ("geo", "geo", "GEOADD geo 1 1 m0 1.5 2 m1 -179.9 85 m2"),
    ("stream", "stream", "XADD stream 1-1 m0 1\nXADD stream 2-0 m0 a\nXADD stream 3-0 m1 1 m2 2"),
    (
        "stream",
        "stream:read",
        "XADD stream:read 1-1 m0 1\nXADD stream:read 2-0 m0 a\nXADD stream:read 3-0 m1 1\n\
         XGROUP CREATE stream:read g 0\nXREADGROUP GROUP g c COUNT 2 STREAMS stream:read >",
    ),
    (
        "stream",
        "stream:tokens",
        "XADD stream:tokens 1-1 m0 1\nXADD stream:tokens 2-0 m0 a\nXADD stream:tokens IDMP m0 m1 * m1 1\n\
         XGROUP CREATE stream:tokens g 0\nXREADGROUP GROUP g c STREAMS stream:tokens >\nXNACK stream:tokens g FAIL IDS 2 2-0 1-1",
    ),
    (
        "stream",
        "stream:mixed",
        ":set stream-node-max-entries 2\nXADD stream:mixed 1-1 1 300 5000 -70000 x^130 x^64\n\
         XADD stream:mixed 2-0 10000000 5000000000\nXADD stream:mixed 3-0 m0 x^4100\nXADD stream:mixed 5000000000-70000 m0 1\n\
         XGROUP CREATE stream:mixed g 0\nXREADGROUP GROUP g d COUNT 3 STREAMS stream:mixed >\nXDEL stream:mixed 2-0",
    ),
];

/// Numbers that make good counts, indices and limits, with spaces between them.
pub(super) const SMALL: &str = "0 0 1 1 2 3 -1 -1 -2 5 10 100";

/// Settings that a program may change, and values for the mutator. Low limits let small values meet every encoding.
/// `hll-sparse-max-bytes` is not one: it changes the bytes of a string, so a replica must have the same value.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("hash-max-listpack-entries", SMALL),
    ("hash-max-listpack-value", SMALL),
    ("set-max-intset-entries", SMALL),
    ("set-max-listpack-entries", SMALL),
    ("set-max-listpack-value", SMALL),
    ("zset-max-listpack-entries", SMALL),
    ("zset-max-listpack-value", SMALL),
    ("list-max-listpack-size", SMALL),
    ("stream-node-max-entries", SMALL),
    ("stream-node-max-bytes", SMALL),
    ("notify-keyspace-events", "KEA KEAmn Ex Kg"),
    (
        "maxmemory-policy",
        "allkeys-lfu volatile-lfu allkeys-lru volatile-lru allkeys-random volatile-random volatile-ttl",
    ),
    ("rdb-dialect", "valkey"),
    ("slowlog-log-slower-than", "0"),
    ("tracking-table-max-keys", SMALL),
];

/// One step of a program.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The current client sends a request.
    Send(Vec<Vec<u8>>),
    /// A request that fills one of the [`SAMPLES`].
    Fill(Vec<Vec<u8>>),
    /// The other client becomes the current one.
    Other,
    /// The current client logs in as a user who may use only some keys.
    Limit,
    /// Time passes: milliseconds.
    Pass(u32),
    /// Time passes, and nothing expires actively: milliseconds.
    Skip(u32),
    /// A setting gets a value.
    Set(&'static str, Vec<u8>),
    /// A full sync takes its snapshot, or reads the one that it holds.
    Sync,
    /// The server evicts one key.
    Evict,
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// The bytes that a word stands for, in this round of a repetition.
fn expand(word: &[u8], round: Option<usize>) -> Vec<u8> {
    let (mut bytes, mut rest) = (Vec::with_capacity(word.len()), word);
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        let escaped = || u8::from_str_radix(std::str::from_utf8(after.get(..2)?).ok()?, 16).ok();
        if byte == b'%'
            && let Some(byte) = escaped()
        {
            bytes.push(byte);
            rest = &after[2..];
        } else if byte == b'^'
            && let Some(times) = number::<usize>(after)
        {
            return bytes.repeat(times.min(REPEATS_MAX));
        } else if let (b'$', Some(round)) = (byte, round) {
            bytes.extend_from_slice(itoa::Buffer::new().format(round).as_bytes());
        } else {
            bytes.push(byte);
        }
    }
    bytes
}

/// The words of a line; `None` when they use up the `budget` of bytes.
fn words(line: &[u8], budget: &mut usize) -> Option<Vec<Vec<u8>>> {
    let written: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let mark = (1..written.len()).find_map(|at| Some((at, number::<usize>(written[at].strip_prefix(b"...")?)?)));
    let (at, rounds) = mark.unwrap_or((written.len(), 0));
    let once = written[..at].iter().map(|word| expand(word, None));
    let mut parts = written.get(at + 1..).unwrap_or_default().splitn(2, |word| *word == b";");
    let (repeated, last) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let round = |round| repeated.iter().map(move |word| expand(word, Some(round)));
    let last = last.iter().map(|word| expand(word, None));
    let spend = |word: Vec<u8>| {
        *budget = budget.checked_sub(word.len() + WORD_BYTES)?;
        Some(word)
    };
    once.chain((0..rounds.min(ROUNDS_MAX)).flat_map(round)).chain(last).map(spend).collect()
}

fn takes_too_long(request: &[Vec<u8>]) -> bool {
    let Some(command) = server_commands().find(&request[0]) else { return false };
    let is_huge = || request.get(2).and_then(|count| number(count)).is_some_and(|count| HUGE_COUNTS.contains(&count));
    command.spec.group == "scripting"
        || command.spec.name == "pfselftest"
        || (command.spec.name.contains("rand") && is_huge())
}

/// The step that the words of a line mean, if any. `request` makes the step of a request.
fn step(words: Vec<Vec<u8>>, request: fn(Vec<Vec<u8>>) -> Step) -> Option<Step> {
    match (&words[0][..], &words[1..]) {
        (b":other", _) => Some(Step::Other),
        (b":limit", _) => Some(Step::Limit),
        (b":sync", _) => Some(Step::Sync),
        (b":evict", _) => Some(Step::Evict),
        (b":pass", [ms]) => number(ms).map(Step::Pass),
        (b":skip", [ms]) => number(ms).map(Step::Skip),
        (b":set", [name, value]) => {
            let (name, _) = SETTINGS.iter().find(|(known, _)| known.as_bytes() == name)?;
            Some(Step::Set(name, value.clone()))
        }
        _ => (!takes_too_long(&words)).then(|| request(words)),
    }
}

/// The steps of a program.
pub(super) fn program(text: &[u8]) -> Vec<Step> {
    let (mut steps, mut budget, mut unfilled) = (Vec::new(), BYTES_MAX, SAMPLES.to_vec());
    for line in text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).take(LINES_MAX) {
        for word in line.split(|byte| matches!(byte, b' ' | b'@')) {
            if let Some(at) = unfilled.iter().position(|(_, key, _)| key.as_bytes() == word) {
                let (_, _, lines) = unfilled.swap_remove(at);
                steps.extend(lines.lines().filter_map(|line| step(words(line.as_bytes(), &mut budget)?, Step::Fill)));
            }
        }
        let Some(words) = words(line, &mut budget) else { break };
        steps.extend(step(words, Step::Send));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorthands_are_expanded_and_a_sample_is_filled_once() {
        let words = |text: &str| text.split(',').map(Vec::from).collect();
        let expected = [
            Step::Fill(words("SET,int,10")),
            Step::Send(words("MSET,int,a b,k0,xxx,k1,xxx,$,1")),
            Step::Pass(5),
            Step::Send(words("GET,int")),
        ];
        assert_eq!(program(b"MSET int a%20b ...2 k$ x^3 ; $ 1\n:pass 5\nEVAL x 0\nGET int\n"), expected);
    }
}
