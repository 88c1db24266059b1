//! Reads on a worker, beside an engine that runs everything itself. The test is the worker, so it chooses when a read runs and ends.

use crate::support::{START_MS, Server, words};
use engine::clients::ClientKey;
use engine::clients::big_reads::WAITING_MAX;
use engine::engine::big_reads::{BigRead, Finish, Limit, Unanswered};
use engine::engine::{Action, Flow};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use spec::Flags;
use std::collections::BTreeSet;

/// `#` stands for a digit, which the test draws.
const READS: &[&str] = &[
    "KEYS *",
    "KEYS ?#",
    "HGETALL h#",
    "HGETALL s#",
    "HKEYS h#",
    "HVALS h#",
    "SMEMBERS s#",
    "SINTER s# s#",
    "SINTER s# h#",
    "SINTERCARD 2 s# s#",
    "SINTERCARD 2 s# s# LIMIT #",
    "SUNION s# s#",
    "SUNION s0 s1 s2 s3 s4 s5",
    "SDIFF s# s# s#",
    "LRANGE l# 0 -1",
    "LRANGE l# # -#",
    "LRANGE l# 0 x",
    "ZRANGE z# 0 -1 WITHSCORES",
    "ZRANGE z# +inf # BYSCORE REV LIMIT # 100",
    "ZREVRANGE z# # -1",
    "ZRANGEBYSCORE z# (# +inf",
    "ZREVRANGEBYSCORE z# +inf # WITHSCORES",
    "ZRANGEBYLEX z# - +",
    "ZREVRANGEBYLEX z# + -",
    "ZUNION 2 z# s# WEIGHTS 2 3 WITHSCORES",
    "ZINTER 2 z# z# AGGREGATE MAX WITHSCORES",
    "ZDIFF 2 z# z#",
    "ZINTERCARD 2 z# s#",
    "ZINTERCARD 2 z# s# LIMIT #",
];

const WRITES: &[&str] = &[
    "HSET h# f# # g## ##",
    "HDEL h# f#",
    "HPEXPIRE h# 1# FIELDS 2 f# m#",
    "SADD s# m# m## #",
    "SREM s# m# m#",
    "RPUSH l# # ## ###",
    "LPOP l# #",
    "LSET l# # new",
    "ZADD z# # m# ## m##",
    "ZREMRANGEBYRANK z# 0 #",
    "PEXPIRE h# 1#",
    "PEXPIRE s# 1#",
    "PEXPIRE l# 1#",
    "PEXPIRE z# 1#",
    "DEL h# s# l# z#",
    "SET s# string",
    "RENAME z# z#",
    "COPY s# s# REPLACE",
    "SWAPDB 0 1",
    "FLUSHALL",
];

#[derive(Clone, Debug)]
enum Step {
    Read(String),
    Write(String),
    /// Gives the keys with this digit so many elements.
    Fill(u8, usize),
    Pass(i64),
    /// The worker runs one of the reads that wait.
    Work(Index),
    /// The reader stops sending, and gets the first byte of its reply.
    HalfClose,
}

fn line_of(shapes: &'static [&'static str]) -> impl Strategy<Value = String> {
    (select(shapes), prop::collection::vec(0..6u8, 8)).prop_map(|(shape, mut digits)| {
        shape.chars().map(|c| if c == '#' { char::from(b'0' + digits.pop().unwrap()) } else { c }).collect()
    })
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => line_of(READS).prop_map(Step::Read),
        8 => line_of(WRITES).prop_map(Step::Write),
        2 => (0..6u8, select(&[5, 40, 300, 1100][..])).prop_map(|(digit, count)| Step::Fill(digit, count)),
        2 => (1..12i64).prop_map(Step::Pass),
        3 => any::<Index>().prop_map(Step::Work),
        1 => Just(Step::HalfClose),
    ]
}

fn fill(server: &mut Server, digit: u8, count: usize) {
    let numbered = |shape: &str| (0..count).map(|i| shape.replace('#', &i.to_string())).collect::<String>();
    for (start, shape) in [("HSET h", " m# #"), ("SADD s", " m#"), ("RPUSH l", " #"), ("ZADD z", " # m#")] {
        server.run(&format!("{start}{digit}{}", numbered(shape)));
    }
}

