//! FAILOVER between our servers and with Redis on the other side: the role moves, no write is lost, nobody copies.

use crate::support::client::{bulk, text};
use crate::support::data::{assert_same, fill};
use crate::support::groups::replicas::wait_for_end;
use crate::support::load::{Load, Pace, Reconnecting};
use crate::support::{PATIENCE, Product, Server, have, ours, wait_until};
use resp::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

fn is_online(primary: &Server, replica: &Server) -> bool {
    primary
        .info_lines("replication")
        .iter()
        .any(|(_, v)| v.contains(&format!("port={},", replica.port)) && v.contains("state=online"))
}

/// A primary and its replica, of these makers.
fn pair(primary: Product, replica: Product) -> (Server, Server) {
    let options = ["--save", "", "--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"];
    let (primary, replica) = (Server::start(primary, &options), Server::start(replica, &options));
    fill(&primary, 200, 7);
    replica.follow(&primary);
    wait_until(PATIENCE, || is_online(&primary, &replica));
    (primary, replica)
}

/// Counts up as fast as it can, going to the other server when it is told that this one is a replica now.
/// Stores the last number that was acknowledged.
fn count_up(ports: [u16; 2], last: Arc<AtomicI64>) -> Load {
    let mut client = Reconnecting::among(ports.into());
    Load::start(Pace::PauseMs(0), move |_| {
        let reply = client.exchange(|client| client.try_call(&["INCR", "counter"]))?;
        let Value::Int(number) = reply else { panic!("INCR gave {reply:?}") };
        last.store(number, Ordering::Relaxed);
        Ok(1)
    })
}

fn counter(server: &Server) -> i64 {
    server.call(&["GET", "counter"]).as_bytes().map_or(0, |b| String::from_utf8_lossy(b).parse().unwrap())
}

fn no_acknowledged_write_is_lost(first: Product, second: Product) {
    if [first, second].contains(&Product::Redis) && !have("redis-server") {
        return;
    }
    let (a, b) = pair(first, second);
    let last = Arc::<AtomicI64>::default();
    let writer = count_up([a.port, b.port], last.clone());
    wait_until(PATIENCE, || counter(&a) > 100);
    let syncs = b.number("sync_full");
    a.ok(&["FAILOVER", "TO", "127.0.0.1", &b.port.to_string(), "TIMEOUT", "10000"]);
    wait_for_end(&a);
    assert_eq!(a.info("role"), "slave", "{}", a.log());
    assert_eq!(b.info("role"), "master", "{}", b.log());
    a.wait_for_link();
    let seen = counter(&b);
    wait_until(PATIENCE, || counter(&b) > seen);
    let writes = writer.stop().writes as i64;
    let last = last.load(Ordering::Relaxed);
    assert!(last >= writes, "{writes} increments were acknowledged, and the last one gave {last}");
    assert_eq!(b.call(&["GET", "counter"]), bulk(&last.to_string()), "a number that was acknowledged is lost");
    assert_eq!(b.number("sync_full"), syncs, "the old primary needs no copy");
    assert!(b.number("sync_partial_ok") >= 1);
    a.wait_for_offset_of(&b);
    assert_same(&a, &b);
}

#[test]
fn the_role_moves_under_writes_and_loses_none() {
    no_acknowledged_write_is_lost(Product::Ours, Product::Ours);
}

#[test]
fn the_role_moves_from_us_to_redis() {
    no_acknowledged_write_is_lost(Product::Ours, Product::Redis);
}

#[test]
fn the_role_moves_from_redis_to_us() {
    no_acknowledged_write_is_lost(Product::Redis, Product::Ours);
}

