//! MIGRATE between servers of both makers.

use crate::support::client::bulk;
use crate::support::data::{fill, lasting};
use crate::support::time_bounds::expect_within;
use crate::support::{Product, Server, free_port, ours, products};
use resp::Value;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::{Duration, Instant};

/// Types and values of database 0. The time of their end is told as a distance, so it may move a little on the way.
fn first_database(server: &Server) -> BTreeMap<Vec<u8>, (String, Vec<Vec<u8>>)> {
    let of_first = lasting(server).into_iter().filter(|((db, _), _)| *db == 0);
    of_first.map(|((_, key), (kind, items, _))| (key, (kind, items))).collect()
}

#[test]
fn keys_of_all_types_go_to_another_server() {
    for (from, to) in [(Product::Ours, Product::Ours), (Product::Ours, Product::Redis), (Product::Redis, Product::Ours)]
    {
        if !products().contains(&Product::Redis) && from != to {
            continue;
        }
        let (a, b) = (Server::start(from, &[]), Server::start(to, &[]));
        let port = b.port.to_string();
        fill(&a, 300, 3);
        a.ok(&["SET", "short", "v", "PX", "100000"]);
        let before = first_database(&a);
        let words = ["MIGRATE", "127.0.0.1", &port, "", "0", "5000", "KEYS", "missing"];
        let mut words: Vec<Vec<u8>> = words.into_iter().map(|word| word.as_bytes().to_vec()).collect();
        words.extend(before.keys().cloned());
        assert_eq!(a.client().pipeline(&[words]), [Value::Simple(b"OK".to_vec())]);
        assert!(first_database(&a).is_empty(), "{from:?} has not let go of all");
        let arrived = first_database(&b);
        let differs = |key: &&Vec<u8>| arrived.get(*key) != before.get(*key);
        let differing: Vec<_> = before.keys().filter(differs).map(|key| key.escape_ascii().to_string()).collect();
        assert!(differing.is_empty() && arrived.len() == before.len(), "{from:?} to {to:?}: {differing:?}");
        assert!((90_000..=100_000).contains(&b.int(&["PTTL", "short"])));
    }
}

#[test]
fn what_did_not_arrive_stays() {
    let (a, b) = (ours(&[]), ours(&["--requirepass", "secret"]));
    let (port, replica) = (b.port.to_string(), ours(&[]));
    replica.follow(&a);
    let migrate = |rest: &[&str]| a.text(&[&["MIGRATE", "127.0.0.1", &port][..], rest].concat());
    a.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    assert!(migrate(&["a", "0", "1000"]).starts_with("ERR Target instance replied with error: NOAUTH"));
    assert!(migrate(&["a", "0", "1000", "AUTH", "wrong"]).contains("WRONGPASS"));
    assert_eq!(migrate(&["missing", "0", "1000"]), "NOKEY");
    let login = ["AUTH2", "default", "secret"];
    assert_eq!(migrate(&[&["a", "0", "1000", "COPY"][..], &login].concat()), "OK");
    assert_eq!(a.call(&["GET", "a"]), bulk("1"));
    // One of two is refused: the other has gone.
    let both = migrate(&[&["", "0", "1000"][..], &login, &["KEYS", "a", "b"]].concat());
    assert!(both.contains("BUSYKEY"), "{both}");
    assert_eq!(a.call(&["MGET", "a", "b", "c"]), Value::Array(vec![bulk("1"), Value::Null, bulk("3")]));
    assert_eq!(migrate(&[&["a", "0", "1000", "REPLACE"][..], &login].concat()), "OK");
    assert_eq!(b.call(&["DBSIZE"]), Value::Int(2));
    assert!(migrate(&[&["c", "99", "1000"][..], &login].concat()).contains("DB index is out of range"));
    assert!(migrate(&["c", "0", "1000", "KEYS", "c"]).contains("the key argument must be set to the empty string"));
    assert!(migrate(&["c", "0", "1000", "AUTH"]).contains("syntax error"));
    replica.wait_for_offset_of(&a);
    assert_eq!(replica.call(&["KEYS", "*"]), Value::Array(vec![bulk("c")]));
}

#[test]
fn the_connection_serves_again_until_the_target_closes_it() {
    let (a, b) = (ours(&[]), ours(&[]));
    let migrate = |key| {
        a.ok(&["SET", key, "v"]);
        a.ok(&["MIGRATE", "127.0.0.1", &b.port.to_string(), key, "0", "1000"]);
        b.number("total_connections_received")
    };
    let first = migrate("1");
    assert_eq!(a.number("migrate_cached_sockets"), 1);
    assert_eq!(migrate("2"), first);
    assert_eq!(b.call(&["CLIENT", "KILL", "TYPE", "normal"]), Value::Int(1));
    assert_eq!(migrate("3"), first + 1);
    assert_eq!(b.call(&["DBSIZE"]), Value::Int(3));
}

#[test]
fn a_target_that_is_silent_is_given_up() {
    let a = ours(&[]);
    a.ok(&["SET", "a", "1"]);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port().to_string();
    assert_eq!(
        a.text(&["MIGRATE", "127.0.0.1", &port, "a", "0", "100"]),
        "IOERR error or timeout reading to target instance"
    );
    let nobody = free_port().to_string();
    assert!(a.text(&["MIGRATE", "127.0.0.1", &nobody, "a", "0", "100"]).starts_with("IOERR error or timeout writing"));
    assert_eq!(a.call(&["GET", "a"]), bulk("1"));
}

#[test]
fn a_target_that_stands_still_is_waited_for_once() {
    let (a, b) = (ours(&["--rdbcompression", "no"]), ours(&[]));
    // More than the sockets hold.
    a.ok(&["SET", "a", &"x".repeat(40_000_000)]);
    b.freeze();
    let began = Instant::now();
    let said = a.text(&["MIGRATE", "127.0.0.1", &b.port.to_string(), "a", "0", "3000"]);
    assert_eq!(said, "IOERR error or timeout writing to target instance");
    expect_within(Duration::from_millis(5900), began.elapsed(), "the timeout");
    b.thaw();
}