/// An engine that always has a free worker.
fn with_workers(threshold: i64) -> Server {
    let mut server = Server::new();
    server.engine.workers.enable_big_reads(&mut server.engine.core, usize::MAX);
    server.configure(|config| config.big_read_threshold.0 = threshold);
    server
}

/// Sends a request that must be left to a worker.
#[track_caller]
fn admit(server: &mut Server, client: ClientKey, line: &str) -> BigRead {
    assert_eq!(server.send(client, &words(line)), Flow::Blocked, "{line}");
    server.engine.workers.take_big_reads().pop().unwrap()
}

fn work(server: &mut Server, mut read: BigRead) -> Finish {
    server.engine.workers.finish_big_read(&mut server.engine.core, read.id(), read.run(), 0)
}

/// What the two engines have done besides replying.
fn effects(server: &mut Server) -> impl PartialEq + std::fmt::Debug + use<> {
    let stats = server.engine.store().stats.clone();
    (server.effects(), server.events(), [stats.hits, stats.misses, stats.expired, stats.expired_fields])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// Each reader tracks its keys, so its output also shows that no invalidation overtakes a reply.
    #[test]
    fn a_worker_gives_the_reply_of_the_admission_whatever_is_written_meanwhile(
        steps in prop::collection::vec(step(), 1..120),
        is_resp3: bool,
        is_replica: bool,
    ) {
        let mut servers = [with_workers(3), Server::new()];
        for server in &mut servers {
            server.events();
            for digit in 0..6 {
                fill(server, digit, 8);
            }
            // A replica keeps what has expired, and hides it.
            server.engine.store_mut().is_replica = is_replica;
        }
        let (mut readers, mut waiting) = (Vec::new(), Vec::new());
        for step in steps {
            match &step {
                Step::Read(line) => {
                    let clients = servers.each_mut().map(|server| {
                        let client = server.client();
                        if is_resp3 {
                            server.speak_v3(client);
                            server.run_as(client, "CLIENT TRACKING ON");
                        }
                        server.send(client, &words(line));
                        client
                    });
                    readers.push((clients, line.clone()));
                    waiting.extend(servers[0].engine.workers.take_big_reads());
                }
                Step::Write(line) => {
                    let [ours, model] = servers.each_mut().map(|server| server.run(line));
                    prop_assert_eq!(ours, model);
                }
                Step::Fill(digit, count) => _ = servers.each_mut().map(|server| fill(server, *digit, *count)),
                Step::Pass(ms) => _ = servers.each_mut().map(|server| server.pass(*ms)),
                Step::Work(index) if !waiting.is_empty() => {
                    prop_assert_eq!(work(&mut servers[0], waiting.remove(index.index(waiting.len()))), Finish::Send);
                }
                Step::HalfClose if !waiting.is_empty() => _ = engine::engine::big_reads::begin_big_reply(&mut servers[0].engine.core, waiting[0].id().client),
                Step::Work(_) | Step::HalfClose => {}
            }
            let [ours, model] = servers.each_mut().map(effects);
            prop_assert_eq!(ours, model, "after {:?}", step);
        }
        for read in waiting {
            prop_assert_eq!(work(&mut servers[0], read), Finish::Send);
        }
        for (clients, line) in readers {
            let [ours, model] = [0, 1].map(|at| servers[at].take_output(clients[at]).escape_ascii().to_string());
            prop_assert_eq!(ours, model, "{}", line);
        }
        prop_assert_eq!(servers[0].engine.stats().commands_total, servers[1].engine.stats().commands_total);
        prop_assert_eq!(servers[0].engine.store().keyspace.snapshots_alive(), 0);
    }
}