#[test]
fn what_is_refused_is_refused_in_redis_words() {
    let servers = |product| {
        let alone = Server::start(product, &["--save", ""]);
        let (primary, replica) = pair(product, product);
        let port = replica.port.to_string();
        let asks = |server: &Server, words: &[&str]| server.text(words).replace(&port, "PORT");
        vec![
            asks(&alone, &["FAILOVER"]),
            asks(&alone, &["FAILOVER", "ABORT"]),
            asks(&replica, &["FAILOVER"]),
            asks(&primary, &["FAILOVER", "TO", "127.0.0.1", "1"]),
            asks(&primary, &["FAILOVER", "TO", "127.0.0.1", "x"]),
            asks(&primary, &["FAILOVER", "TO", "nobody", &port]),
            asks(&primary, &["FAILOVER", "TO", "127.0.0.1"]),
            asks(&primary, &["FAILOVER", "TO", "127.0.0.1", &port, "FORCE"]),
            asks(&primary, &["FAILOVER", "FORCE", "TIMEOUT", "100"]),
            asks(&primary, &["FAILOVER", "TIMEOUT", "0"]),
            asks(&primary, &["FAILOVER", "TIMEOUT", "-1"]),
            asks(&primary, &["FAILOVER", "TIMEOUT", "x"]),
            asks(&primary, &["FAILOVER", "ABORT", "NOW"]),
            asks(&primary, &["FAILOVER", "SOON"]),
            asks(&primary, &["PSYNC", "0123456789012345678901234567890123456789", "1", "FAILOVER"]),
            primary.info("master_failover_state"),
        ]
    };
    if have("redis-server") {
        assert_eq!(servers(Product::Ours), servers(Product::Redis));
    }
}

#[test]
fn a_replica_that_never_catches_up_ends_it_and_writes_go_on() {
    let (primary, replica) = pair(Product::Ours, Product::Ours);
    let port = replica.port.to_string();
    replica.freeze();
    primary.ok(&["SET", "k", "1"]);
    primary.ok(&["FAILOVER", "TO", "127.0.0.1", &port, "TIMEOUT", "300"]);
    assert_eq!(primary.info("master_failover_state"), "waiting-for-sync");
    assert!(primary.text(&["FAILOVER"]).starts_with("ERR FAILOVER already in progress"));
    assert!(
        primary.text(&["REPLICAOF", "127.0.0.1", &port]).starts_with("ERR REPLICAOF not allowed while failing over")
    );
    // Reads are answered; a write waits, and is run when it is over.
    let mut writer = primary.client();
    writer.send(&["SET", "k", "2"]);
    assert_eq!(primary.call(&["GET", "k"]), bulk("1"));
    assert_eq!(text(&writer.reply()), "OK");
    assert_eq!(primary.info("master_failover_state"), "no-failover");
    assert_eq!(primary.info("role"), "master");
    primary.expect_log("while waiting-for-sync: Replica never caught up before timeout");

    primary.ok(&["FAILOVER", "TO", "127.0.0.1", &port, "TIMEOUT", "60000"]);
    primary.ok(&["FAILOVER", "ABORT"]);
    assert_eq!(primary.info("master_failover_state"), "no-failover");
    assert!(primary.text(&["FAILOVER", "ABORT"]).starts_with("ERR No failover in progress"));
    primary.ok(&["SET", "k", "3"]);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
}

/// A primary and three replicas of these priorities, which it knows.
fn with_priorities(priorities: [&str; 3]) -> Vec<Server> {
    let mut servers = vec![ours(&[])];
    for priority in priorities {
        let replica = ours(&["--replica-priority", priority]);
        replica.follow(&servers[0]);
        servers.push(replica);
    }
    // A replica tells its priority with each acknowledgement.
    for replica in &servers[1..] {
        wait_until(PATIENCE, || is_online(&servers[0], replica));
        assert_eq!(servers[0].call(&["WAIT", "3", "10000"]), resp::Value::Int(3));
    }
    servers
}

#[test]
fn priorities_choose_who_takes_over() {
    let servers = with_priorities(["50", "10", "0"]);
    servers[0].ok(&["FAILOVER"]);
    wait_for_end(&servers[0]);
    // On a busy machine the best one may be late as well.
    if servers[2].info("role") != "master" {
        servers[0].expect_log("a better priority is late");
    }
    // The next choice, where the best one is late.
    let servers = with_priorities(["50", "10", "0"]);
    servers[2].freeze();
    servers[0].ok(&["SET", "k", "1"]);
    servers[0].ok(&["FAILOVER", "TIMEOUT", "10000"]);
    wait_for_end(&servers[0]);
    servers[0].expect_log("a better priority is late");
    assert_eq!(servers[1].info("role"), "master");
    servers[2].thaw();
    // Nobody may take over.
    let servers = with_priorities(["0", "0", "0"]);
    let refusal = servers[0].text(&["FAILOVER"]);
    assert!(refusal.starts_with("ERR FAILOVER without a target requires a replica"), "{refusal}");
}

