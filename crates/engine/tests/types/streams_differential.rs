//! Random stream commands, some of them mangled, go to the engine and to a real Redis.
//!
//! Replies must be the same. Every few hundred commands the whole state (`XINFO STREAM … FULL`, `DEBUG DIGEST`) is
//! compared with Redis's, with that of a second Redis that has replayed our effects, and after a trip through `DUMP` and `RESTORE`.
//! `STREAM_STEPS` sets the number of commands for each of the four runs.
//!
//! Where Redis 7.0 differs from 7.2, which we follow, the code says so.

use crate::support::peer::Peer;
use crate::support::{Server, show, values, words};
use crate::types::every_type::{assert_same_digest, rewritten};
use base::rng::Rng;
use resp::Value;

const KEYS: [&str; 2] = ["s0", "s1"];

/// Weights and templates. `a|b` is a choice, `_` a space inside one; see [`Generator::word`] for the words with `$`.
const TEMPLATES: &[(u64, &str)] = &[
    (50, "XADD $K ||||NOMKSTREAM $NEW f_$V|f_$V|f_$V_7_$V|$V_$V"),
    (6, "XADD $K MAXLEN_$L|MAXLEN_~_$L|MINID_~_$I|MAXLEN_~_$L_LIMIT_$N|MINID_=_$I $NEW f $V"),
    (4, "XTRIM $K MAXLEN_$L|MINID_$I|MAXLEN_~_$L|MINID_~_$I |||LIMIT_$N"),
    (10, "XDEL $K $I |$I_$I"),
    (2, "XSETID $K $I|$NEW |ENTRIESADDED_$L |MAXDELETEDID_$I"),
    (1, "XLEN|TYPE|OBJECT_ENCODING $K"),
    (10, "XRANGE|XREVRANGE $K $B $B |COUNT_$N"),
    (5, "XREAD |COUNT_$N STREAMS $K_$I|$K_$K_$I_$I|$K_$"),
    (6, "XGROUP CREATE $K $G $I|0|$ |MKSTREAM ||ENTRIESREAD_$N"),
    (2, "XGROUP SETID $K $G $I|$|- |ENTRIESREAD_$N"),
    (1, "XGROUP DESTROY $K $G"),
    (2, "XGROUP CREATECONSUMER|DELCONSUMER $K $G $C"),
    (15, "XREADGROUP GROUP $G $C |COUNT_$N|COUNT_1 |||NOACK STREAMS $K_>|$K_>|$K_$K_>_>"),
    (4, "XREADGROUP GROUP $G $C |COUNT_$N STREAMS $K 0|$I"),
    (6, "XACK $K $G $I |$I_$I"),
    (6, "XPENDING $K $G |$B_$B_$N|-_+_9_$C|IDLE_3000000_-_+_9"),
    (8, "XCLAIM $K $G $C 0|3000000 $I |$I_$I |IDLE_5000000|TIME_-7 |RETRYCOUNT_$N |FORCE |JUSTID |||LASTID_$I"),
    (4, "XAUTOCLAIM $K $G $C 0|3000000 $B |COUNT_$N |JUSTID"),
    (8, "XINFO STREAM_$K|STREAM_$K_FULL|STREAM_$K_FULL_COUNT_$N|GROUPS_$K|CONSUMERS_$K_$G"),
    (1, "DEL_$K|COPY_s0_s1_REPLACE|RENAME_$K_$K|SET_other_v"),
];

const HOSTILE: &str = "|-1|0|0-0|0-*|-|(|(-|(0-0|$|>|~|=|other|5-|-5|5--1|0--01|+0-007| 0-1|1-2-3|1.5|18446744073709551616|\
    18446744073709551615-18446744073709551615|(18446744073709551615-18446744073709551615|-9223372036854775808|\
    COUNT|LIMIT|MAXLEN|STREAMS|NOACK|GROUP|IDLE|MKSTREAM|FULL";

struct Generator {
    rng: Rng,
    /// The milliseconds of the newest id.
    ms: u64,
}