#[test]
fn the_property_has_a_worker_run_every_command_with_the_flag() {
    let mut server = with_workers(3);
    let mut handed_over = BTreeSet::new();
    fill(&mut server, 0, 8);
    for shape in READS {
        let line = shape.replace('#', "0");
        if server.send(server.first, &words(&line)) == Flow::Blocked {
            handed_over.insert(line.split(' ').next().unwrap().to_lowercase());
            let read = server.engine.workers.take_big_reads().pop().unwrap();
            work(&mut server, read);
        }
    }
    let flagged = server.engine.core.table().iter_all().filter(|command| command.flags.has(Flags::BIG_READ));
    assert_eq!(handed_over, flagged.map(|command| command.spec.name.to_owned()).collect());
}

#[test]
fn only_the_elements_that_a_read_visits_count() {
    let mut server = with_workers(10);
    fill(&mut server, 0, 100);
    fill(&mut server, 1, 10);
    for line in ["LRANGE l0 0 9", "ZRANGE z0 0 99 BYSCORE LIMIT 5 10", "SINTERCARD 2 s0 s1", "HGETALL h1", "KEYS *"] {
        assert_eq!(server.send(server.first, &words(line)), Flow::Done, "{line}");
    }
    let client = server.first;
    admit(&mut server, client, "LRANGE l0 0 10");
}

#[test]
fn a_count_with_a_limit_is_big_only_if_its_first_elements_do_not_reach_the_limit() {
    for command in ["SINTERCARD", "ZINTERCARD"] {
        let mut server = with_workers(10);
        fill(&mut server, 0, 100);
        server.run("SADD others a b c d e f g h i j k l");
        server.check(&[(&format!("{command} 2 s0 s0 LIMIT 10"), "10")]);
        assert!(!server.engine.workers.has_big_reads());
        for rest in ["2 s0 s0 LIMIT 11", "2 s0 others LIMIT 1"] {
            let client = server.client();
            admit(&mut server, client, &format!("{command} {rest}"));
        }
    }
}

#[test]
fn transactions_scripts_and_clients_that_cannot_wait_read_on_the_event_loop() {
    let cases: [&[&str]; 6] = [
        &["MULTI", "SMEMBERS s0", "EXEC"],
        &["EVAL return(redis.call(ARGV[1],KEYS[1])) 1 s0 SMEMBERS"],
        &["CLIENT REPLY SKIP", "SMEMBERS s0"],
        &["HELLO 3", "SUBSCRIBE news", "SMEMBERS s0"],
        &["HELLO 3", "CLIENT TRACKING ON BCAST", "SMEMBERS s0"],
        &["CLIENT REPLY OFF", "SMEMBERS s0"],
    ];
    for lines in cases {
        let mut server = with_workers(3);
        fill(&mut server, 0, 8);
        for line in lines {
            assert_eq!(server.send(server.first, &words(line)), Flow::Done, "{lines:?}");
        }
        assert_eq!((server.engine.store().stats.hits, server.engine.workers.has_big_reads()), (1, false), "{lines:?}");
    }
}

#[test]
fn beyond_the_queue_a_read_runs_on_the_event_loop() {
    let mut server = with_workers(3);
    fill(&mut server, 0, 8);
    for _ in 0..WAITING_MAX {
        let client = server.client();
        admit(&mut server, client, "SINTERCARD 1 s0");
    }
    server.check(&[("SINTERCARD 1 s0", "8")]);
}

/// An engine with so many workers, of which one has a read. The data has changed since.
fn with_one_busy(workers: usize) -> (Server, BigRead) {
    let mut server = with_workers(3);
    server.engine.workers.enable_big_reads(&mut server.engine.core, workers);
    for digit in 0..6 {
        fill(&mut server, digit, 8);
    }
    let client = server.client();
    let read = admit(&mut server, client, "KEYS *");
    server.run("SET changed 1");
    (server, read)
}

