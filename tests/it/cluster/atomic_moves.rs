//! Atomic slot migration: moves under writers, streams that break, and nodes that die in the middle.

use super::traffic::{KeyWriter, PASSWORD};
use crate::support::certificates::Certificates;
use crate::support::client::{encoded, text, texts, words};
use crate::support::groups::nodes::{Nodes, flat, ok, run, view, wait_for};
use crate::support::load::{Load, Pace};
use crate::support::{BUS_OFFSET, Client, PATIENCE, Product, Server, have, holds_within, newest, wait_until};
use resp::Value;

/// The slot of the keys with the tag `{b}`, which node 0 has at first.
pub const SLOT: &str = "3300 3300";
/// No limit of a move is the subject unless a test says so, and a busy machine may exceed the default.
pub const PATIENT: [&str; 2] = ["--cluster-slot-migration-write-pause-timeout", "60000"];

pub fn begin(nodes: &Nodes, from: usize, to: usize, slots: &str) {
    ok(&nodes[from], &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {}", nodes.ids[to]));
}

/// A field of the node's newest job.
pub fn job(server: &Server, field: &str) -> String {
    let jobs = server.call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
    let pairs = jobs.elements().first().map(Value::pairs).unwrap_or_default();
    pairs.iter().find(|(name, _)| text(name) == field).map(|(_, value)| flat(value)).unwrap_or_default()
}

#[track_caller]
pub fn wait_for_state(server: &Server, state: &str) {
    let is_there = holds_within(PATIENCE, || job(server, "state") == state);
    assert!(is_there, "no job is {state}: {}\n{}", run(server, "CLUSTER GETSLOTMIGRATIONS"), server.log());
}

#[track_caller]
pub fn move_slots(nodes: &Nodes, from: usize, to: usize, slots: &str) {
    begin(nodes, from, to, slots);
    wait_for_state(&nodes[from], "success");
    wait_for_state(&nodes[to], "success");
    nodes.settle();
}

/// Waits until a node has so many keys in [`SLOT`], hidden ones included.
#[track_caller]
pub fn wait_for_keys(server: &Server, count: usize) {
    let keys = || run(server, "CLUSTER COUNTKEYSINSLOT 3300");
    assert!(holds_within(PATIENCE, || keys() == count.to_string()), "{} keys, not {count}:\n{}", keys(), server.log());
}

pub const FILLED: usize = 6;

/// Puts a key of each type into [`SLOT`].
pub fn fill(server: &Server) {
    let many: String = (0..200).map(|n| format!(" {n} m{n}")).collect();
    let lines = [
        "SET {b}string text PX 100000000",
        &format!("RPUSH {{b}}list{many}"),
        &format!("SADD {{b}}set{many}"),
        &format!("HSET {{b}}hash{many}"),
        &format!("ZADD {{b}}zset{many}"),
        "XADD {b}stream 1-1 f v",
        "XGROUP CREATE {b}stream group 0",
        "XREADGROUP GROUP group reader STREAMS {b}stream >",
    ];
    lines.iter().for_each(|line| assert!(!matches!(server.call(&words(line)), Value::Error(_)), "{line}"));
}

pub fn contents(server: &Server) -> Vec<String> {
    let lines =
        ["GET {b}string", "PEXPIRETIME {b}string", "LRANGE {b}list 0 -1", "SORT {b}set ALPHA", "HGET {b}hash 199"];
    let more = ["ZRANGE {b}zset 0 -1 WITHSCORES", "XRANGE {b}stream - +", "XPENDING {b}stream group"];
    lines.iter().chain(&more).map(|line| run(server, line)).collect()
}

#[track_caller]
fn assert_hidden(server: &Server) {
    // A replica may list the import just after its first keys.
    wait_for(server, "DBSIZE", "0");
    assert_eq!(["KEYS *", "SCAN 0 COUNT 1000", "RANDOMKEY"].map(|line| run(server, line)), ["[]", "[0 []]", "nil"]);
    assert!(!run(server, "INFO keyspace").contains("db0"));
}

#[test]
fn the_consumers_of_a_stream_keep_their_idle_times_in_a_move() {
    const IDLE_MS: i64 = 300;
    let nodes = Nodes::form(Product::Ours, &[], &PATIENT);
    let idle_ms = |at: usize, key: &str| {
        let consumers = nodes[at].call(&["XINFO", "CONSUMERS", key, "group"]);
        let pairs = consumers.elements()[0].pairs();
        pairs.iter().find(|(name, _)| text(name) == "idle").unwrap().1.as_int().unwrap()
    };

    // A thread decodes the long payload.
    let streams = [("{b}short", 1), ("{b}long", 200_000)];
    for (key, bytes) in streams {
        nodes[0].call(&["XADD", key, "1-1", "field", &"x".repeat(bytes)]);
        ok(&nodes[0], &format!("XGROUP CREATE {key} group 0"));
        nodes[0].call(&["XREADGROUP", "GROUP", "group", "worker", "STREAMS", key, ">"]);
        nodes[0].call(&["PEXPIREAT", key, "99999999999999"]);
    }
    wait_until(PATIENCE, || idle_ms(0, "{b}long") > IDLE_MS);

    let state = |at: usize, key: &str| nodes[at].call(&["XINFO", "STREAM", key, "FULL"]);
    let seen_time =
        |state: Value| flat(&state).split("seen-time").nth(1).unwrap().split("active").next().map(String::from);
    let before = streams.map(|(key, _)| seen_time(state(0, key)));
    move_slots(&nodes, 0, 1, SLOT);

    assert_eq!(streams.map(|(key, _)| seen_time(state(1, key))), before);
    for (key, _) in streams {
        assert!(idle_ms(1, key) > IDLE_MS, "{key}");
        assert_eq!(nodes[1].int(&["PEXPIRETIME", key]), 99_999_999_999_999);
        assert!(run(&nodes[1], &format!("XPENDING {key} group")).contains("worker"));
    }
}

#[test]
fn slots_move_with_their_keys_or_not_at_all() {
    let nodes = Nodes::form(Product::Ours, &[1], &PATIENT);
    let (source, target, replica) = (&nodes[0], &nodes[1], &nodes[3]);
    fill(source);
    let before = contents(source);
    ok(source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(source, "waiting-to-pause");
    wait_for_state(replica, "occurring-on-primary");
    for server in [target, replica] {
        wait_for_keys(server, FILLED);
        assert_hidden(server);
    }
    assert_eq!(run(source, "CLUSTER SETSLOT 1 STABLE"), "ERR Slot export in progress.");
    ok(source, "CLUSTER CANCELSLOTMIGRATIONS");
    assert_eq!(job(source, "state"), "cancelled");
    for server in [target, replica] {
        wait_for_state(server, "failed");
        wait_for_keys(server, 0);
    }

    // Only the writers of the moving slot wait for the handover.
    ok(target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(source, "waiting-to-pause");
    assert_eq!(run(source, "INCR {b}late"), "1");
    ok(source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    wait_for_state(source, "failover-granted");
    let mut held = source.client();
    held.send(&["INCR", "{b}late"]);
    let mut keyless = source.client();
    keyless.send(&["EVAL", "return redis.call('incr', '{b}late')", "0"]);
    wait_for(source, "CLIENT LIST", "cmd=eval");
    assert_eq!(["SET {f}stays 1", "GET {b}late"].map(|line| run(source, line)), ["OK", "1"]);
    let undeclared = run(source, "EVAL return(redis.call('incr','{b}late')) 1 {f}stays");
    assert!(undeclared.starts_with("TRYAGAIN"), "{undeclared}");
    ok(target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    assert_eq!(flat(&held.reply()), format!("MOVED 3300 {}", nodes.address(1)));
    assert!(flat(&keyless.reply()).contains("non local key"));
    assert_eq!(run(target, "INCR {b}late"), "2");
    assert_eq!(contents(target), before);
    [source, target, replica].into_iter().for_each(|server| wait_for_state(server, "success"));
    wait_for_keys(source, 0);
    wait_for(replica, "DBSIZE", "7");

    let writer = KeyWriter::start(&nodes);
    move_slots(&nodes, 0, 1, "0 3000 4000 5000");
    move_slots(&nodes, 1, 0, "0 3000");
    writer.finish(&nodes);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_source_neither_expires_nor_evicts_the_keys_that_it_has_granted() {
    let nodes = Nodes::form(Product::Ours, &[], &PATIENT);
    let (source, target) = (&nodes[0], &nodes[1]);
    ok(source, "DEBUG SET-ACTIVE-EXPIRE 0");
    for line in ["SET {b}kept 1", "SET {b}due 1 PX 1", "HSET {b}hash due 1 kept 1", "HPEXPIRE {b}hash 1 FIELDS 1 due"] {
        run(source, line);
    }
    ok(target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(source, "failover-granted");
    wait_for(source, "GET {b}due", "nil");
    wait_for(source, "HLEN {b}hash", "1");
    // The keys of slot 3168 show that expiry and eviction have run.
    ["DEBUG SET-ACTIVE-EXPIRE 1", "SET {f}due 1 PX 1"].into_iter().for_each(|line| ok(source, line));
    wait_for(source, "CLUSTER COUNTKEYSINSLOT 3168", "0");
    ok(source, "SET {f}evicted 1");
    ok(source, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    wait_for(source, "CLUSTER COUNTKEYSINSLOT 3168", "0");
    assert_eq!(["expired_keys", "expired_subkeys", "evicted_keys"].map(|name| source.number(name)), [1, 0, 1]);
    ok(target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    wait_for_state(target, "success");
    assert_eq!(["GET {b}kept", "GET {b}due", "HKEYS {b}hash"].map(|line| run(target, line)), ["1", "nil", "[kept]"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_handover_waits_for_a_migrate_that_is_under_way() {
    let nodes = Nodes::form(Product::Ours, &[], &PATIENT);
    let (source, target, outside) = (&nodes[0], &nodes[1], Server::start(Product::Ours, &[]));
    source.ok(&["SET", "{b}big", &"v".repeat(1 << 20)]);
    ok(&outside, "CLIENT PAUSE 600000 WRITE");
    let mut migrating = source.client();
    migrating.send(&words(&format!("MIGRATE 127.0.0.1 {} {{b}}big 0 600000", outside.port)));
    wait_for(source, "CLIENT LIST", "cmd=migrate");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(source, "failover-paused");
    // A move of another slot passes it meanwhile.
    move_slots(&nodes, 0, 2, "0 0");
    assert_eq!(job(target, "state"), "waiting-for-paused");
    ok(&outside, "CLIENT UNPAUSE");
    assert_eq!(flat(&migrating.reply()), "OK");
    wait_for_state(target, "success");
    assert_eq!([target, &outside].map(|server| run(server, "EXISTS {b}big")), ["0", "1"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn slots_move_over_tls() {
    let (certificates, mut nodes) = (Certificates::new(), Nodes::apart(0, Product::Ours, &PATIENT));
    for _ in 0..3 {
        nodes.add(&certificates.options().0.iter().map(String::as_str).collect::<Vec<_>>());
    }
    nodes.join(&[], |server| server.port + BUS_OFFSET);
    fill(&nodes[0]);
    nodes[0].ok(&["SET", "{b}big", &"v".repeat(1 << 20)]);
    let (before, tls_port) = (contents(&nodes[0]), texts(&nodes[1].call(&["CONFIG", "GET", "tls-port"])).remove(1));
    ok(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(&nodes[0], "waiting-to-pause");
    wait_for(&nodes[1], "CLIENT LIST", &format!("laddr=127.0.0.1:{tls_port} "));
    ok(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    wait_for_state(&nodes[1], "success");
    assert_eq!((contents(&nodes[1]), run(&nodes[1], "STRLEN {b}big")), (before, (1 << 20).to_string()));
}

/// A scripted source: a client that has begun an import of [`SLOT`] at node 1.
fn establish(nodes: &Nodes) -> Client {
    let mut stream = nodes[1].client();
    let line = format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {} NAME {} SLOTSRANGE {SLOT}", nodes.ids[0], "a".repeat(40));
    stream.ok(&words(&line));
    stream.send(&["CLUSTER", "SYNCSLOTS", "ACK"]);
    stream
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_stream_that_is_cut_or_out_of_order_leaves_nothing_behind() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let target = &nodes[1];
    ok(target, "ACL SETUSER default -append");
    for (line, message) in [
        ("QUIT", "no write to the slots"),
        ("CLUSTER SYNCSLOTS PAUSED", "Unexpected state machine transition"),
        ("CLUSTER SYNCSLOTS FAILOVER-GRANTED", "Unexpected state machine transition"),
        ("CLUSTER SYNCSLOTS WHATEVER", "Unknown SYNCSLOTS subcommand"),
        ("SET c other-slot", "no write to the slots"),
        ("FLUSHALL", "no write to the slots"),
        ("SELECT 1", "'select'"),
        ("LPUSH b wrong-type", "WRONGTYPE"),
        ("NO-SUCH-COMMAND", "unknown command"),
        ("cut", "Connection lost to source"),
        ("flush", "Data was flushed"),
        ("APPEND b forbidden", "'append'"),
    ] {
        let mut stream = establish(&nodes);
        stream.send(&["SET", "b", "1"]);
        wait_for_keys(target, 1);
        match line {
            "cut" => stream.raw(b"*3\r\n$3\r\nSET").and(stream.writer().shutdown(std::net::Shutdown::Both)).unwrap(),
            "flush" => ok(target, "FLUSHALL"),
            _ => stream.raw(&[line, "SET {b}after 1\r\n"].join("\r\n").into_bytes()).unwrap(),
        }
        wait_for_state(target, "failed");
        assert!(job(target, "message").contains(message), "{line}: {}", job(target, "message"));
        assert_eq!(["CLUSTER COUNTKEYSINSLOT 3300", "DBSIZE"].map(|line| run(target, line)), ["0", "0"]);
    }
    assert!(run(target, "CLUSTER SYNCSLOTS PAUSED").contains("should only be used by slot migration clients"));

    // The source decides when a key expires, and may extend its time.
    let mut stream = establish(&nodes);
    for line in ["SET b 1 PXAT 1", "HSET {b}h f 1", "HPEXPIREAT {b}h 1 FIELDS 1 f"] {
        stream.send(&words(line));
    }
    wait_for_keys(target, 2);
    for line in ["SET c 1 PX 1", "HSET {c}h f 1", "HPEXPIRE {c}h 1 FIELDS 1 f"] {
        run(target, line);
    }
    wait_until(PATIENCE, || run(target, "CLUSTER COUNTKEYSINSLOT 7365") == "0");
    ok(target, "SET c evicted");
    ok(target, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    wait_until(PATIENCE, || run(target, "CLUSTER COUNTKEYSINSLOT 7365") == "0");
    wait_for_keys(target, 2);
    stream.send(&["SET", "b", "2"]);
    wait_for_state(target, "failed");
    assert!(job(target, "message").contains("OOM"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_move_finishes_under_a_writer_at_full_speed() {
    let options = [&PATIENT[..], &["--cluster-slot-migration-handoff-max-lag-bytes", "64kb"]].concat();
    let nodes = Nodes::form(Product::Ours, &[0, 1], &options);
    let batch: Vec<_> = (0..50)
        .flat_map(|n| [format!("SET {{b}}{n} {}", "v".repeat(10_000)), "INCR {b}count".into()])
        .map(|line| line.split(' ').map(|word| word.as_bytes().to_vec()).collect())
        .collect();
    let mut clients = [nodes[0].client(), nodes[1].client()];
    let load = Load::start(Pace::PauseMs(0), move |_| {
        let replies = clients[0].pipeline(&batch);
        if let Some(error @ Value::Error(_)) = replies.last() {
            assert!(flat(error).starts_with("MOVED"), "{}", flat(error));
            clients.swap(0, 1);
        }
        Ok(replies.iter().filter(|reply| matches!(reply, Value::Int(_))).count() as u64)
    });
    let record = load.during(|load| {
        for round in 0..10 {
            load.wait_for_more(100);
            move_slots(&nodes, round % 2, 1 - round % 2, SLOT);
        }
    });
    assert_eq!(run(&nodes[0], "GET {b}count"), record.writes.to_string());
    [1, 4].into_iter().for_each(|at| wait_for_keys(&nodes[at], 0));
    wait_for_keys(&nodes[3], 51);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn nodes_swap_slots_at_once_in_all_databases_behind_a_password() {
    let nodes = Nodes::form(Product::Ours, &[], &[&PATIENT[..], &["--cluster-databases", "2"]].concat());
    let mut client = nodes[0].client();
    ["SELECT 1", "SET b one"].into_iter().for_each(|line| client.ok(&words(line)));
    let mut clients: Vec<_> = nodes.running().map(Server::client).collect();
    clients[1].ok(&["CONFIG", "SET", "requirepass", PASSWORD]);
    for (password, message) in [("", "NOAUTH"), ("wrong", "Failed to AUTH to target node")] {
        clients[0].ok(&["CONFIG", "SET", "masterauth", password]);
        begin(&nodes, 0, 1, SLOT);
        wait_for_state(&nodes[0], "failed");
        assert!(job(&nodes[0], "message").contains(message), "{}", job(&nodes[0], "message"));
    }
    clients[0].ok(&["CONFIG", "SET", "masterauth", PASSWORD]);
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(&nodes[0], "success");
    clients[0].ok(&["CONFIG", "SET", "masterauth", ""]);
    clients[1].ok(&["CONFIG", "SET", "requirepass", ""]);
    clients[1].ok(&["SELECT", "1"]);
    assert_eq!(clients[1].text(&["GET", "b"]), "one");

    let slots = ["0 10", "5461 5470", "10923 10930"];
    for round in 0..6 {
        for (at, slots) in slots.iter().enumerate() {
            let from = (at + round) % 3;
            let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {}", nodes.ids[(from + 1) % 3]);
            clients[from].raw(&encoded(&words(&line).iter().map(|word| word.as_bytes()).collect::<Vec<_>>())).unwrap();
        }
        clients.iter_mut().for_each(|client| assert_eq!(flat(&client.reply()), "OK"));
        for server in nodes.running() {
            let exported = || run(server, "CLUSTER GETSLOTMIGRATIONS").matches("success").count();
            let before = usize::from(server.port != nodes[2].port);
            let has_all = holds_within(PATIENCE, || exported() == before + 2 * (round + 1));
            assert!(has_all, "{}", server.log());
        }
        nodes.settle();
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn slots_move_to_and_from_valkey() {
    let Some(valkey) = newest("valkey-server") else { return };
    // Each primary has a replica of the other product.
    let nodes = Nodes::form(valkey, &[0, 1], &["--repl-diskless-sync-delay", "0"]);
    fill(&nodes[0]);
    run(&nodes[0], "HPEXPIRE {b}hash 100000000 FIELDS 1 7");
    let expiry = |server| run(server, "HPEXPIRETIME {b}hash FIELDS 1 7");
    let before = (contents(&nodes[0]), expiry(&nodes[0]));
    for (from, to, replica) in [(0, 1, 4), (1, 0, 3)] {
        ok(&nodes[from], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
        begin(&nodes, from, to, SLOT);
        wait_for_state(&nodes[from], "waiting-to-pause");
        // A full sync in the middle keeps the keys hidden.
        if to == 1 {
            let syncs = nodes[to].number("sync_full");
            ok(&nodes[to], "DEBUG CHANGE-REPL-ID");
            run(&nodes[to], "CLIENT KILL TYPE replica");
            wait_until(PATIENCE, || nodes[to].number("sync_full") > syncs);
            nodes.wait_for_replica(replica, to);
        }
        for at in [to, replica] {
            wait_for_keys(&nodes[at], FILLED);
            assert_hidden(&nodes[at]);
        }
        ok(&nodes[from], "CLUSTER CANCELSLOTMIGRATIONS");
        for at in [to, replica] {
            wait_for_state(&nodes[at], "failed");
            wait_for_keys(&nodes[at], 0);
        }
        ok(&nodes[from], "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
        move_slots(&nodes, from, to, SLOT);
        assert_eq!((contents(&nodes[to]), expiry(&nodes[to])), before);
        wait_for_keys(&nodes[from], 0);
        wait_for(&nodes[replica], "DBSIZE", &FILLED.to_string());
    }
    let writer = KeyWriter::start(&nodes);
    move_slots(&nodes, 0, 1, "0 5000");
    writer.wait_for_more();
    move_slots(&nodes, 1, 0, "0 5000 5461 10000");
    writer.finish(&nodes);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_redis_replica_of_the_target_gets_only_commands_that_it_knows() {
    for redis in have("redis-server").then_some(Product::Redis).into_iter().chain(newest("redis-server")) {
        let nodes = Nodes::form(redis, &[2], &["--repl-diskless-sync-delay", "0"]);
        fill(&nodes[0]);
        ok(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
        begin(&nodes, 0, 2, SLOT);
        wait_for_keys(&nodes[2], FILLED);
        nodes[3].wait_for_offset_of(&nodes[2]);
        // Redis 8 counts no keys in a slot that its shard does not have.
        let empty = "0".repeat(40);
        assert_ne!(run(&nodes[3], "DEBUG DIGEST"), empty);
        ok(&nodes[0], "CLUSTER CANCELSLOTMIGRATIONS");
        wait_for(&nodes[3], "DEBUG DIGEST", &empty);
        ok(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
        move_slots(&nodes, 0, 2, SLOT);
        wait_for_keys(&nodes[3], FILLED);
        assert_eq!(nodes[3].number("unexpected_error_replies"), 0);
        begin(&nodes, 2, 1, SLOT);
        wait_for_state(&nodes[2], "failed");
        assert!(job(&nodes[2], "message").contains("Received error during handshake"));
    }
}

/// How far a move from node 0 to node 1 gets before a node dies.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Snapshot,
    Streaming,
    Granted,
    Done,
}

/// Kills a side at each stage. Either its replica takes over, or it restarts from its append-only file.
fn a_kill_leaves_one_owner_with_all_keys(victim: usize, is_replaced: bool) {
    for stage in [Stage::Snapshot, Stage::Streaming, Stage::Granted, Stage::Done] {
        let options = [&PATIENT[..], &["--appendonly", "yes", "--repl-diskless-sync-delay", "0"]].concat();
        let mut nodes = Nodes::form(Product::Ours, &[0, 1], &options);
        fill(&nodes[0]);
        let before = contents(&nodes[0]);
        nodes[3].wait_for_offset_of(&nodes[0]);
        let (at, line, state) = match stage {
            Stage::Snapshot => (0, "CONFIG SET rdb-key-save-delay 100000000", "snapshotting"),
            Stage::Streaming => (0, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1", "waiting-to-pause"),
            Stage::Granted => (1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1", "failover-granted"),
            Stage::Done => (1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0", "success"),
        };
        ok(&nodes[at], line);
        begin(&nodes, 0, 1, SLOT);
        wait_for_state(&nodes[0], state);
        if is_replaced {
            nodes.set("cluster-node-timeout", "1000");
        }
        nodes.all[victim].kill();
        if is_replaced {
            nodes.wait_for_primary(victim + 3);
            nodes.set("cluster-node-timeout", "60000");
        }
        nodes.all[victim].restart();
        nodes.settle();
        let shard = usize::from(stage == Stage::Done);
        let is_primary = |at: &usize| view(&nodes[*at], &nodes.ids[*at])[2].contains("master");
        let owner = &nodes[[shard, shard + 3].into_iter().find(is_primary).unwrap()];
        ok(owner, "SET {b}after 1");
        assert_eq!(contents(owner), before);
        for at in [0, 1, 3, 4] {
            wait_for_keys(&nodes[at], if at % 3 == shard { FILLED + 1 } else { 0 });
            wait_for(&nodes[at], "DBSIZE", &run(&nodes[at], "CLUSTER COUNTKEYSINSLOT 3300"));
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_source_may_restart_at_any_stage() {
    a_kill_leaves_one_owner_with_all_keys(0, false);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_source_may_be_replaced_at_any_stage() {
    a_kill_leaves_one_owner_with_all_keys(0, true);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_target_may_restart_at_any_stage() {
    a_kill_leaves_one_owner_with_all_keys(1, false);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_target_may_be_replaced_at_any_stage() {
    a_kill_leaves_one_owner_with_all_keys(1, true);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_that_has_restarted_deletes_the_imported_keys_when_it_is_promoted() {
    let mut nodes = Nodes::form(Product::Ours, &[1], &["--appendonly", "yes"]);
    fill(&nodes[0]);
    ok(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    begin(&nodes, 0, 1, SLOT);
    wait_for_state(&nodes[0], "waiting-to-pause");
    wait_for_state(&nodes[3], "occurring-on-primary");
    nodes.all[1].kill();
    nodes.all[3].shutdown(&[]);
    nodes.all[3].restart();
    wait_for_keys(&nodes[3], FILLED);
    assert_hidden(&nodes[3]);
    ok(&nodes[3], "CLUSTER FAILOVER TAKEOVER");
    wait_for_keys(&nodes[3], 0);
}