impl Generator {
    fn choose<'a>(&mut self, choices: &'a str) -> &'a str {
        choices.split('|').nth(self.rng.below(choices.split('|').count() as u64) as usize).unwrap()
    }

    fn word(&mut self, word: &str) -> String {
        match word {
            "$K" => self.choose("s0|s0|s1").into(),
            "$G" => self.choose("g|g|12").into(),
            "$C" => self.choose("ann|bob|7").into(),
            "$N" => self.rng.below(7).to_string(),
            "$L" => self.rng.below(60).to_string(),
            "$V" if self.rng.below(20) == 0 => "x".repeat(self.rng.below(5000) as usize),
            "$V" => self.choose("|v|5|-70000|05|9223372036854775807|some longer text").into(),
            "$NEW" => {
                self.ms += self.rng.below(2);
                self.ms.to_string() + self.choose("-*|-*|-*|-*|-*||-2|-18446744073709551615")
            }
            "$I" => {
                let reach = 2 << self.rng.below(6);
                format!("{}{}", self.ms - self.rng.below(reach), self.choose("|-0|-1|-2"))
            }
            "$B" if self.rng.below(3) == 0 => self.choose("-|+").into(),
            "$B" => format!("{}{}", self.choose("||("), self.word("$I")),
            _ => word.into(),
        }
    }

    fn request(&mut self) -> Vec<String> {
        let weighted = TEMPLATES.iter().flat_map(|(weight, template)| (0..*weight).map(move |_| *template));
        let template = weighted.clone().nth(self.rng.below(weighted.count() as u64) as usize).unwrap();
        let mut request = Vec::new();
        for choices in template.split(' ') {
            let chosen = self.choose(choices).split('_').filter(|word| !word.is_empty());
            request.extend(chosen.map(|word| self.word(word)));
        }
        if template.starts_with('X') && self.rng.below(8) == 0 {
            let at = 1 + self.rng.below(request.len() as u64 - 1) as usize;
            match self.rng.below(4) {
                0 => request.truncate(at),
                1 => request.insert(at + 1, self.choose(HOSTILE).into()),
                _ => request[at] = self.choose(HOSTILE).into(),
            }
        }
        request
    }
}

/// A reply without what depends on the clock or on Redis's version. Times are rounded to the 1000 s.
fn essence(value: &Value, now_ms: i64) -> String {
    // `grammars/stream_lag.rs` compares the last two with a newer Redis.
    const LEFT_OUT: [&str; 8] =
        ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time", "idle", "inactive", "entries-read", "lag"];
    let is_left_out = |name: &Value| LEFT_OUT.iter().any(|other| name.as_bytes() == Some(other.as_bytes()));
    let join = |items: Vec<&Value>| {
        let kept = items.chunks(2).filter(|pair| !is_left_out(pair[0])).flatten();
        kept.map(|item| essence(item, now_ms)).collect::<Vec<_>>().join(" ")
    };
    match value {
        Value::Array(items) => match &items[..] {
            [pending @ .., Value::Int(time), Value::Int(count)] => {
                let idle_ms = if *time > now_ms / 2 || pending.len() == 1 { now_ms - time } else { *time };
                let rounded = if idle_ms > now_ms / 2 { -1 } else { (idle_ms + 500_000) / 1_000_000 };
                format!("[{} {rounded} {count}]", join(pending.iter().collect()))
            }
            _ => format!("[{}]", join(items.iter().collect())),
        },
        Value::Map(pairs) => format!("{{{}}}", join(pairs.iter().flat_map(|(name, value)| [name, value]).collect())),
        // 7.2 names the command in this text.
        Value::Error(text) if text.starts_with(b"ERR Unbalanced") => "unbalanced".into(),
        other => show(other),
    }
}

fn ask<W: AsRef<[u8]>>(peer: &mut Peer, request: &[W]) -> Value {
    values(&peer.run(request)).remove(0)
}

struct Run {
    ours: Server,
    redis: Peer,
    /// The Redis that replays our effects.
    replica: Peer,
}