#[test]
fn after_a_write_a_big_read_waits_for_a_free_worker_without_a_snapshot_or_an_effect() {
    for line in READS.iter().map(|shape| shape.replace('#', "0")).chain(["SUNION s0 missing".into()]) {
        let ((mut server, first), mut model) = (with_one_busy(1), with_one_busy(2).0);
        let is_big = model.send(model.first, &words(&line)) == Flow::Blocked;
        effects(&mut server);
        let before = effects(&mut server);
        assert_eq!(
            server.send(server.first, &words(&line)),
            if is_big { Flow::Postponed } else { Flow::Done },
            "{line}"
        );
        if !is_big {
            assert_eq!(server.take_output(server.first), model.take_output(model.first), "{line}");
            assert_eq!(server.engine.store().stats.hits, model.engine.store().stats.hits, "{line}");
            continue;
        }
        assert_eq!(effects(&mut server), before, "{line}");
        assert_eq!(
            (server.engine.store().keyspace.snapshots_alive(), server.engine.clients().awaiting_workers()),
            (1, 2)
        );
        work(&mut server, first);
        assert!(server.engine.actions().iter().any(|action| matches!(action, Action::ResumePostponed)));
        // The reads that have waited share one moment.
        for client in [server.first, server.client()] {
            admit(&mut server, client, &line);
        }
    }
}

#[test]
fn a_small_read_does_not_wait_for_a_busy_worker() {
    let (mut server, _read) = with_one_busy(1);
    server.check(&[("LRANGE l0 0 1", r#"["0", "1"]"#), ("SINTERCARD 2 s0 s1 LIMIT 2", "2"), ("HGETALL missing", "[]")]);
}

#[test]
fn a_client_that_has_left_cancels_its_read_and_the_next_in_its_place_gets_nothing_of_it() {
    let mut server = with_workers(3);
    fill(&mut server, 0, 8);
    let gone = server.client();
    let mut old = admit(&mut server, gone, "LRANGE l0 0 -1");
    let reply = old.run();
    server.engine.remove_client(gone);
    assert_eq!(old.run().unwrap_err(), Unanswered::Cancelled);
    let next = server.client();
    assert_eq!(next, gone);
    let new = admit(&mut server, next, "SINTERCARD 1 s0");
    assert_eq!(server.engine.workers.finish_big_read(&mut server.engine.core, old.id(), reply, 0), Finish::Nothing);
    assert_eq!(work(&mut server, new), Finish::Send);
    assert_eq!(server.shown_replies(next), ["8"]);
    assert_eq!(server.engine.stats().big_reads_cancelled, 1);
}

#[test]
fn a_reply_is_not_built_beyond_a_limit_that_closes_its_client() {
    let bytes = 200_000;
    for limit in [Limit::Output, Limit::ClientMemory] {
        let mut server = with_workers(3);
        server.run(&format!("RPUSH list{}", format!(" {}", "x".repeat(1000)).repeat(300)));
        server.configure(|config| match limit {
            Limit::Output => config.client_output_buffer_limit.0[0].hard_bytes = bytes,
            Limit::ClientMemory => config.maxmemory_clients.0 = bytes,
        });
        let client = server.first;
        let fitting = admit(&mut server, client, "LRANGE list 0 190");
        assert_eq!(work(&mut server, fitting), Finish::Send);
        assert_eq!(server.take_output(client).len(), "*191\r\n".len() + 191 * "$1000\r\n\r\n".len() + 191_000);
        let too_long = admit(&mut server, client, "LRANGE list 0 -1");
        assert_eq!(work(&mut server, too_long), Finish::Close(limit));
        assert_eq!(server.take_output(client), b"");
    }
}

#[test]
fn the_slow_log_has_the_time_of_the_worker_and_the_latency_events_do_not() {
    let mut server = with_workers(3);
    server.configure(|config| config.latency_monitor_threshold.0 = 1);
    fill(&mut server, 0, 8);
    let client = server.first;
    let mut read = admit(&mut server, client, "HGETALL h0");
    server.engine.workers.finish_big_read(&mut server.engine.core, read.id(), read.run(), 25_000_000);
    server.take_output(client);
    let entry = format!(r#"[[0, {}, 25000, ["HGETALL", "h0"], "127.0.0.1:1", ""]]"#, START_MS / 1000);
    server.check(&[("SLOWLOG GET", &entry), ("LATENCY LATEST", "[]")]);
}
