//! The same requests to the engine and to a real node whose `nodes.conf` describes the same cluster.

use super::*;
use crate::support::peer::Peer;
use crate::support::{show, sorted, values, words};
use engine::rdb::{self, LoadOptions};
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    /// The first of two primaries.
    Primary,
    /// A replica of the second.
    Replica,
    /// A primary in a cluster that is down because a slot has no owner.
    Down,
}

struct Pair {
    ours: Server,
    theirs: Peer,
    /// Stands for the other nodes, and never answers.
    _others: TcpListener,
}

impl Pair {
    fn start(program: &Path, shape: Shape, options: &[&str]) -> Option<Self> {
        let others = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = others.local_addr().unwrap().port();
        let [me, other, third] = ["a", "b", "c"].map(|letter| letter.repeat(40));
        let line = |id: &str, rest: String| format!("{id} 127.0.0.1:{port}@{port} {rest}\n");
        let mut nodes = line(&other, "master - 0 0 2 connected 8192-15400".into());
        nodes += &match shape {
            Shape::Replica => {
                line(&third, "master - 0 0 1 connected 0-8191".into())
                    + &line(&me, format!("myself,slave {other} 0 0 0 connected"))
            }
            _ => line(&me, "myself,master - 0 0 1 connected 0-8191".into()),
        };
        let theirs = Peer::start_program(program, "cluster", |folder, command| {
            std::fs::write(folder.join("nodes.conf"), nodes + "vars currentEpoch 2 lastVoteEpoch 0\n").unwrap();
            // No other process binds this loopback address, so a port that is free on it stays free.
            let ip = Ipv4Addr::from(127 << 24 | 1 << 23 | std::process::id());
            let bus_port = TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap().port();
            command.args(["--cluster-enabled", "yes", "--cluster-node-timeout", "3600000"]);
            command.args(["--bind", &ip.to_string(), "--cluster-port", &bus_port.to_string()]);
            command.args(["--cluster-require-full-coverage", if shape == Shape::Down { "yes" } else { "no" }]);
            for (name, value) in options.iter().filter_map(|line| line.split_once(' ')) {
                command.args([&format!("--{name}"), value]);
            }
        })?;
        let ours = Server::with_config(config(&options.join("\n")), || 0);
        let mut pair = Self { ours, theirs, _others: others };
        let (mut routes, second) = two_shards(node(port));
        routes.set_down(shape == Shape::Down);
        if shape == Shape::Replica {
            let first = routes.add_node(node(port));
            routes.assign(&OWN_SLOTS.collect(), first);
            routes.set_primary(second);
        }
        pair.ours.engine.cluster.set_routes(&mut pair.ours.engine.core, routes.clone());
        let deadline = Instant::now() + Duration::from_secs(60);
        while shape != Shape::Down && !pair.ask_theirs("CLUSTER INFO").contains("cluster_state:ok") {
            assert!(Instant::now() < deadline, "the peer's cluster does not come up");
            std::thread::sleep(Duration::from_millis(20));
        }
        if shape == Shape::Primary {
            pair.compare("MSET {c}here 1 {c}too 2");
            assert_eq!(pair.ask_theirs(&format!("CLUSTER SETSLOT {LEAVING} MIGRATING {other}")), "+OK");
            assert_eq!(pair.ask_theirs(&format!("CLUSTER SETSLOT {COMING} IMPORTING {other}")), "+OK");
            routes.set_migrating(LEAVING, second);
            routes.set_importing(COMING);
            pair.ours.engine.cluster.set_routes(&mut pair.ours.engine.core, routes);
        }
        Some(pair)
    }

    fn ask_theirs(&mut self, line: &str) -> String {
        show(&sorted(values(&self.theirs.run(&words(line))).remove(0)))
    }