impl Run {
    fn step(&mut self, request: &[String]) {
        let Run { ours, redis, replica } = self;
        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        ours.engine.core.set_time(now_ms);
        ours.send(ours.first, request);
        let reply = ours.take_output(ours.first);
        // Only 7.2 has this check.
        if reply.ends_with(b"smaller than current max_deleted_entry_id\r\n") {
            return;
        }
        let mut theirs = redis.run(request);
        // 7.0 picks the wrong text when `ms-*` has run out of sequence numbers.
        if theirs.starts_with(b"-ERR Elements are too large") {
            theirs = b"-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n".into();
        }
        if reply != theirs {
            assert_eq!(essence(&values(&reply)[0], now_ms), essence(&values(&theirs)[0], now_ms), "{request:?}");
            assert!(
                reply[0] == b'-' || ["XINFO", "XPENDING"].contains(&&*request[0]),
                "{request:?}: the wrong kind of null"
            );
        }
        for effect in values(&ours.take_stream()) {
            let Value::Array(effect) = effect else { panic!("{effect:?} is not a command") };
            let effect: Vec<_> = effect.iter().map(|word| word.as_bytes().unwrap()).collect();
            assert_ne!(replica.run(&effect)[0], b'-', "an effect of {request:?}");
            // 7.0 creates a consumer only when it gets something.
            if effect.get(1) == Some(&&b"CREATECONSUMER"[..]) {
                redis.run(&effect);
            }
        }
        // Reading the history counts as a delivery, and is not replicated.
        let is_history = |id: &String| id != ">" && !id.starts_with("18446744073709551615");
        if request[0] == "XREADGROUP" && reply[0] != b'-' {
            let at = request.iter().rposition(|word| word == "STREAMS").unwrap() + 1;
            let (keys, ids) = request[at..].split_at((request.len() - at) / 2);
            for (key, id) in keys.iter().zip(ids).filter(|(_, id)| is_history(id)) {
                replica.run(&request[..at].iter().chain([key, id]).collect::<Vec<_>>());
            }
        }
    }

    fn compare_state(&mut self) {
        let Run { ours, redis, replica } = self;
        let now_ms = ours.engine.store().now_ms;
        assert_same_digest(ours, redis);
        assert_same_digest(ours, replica);
        for key in KEYS {
            let Value::Bulk(our_payload) = ours.run(&format!("DUMP {key}")) else { continue };
            let full = words(&format!("XINFO STREAM {key} FULL COUNT 0"));
            let expected = essence(&ask(redis, &full), now_ms);
            assert_eq!(essence(&ours.run_words(ours.first, &full), now_ms), expected);
            assert_eq!(essence(&ask(replica, &full), now_ms), expected, "after our effects");

            let their_payload = ask(redis, &["DUMP", key]);
            let restore = |payload| [b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"];
            assert_eq!(replica.run(&restore(&our_payload)), b"+OK\r\n");
            assert_eq!(essence(&ask(replica, &full), now_ms), expected, "from our payload");
            assert_eq!(show(&ours.run_words(ours.first, &restore(their_payload.as_bytes().unwrap()))), "+OK");
            assert_eq!(essence(&ours.run_words(ours.first, &full), now_ms), expected, "from Redis's payload");
        }
    }

    /// Rebuilds the second Redis from a rewrite.
    fn compare_rewrite(&mut self) {
        self.replica.run(&["FLUSHALL"]);
        rewritten(&self.ours).iter().for_each(|command| assert_ne!(self.replica.run(command)[0], b'-'));
        self.compare_state();
    }
}

#[test]
fn streams_behave_as_in_redis() {
    let steps = std::env::var("STREAM_STEPS").map_or(2000, |steps| steps.parse().unwrap());
    for (seed, protocol, entries, bytes) in [(1, "2", 3, 4096), (2, "3", 100, 150), (3, "2", 100, 4096), (4, "3", 7, 0)]
    {
        let Some((redis, replica)) = Peer::start("streams").zip(Peer::start("streams-replica")) else { return };
        let mut run = Run { ours: Server::new(), redis, replica };
        run.ours.configure(|c| (c.stream_node_max_entries.0, c.stream_node_max_bytes.0) = (entries, bytes));
        run.redis.run(&words(&format!("CONFIG SET stream-node-max-entries {entries} stream-node-max-bytes {bytes}")));
        run.replica.run(&words("CONFIG SET sanitize-dump-payload yes"));
        run.ours.run(&format!("HELLO {protocol}"));
        run.redis.run(&["HELLO", protocol]);
        run.replica.run(&["HELLO", protocol]);
        let mut generator = Generator { rng: Rng::new(seed), ms: 2_000_000 };
        for step in 1..=steps {
            let request = generator.request();
            // A mangled read of one stream's history and its new entries at once cannot be replayed in two parts.
            if request[0] != "XREADGROUP"
                || !request.ends_with(&[">".into()])
                || !request[request.len() - 2].contains('0')
                || KEYS.contains(&&*request[request.len() - 2])
            {
                run.step(&request);
            }
            if step % 200 == 0 {
                run.compare_state();
            }
            if step % 1000 == 0 {
                run.compare_rewrite();
                run.step(&["FLUSHALL".into()]);
            }
        }
    }
}
