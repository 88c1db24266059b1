//! Hash fields with an expiry between processes: full syncs, the stream, files and payloads, in both RDB dialects.

use crate::support::client::texts;
use crate::support::{PATIENCE, Product, Server, newest, ours, redis, wait_until};

/// The products that have field expiry, each with an `rdb-dialect` that it reads.
fn products() -> Vec<(Product, &'static str)> {
    let mut found = vec![(Product::Ours, "redis"), (Product::Ours, "valkey")];
    for (name, dialect) in [("redis-server", "redis"), ("valkey-server", "valkey")] {
        found.extend(newest(name).map(|product| (product, dialect)));
    }
    found
}

fn run(server: &Server, line: &str) -> resp::Value {
    server.call(&line.split(' ').collect::<Vec<_>>())
}

/// Writes a small and a big hash with expiries, and a big one without.
fn fill(server: &Server) {
    let pairs: String = (0..600).map(|i| format!(" f{i} {i}")).collect();
    run(server, &format!("HSET big{pairs}"));
    run(server, &format!("HSET plain{pairs}"));
    for key in ["small", "big"] {
        run(server, &format!("HSET {key} a 1 b 2"));
        run(server, &format!("HEXPIRE {key} 5000 FIELDS 1 a"));
        run(server, &format!("HSETEX {key} EX 9000 FIELDS 1 c 3"));
        run(server, &format!("HINCRBYFLOAT {key} c 0.5"));
    }
}

fn contents(server: &Server) -> [(Vec<String>, resp::Value); 3] {
    ["small", "big", "plain"].map(|key| {
        let mut all = texts(&server.call(&["HGETALL", key]));
        all.sort();
        (all, run(server, &format!("HPEXPIRETIME {key} FIELDS 3 a b c")))
    })
}

#[test]
fn expiries_are_replicated_in_both_directions() {
    for (product, _) in products().into_iter().skip(1) {
        for pair in [[Product::Ours, product], [product, Product::Ours]] {
            let [primary, replica] = pair.map(|product| Server::start(product, &[]));
            fill(&primary);
            replica.follow(&primary);
            replica.wait_for_link();
            assert_eq!(contents(&primary), contents(&replica), "{pair:?}");
            fill(&primary);
            run(&primary, "HSETEX brief PX 20 FIELDS 1 a 1");
            wait_until(PATIENCE, || primary.int(&["DBSIZE"]) == 3);
            replica.wait_for_offset_of(&primary);
            assert_eq!((3, contents(&primary)), (replica.int(&["DBSIZE"]), contents(&replica)), "{pair:?}");
        }
    }
}

#[test]
fn files_and_payloads_are_exchanged_in_the_chosen_dialect() {
    for (product, dialect) in products() {
        let server = ours(&["--rdb-dialect", dialect]);
        let saved = || {
            server.ok(&["SAVE"]);
            std::fs::read(server.folder.file("dump.rdb")).unwrap()
        };
        fill(&server);
        let expected = contents(&server);
        assert!(saved().starts_with(if dialect == "redis" { b"REDIS0012" } else { b"VALKEY080" }));
        let peer = Server::start(product, &["--dir", &server.folder.file("")]);
        wait_until(PATIENCE, || peer.number("loading") == 0);
        assert_eq!(contents(&peer), expected, "{product:?}");
        for (from, to) in [(&peer, &server), (&server, &peer)] {
            to.ok(&["FLUSHALL"]);
            from.ok(&["MIGRATE", "127.0.0.1", &to.port.to_string(), "", "0", "20000", "KEYS", "small", "big", "plain"]);
            assert_eq!(contents(to), expected, "{product:?}");
        }
        assert!(saved().starts_with(b"REDIS0010"), "no field has an expiry any more");
    }
}

#[test]
fn expiries_survive_in_the_append_only_file() {
    for [name, value] in [["--aof-use-rdb-preamble", "no"], ["--rdb-dialect", "redis"], ["--rdb-dialect", "valkey"]] {
        let mut server = ours(&["--appendonly", "yes", name, value]);
        fill(&server);
        run(&server, "BGREWRITEAOF");
        wait_until(PATIENCE, || server.number("aof_rewrite_in_progress") + server.number("aof_rewrite_scheduled") == 0);
        // The first expiry has passed when it is replayed, and must not delete the field.
        let script = "redis.call('HPEXPIRE','small',1,'FIELDS',1,'b') redis.call('HPERSIST','small','FIELDS',1,'b')";
        server.call(&["EVAL", script, "0"]);
        let expected = contents(&server);
        server.shutdown(&[]);
        server.restart();
        wait_until(PATIENCE, || server.number("loading") == 0);
        assert_eq!(contents(&server), expected, "{name} {value}");
    }
}

#[test]
fn a_replica_that_reads_neither_dialect_does_not_sync_in_a_loop() {
    let Some(replica) = redis(&[]) else { return };
    if !replica.info("redis_version").starts_with("7.0") {
        return crate::support::missing("Redis 7.0");
    }
    let primary = ours(&[]);
    run(&primary, "HSETEX h EX 5000 FIELDS 1 a 1");
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    wait_until(PATIENCE, || replica.log().matches("need Redis 7.4 or Valkey 9").count() >= 2);
    assert_eq!(
        (primary.number("sync_full"), primary.expect_log("Upgrade the replica").matches("Upgrade the replica").count()),
        (3, 1)
    );
    run(&primary, "HPERSIST h FIELDS 1 a");
    replica.wait_for_link();
    assert_eq!(replica.text(&["HGET", "h", "a"]), "1");
}

#[test]
fn an_old_replica_that_is_in_sync_is_named_in_the_log_and_keeps_its_databases_apart() {
    let (primary, Some(replica)) = (ours(&[]), redis(&[])) else { return };
    replica.follow(&primary);
    replica.wait_for_link();
    let mut client = primary.client();
    for line in ["SET k zero", "SELECT 1", "HSETEX h EX 999 FIELDS 1 a 1", "SET k one"] {
        client.call(&line.split(' ').collect::<Vec<_>>());
    }
    replica.wait_for_offset_of(&primary);
    assert_eq!(replica.text(&["GET", "k"]), "zero");
    primary.expect_log(&format!("If replica 127.0.0.1:{} is older", replica.port));
}