    /// Requests are separated by line ends and semicolons.
    fn compare(&mut self, requests: &str) {
        let mut differences = Vec::new();
        for line in requests.split(['\n', ';']).map(str::trim).filter(|line| !line.is_empty()) {
            let (ours, theirs) = (show(&sorted(self.ours.run(line))), self.ask_theirs(line));
            // Versions differ in how they tell the place of a script's error.
            if ours.split(" script: ").next() != theirs.split(" script: ").next() {
                differences.push(format!("{line}\n    ours: {ours}\n  theirs: {theirs}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

const REDIS: &str = "redis-server";

const OF_A_PRIMARY: &str = r#"
    SET {b}1 x; GET {b}1; GET {e}; GET {a}; PING; DBSIZE; OBJECT ENCODING {e}; MEMORY USAGE {e}
    MSET {b}1 {e} {b}2 {a}; MGET {b}1 {b}2; MGET {b}1 {f}; MGET {e}1 {e}2; MGET {e} {b}; DEL {e}; RENAME {b}1 {f}
    ZUNIONSTORE {b}z 2 {b}x {f}; ZUNIONSTORE {e} 1 {e}x; LMPOP 2 {e}1 {e}2 LEFT; BLPOP {e} 0; BLPOP {b} {f} 0
    XREAD STREAMS {e} 0; XREAD STREAMS {b}s {f}s 0 0; XREADGROUP GROUP g c STREAMS {e} >; XINFO STREAM {e}
    SORT {b}l STORE {f}; SORT {e}; GEORADIUS {b}g 0 0 1 m STORE {f}; BITOP AND {b}x {f}; WATCH {e}; WATCH {b} {f}
    GET {c}here; GET {c}gone; SET {c}gone 1; MGET {c}here {c}too; MGET {c}here {c}gone; MGET {c}gone {c}also
    GET {d}1; ASKING; SET {d}1 x; GET {d}1; ASKING; PING; GET {d}1; ASKING; GET {e}; GET {d}1; ASKING; GET {d}1
    ASKING; MGET {d}1 {d}2; ASKING; MGET {d}2 {d}2; ASKING; SET {d}2 y; ASKING; MGET {d}1 {d}2
    ASKING; GET; GET {d}1; RESTORE-ASKING {d}3 0 x; RESTORE {d}3 0 x; RESTORE-ASKING {e} 0 x
    ASKING; MULTI; GET {d}1; GET {d}2; EXEC; GET {d}1
    MULTI; SET {b}1 y; GET {e}; EXEC; GET {b}1
    MULTI; SET {b}1 y; GET {f}; EXEC; GET {b}1; EXEC
    MULTI; PING; SET {b}1 y; GET {b}2; EXEC; MULTI; GET {c}here; GET {c}gone; EXEC
    SPUBLISH {b} m; SPUBLISH {e} m; SPUBLISH {c}gone m; PUBLISH {e} m; SSUBSCRIBE {e}; SSUBSCRIBE {b} {f}
    READONLY; GET {e}; READWRITE; SWAPDB 0 0; SELECT 0; REPLICAOF NO ONE; SLAVEOF NO ONE
    EVAL "return 1" 1 {e}; EVAL "return 1" 2 {b} {f}; EVAL "return 1" 1 {c}gone; EVAL "return 1" 0 {e}
    EVAL "return redis.call('get', '{e}')" 0; EVAL "return redis.call('get', '{b}1')" 1 {f}
    EVAL "return redis.call('get', '{c}gone')" 0; EVAL "return redis.pcall('get', '{d}1')" 0
    ASKING; EVAL "return redis.call('get', KEYS[1])" 1 {d}1
    CLUSTER KEYSLOT {b}x; CLUSTER KEYSLOT ""; CLUSTER COUNTKEYSINSLOT 3300; CLUSTER COUNTKEYSINSLOT 16384; CLUSTER COUNTKEYSINSLOT x
    CLUSTER GETKEYSINSLOT 3300 10; CLUSTER GETKEYSINSLOT 3300 0; CLUSTER GETKEYSINSLOT 3301 5; CLUSTER GETKEYSINSLOT 1 -1
    CLUSTER GETKEYSINSLOT -1 1; KEYS {b}*; KEYS {b}1; KEYS *here; SCAN 0 MATCH {c}h* COUNT 1000
"#;

#[test]
fn a_primary_routes_as_redis_does() {
    let Some(mut pair) = Pair::start(Path::new(REDIS), Shape::Primary, &[]) else { return };
    pair.compare(OF_A_PRIMARY);
    pair.compare("SELECT 1; MOVE {b}1 1; COPY {b}1 {b}9 DB 1; COPY {b}1 {b}9 DB 0");
    for flags in ["", " flags=allow-cross-slot-keys", " flags=no-cluster"] {
        let script = format!("#!lua{flags}\nredis.call('get', '{{b}}1') return redis.call('get', '{{f}}')");
        let request = ["EVAL", &script, "0"];
        let replies = [pair.ours.run_words(pair.ours.first, &request), values(&pair.theirs.run(&request)).remove(0)];
        let [ours, theirs] = replies.map(|reply| show(&reply));
        assert_eq!(ours.split(" script: ").next(), theirs.split(" script: ").next());
    }
}

#[test]
fn the_newer_commands_and_several_databases_answer_as_valkey_does() {
    let Some(valkey) = Peer::newest("valkey-server") else { return };
    let Some(mut pair) = Pair::start(&valkey, Shape::Primary, &["cluster-databases 2"]) else { return };
    pair.compare(
        r#"
        MSET {b}1 1 {b}2 2 {b}w1 9 {b}w2 8; RPUSH {b}l 1 2; SET {f} x; MGET {a} {b}; FAILOVER
        SORT {b}l BY {b}w* GET # GET {b}* LIMIT 0 1; SORT {b}l BY w*; SORT {b}l BY {f}*; SORT {b}l GET *{b}; SORT_RO {b}l BY nosort
        MOVE {b}2 1; COPY {b}1 {b}3 DB 1; MOVE {c}here 1; COPY {c}here {c}too DB 1; SELECT 2; MOVE {b}1 2
        SELECT 1; CLUSTER COUNTKEYSINSLOT 3300; CLUSTER GETKEYSINSLOT 3300 9; GET {c}here
        MULTI; SELECT 0; GET {c}here; EXEC
        CLUSTER SLOT-STATS SLOTSRANGE 3167 3169; CLUSTER SLOT-STATS SLOTSRANGE 8191 8193; CLUSTER SLOT-STATS SLOTSRANGE 2 1
        CLUSTER SLOT-STATS ORDERBY key-count LIMIT 4; CLUSTER SLOT-STATS ORDERBY key-count ASC LIMIT 2; CLUSTER SLOT-STATS ORDERBY cpu-usec
        CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0; CLUSTER SLOT-STATS ORDERBY key-count ASC DESC; CLUSTER SLOT-STATS ORDERBY key-count LIMIT
        CLUSTER SLOT-STATS SLOTSRANGE 1 16384; CLUSTER SLOT-STATS SLOTSRANGE 1
        CLUSTERSCAN 0-{e}-0; CLUSTERSCAN 0-{b}-x; CLUSTERSCAN 0-{b}-0 SLOT 1; CLUSTERSCAN 0-{b}-0 SLOT 1 SLOT 1; CLUSTERSCAN 0-{b}-0 SLOT 16384
        CLUSTERSCAN 0-{f}-0 SLOT 3168; CLUSTERSCAN 0-{b}-0 MATCH {b}* TYPE list COUNT 100
        CLUSTER FLUSHSLOT 3300 x; CLUSTER FLUSHSLOT 16384; CLUSTER FLUSHSLOT 1 SYNC x; CLUSTER FLUSHSLOT 3300 ASYNC
        KEYS *; SELECT 1; KEYS *; SELECT 0
    "#,
    );
    check_file_of(&mut pair);
}

/// Their RDB file, which has a header for each slot, gives the same slots here.
fn check_file_of(pair: &mut Pair) {
    assert_eq!(pair.ask_theirs("SAVE"), "+OK");
    let file = std::fs::read(pair.theirs.folder().join("dump.rdb")).unwrap();
    let (loaded, ..) = rdb::load(&file[..], &LoadOptions::from_config(pair.ours.engine.config(), 0)).unwrap();
    assert!(loaded.keys > 0);
    pair.ours.engine.store_mut().replace_data(loaded.keyspace);
    pair.compare("KEYS *; GET {c}here; CLUSTER GETKEYSINSLOT 7365 9; CLUSTER COUNTKEYSINSLOT 3168");
}

#[test]
fn the_file_of_a_node_of_redis_8_loads() {
    let Some(redis) = Peer::newest("redis-server") else { return };
    let Some(mut pair) = Pair::start(&redis, Shape::Primary, &[]) else { return };
    check_file_of(&mut pair);
}

#[test]
fn a_replica_routes_as_redis_does() {
    let Some(mut pair) = Pair::start(Path::new(REDIS), Shape::Replica, &[]) else { return };
    pair.compare(
        r#"
        GET {e}; SET {e} 1; SPUBLISH {e} m; SPUBLISH {b} m; EVAL_RO "return 1" 1 {e}
        READONLY; GET {e}; MGET {e}1 {e}2; SET {e} 1; GET {b}; EVAL_RO "return redis.call('get', KEYS[1])" 1 {e}
        MULTI; GET {e}; EXEC; MULTI; GET {e}; SET {e} 1; EXEC; READWRITE; GET {e}; READONLY; RESET; GET {e}
    "#,
    );
}

#[test]
fn a_cluster_that_is_down_serves_what_redis_serves() {
    let requests =
        "GET {b}; SET {b} 1; GET {e}; GET {a}; MGET {b} {f}; SPUBLISH {b} m; SPUBLISH {e} m; DBSIZE; PUBLISH c m
        MULTI; GET {b}; EXEC";
    let Some(mut pair) = Pair::start(Path::new(REDIS), Shape::Down, &[]) else { return };
    pair.compare(requests);
    pair.compare(r#"EVAL "return redis.call('get', '{b}')" 0"#);
    let options = ["cluster-allow-reads-when-down yes", "cluster-allow-pubsubshard-when-down no"];
    let Some(mut pair) = Pair::start(Path::new(REDIS), Shape::Down, &options) else { return };
    pair.compare(requests);
    pair.compare(r#"EVAL "return redis.call('get', '{b}')" 0; EVAL "return redis.call('set', '{b}', 1)" 0"#);
}