#[test]
fn where_the_chosen_replica_is_not_reached_the_next_one_takes_over() {
    let mut servers = vec![ours(&[])];
    // Nobody listens where the first one says that it does.
    for options in [&["--replica-priority", "1", "--replica-announce-port", "1"][..], &[]] {
        let replica = ours(options);
        replica.follow(&servers[0]);
        servers.push(replica);
    }
    wait_until(PATIENCE, || servers[0].info("slave1").contains("state=online"));
    assert_eq!(servers[0].call(&["WAIT", "2", "10000"]), resp::Value::Int(2));
    servers[0].ok(&["FAILOVER"]);
    wait_for_end(&servers[0]);
    assert_eq!(
        (servers[0].info("role"), servers[2].info("role")),
        ("slave".into(), "master".into()),
        "{}",
        servers[0].log()
    );
}

#[test]
fn a_primary_that_a_sentinel_replaces_does_not_hand_over_by_itself() {
    let (primary, replica) = (ours(&[]), ours(&[]));
    replica.follow(&primary);
    let mut sentinel = primary.client();
    let hello = format!("127.0.0.1,26379,{},1,m,127.0.0.1,{},1", "a".repeat(40), primary.port);
    sentinel.ok(&["REPLCONF", "sentinel-hello", &hello]);
    sentinel.ok(&["CLIENT", "PAUSE", "60000", "WRITE"]);
    assert_eq!(primary.text(&["FAILOVER"]), "ERR FAILOVER already in progress.");
    sentinel.ok(&["CLIENT", "UNPAUSE"]);
    assert_eq!(primary.text(&["FAILOVER"]), "OK");
}

#[test]
fn clients_that_can_be_redirected_hear_where_the_primary_is() {
    let (primary, replica) = (ours(&[]), ours(&[]));
    let mut client = replica.client();
    client.ok(&["CLIENT", "CAPA", "redirect", "unknown"]);
    client.ok(&["SET", "k", "v"]);
    client.ok(&["MULTI"]);
    client.call(&["GET", "k"]);
    replica.follow(&primary);
    let elsewhere = Value::Error(format!("REDIRECT 127.0.0.1:{}", primary.port).into());
    assert_eq!(client.call(&["EXEC"]), elsewhere);
    assert_eq!((client.call(&["GET", "k"]), client.call(&["SET", "k", "v"])), (elsewhere.clone(), elsewhere.clone()));
    assert_eq!(client.call(&["PING"]), Value::Simple(b"PONG".to_vec()));
    client.ok(&["READONLY"]);
    assert_eq!((client.call(&["GET", "k"]), client.call(&["SET", "k", "v"])), (Value::Null, elsewhere.clone()));
    client.ok(&["READWRITE"]);
    assert_eq!(client.call(&["GET", "k"]), elsewhere);
    // Others are served as ever.
    assert_eq!(replica.call(&["GET", "k"]), Value::Null);
    assert!(replica.text(&["READONLY"]).contains("cluster support disabled"));
}

/// What a server remembers for its next start is by whom it was promoted.
#[test]
fn a_replica_that_a_person_promotes_forgets_its_group() {
    for by_sentinel in [true, false] {
        let primary = ours(&[]);
        // A server that has started as a primary would already list the server that it follows.
        let replica = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
        replica.wait_for_link();
        let mut sentinel = replica.client();
        let hello = format!("127.0.0.1,26379,{},1,m,127.0.0.1,{},1", "a".repeat(40), primary.port);
        sentinel.ok(&["REPLCONF", "sentinel-hello", &hello]);
        let file = replica.sentinels_file();
        let remembered = || std::fs::read_to_string(&file).unwrap_or_default();
        wait_until(PATIENCE, || remembered().contains("sentinel "));
        assert!(!remembered().contains("replica "), "{}", remembered());
        if by_sentinel {
            sentinel.ok(&["REPLICAOF", "NO", "ONE"]);
            wait_until(PATIENCE, || remembered().contains(&format!("replica 127.0.0.1 {}", primary.port)));
        } else {
            replica.ok(&["REPLICAOF", "NO", "ONE"]);
            wait_until(PATIENCE, || remembered().is_empty());
        }
    }
}
