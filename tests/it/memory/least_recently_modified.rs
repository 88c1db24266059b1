//! The eviction policies `allkeys-lrm` and `volatile-lrm`: only a change makes a key recent.

use crate::support::{PATIENCE, Product, Server, newest, ours, wait_until};

/// Requests that each concern the key that is their second word.
const REQUESTS: &[&str] = &[
    "GET s1",
    "TOUCH s2",
    "SETNX s3 x",
    "PERSIST s4",
    "GETEX s5",
    "SET s6 1",
    "INCR s7",
    "APPEND s8 x",
    "EXPIRE s9 1000",
    "SETBIT s10 20 1",
    "SET s11 2 NX",
    "SADD set1 a",
    "SADD set2 c",
    "SREM set3 c",
    "SREM set4 a",
    "HGET h1 a",
    "HSET h2 a 2",
    "HDEL h3 c",
    "LRANGE l1 0 -1",
    "LPOP l2",
    "ZSCORE z1 a",
    "ZADD z2 1 a",
    "ZADD z3 5 a",
];

#[test]
fn only_changes_reset_the_idle_time_as_in_redis() {
    let Some(redis) = newest("redis-server") else { return };
    let servers = [Product::Ours, redis].map(|product| Server::start(product, &["--maxmemory-policy", "allkeys-lrm"]));
    let requests: Vec<Vec<&str>> = REQUESTS.iter().map(|line| line.split(' ').collect()).collect();
    for server in &servers {
        for key in requests.iter().map(|words| words[1]) {
            match key.trim_end_matches(|c: char| c.is_ascii_digit()) {
                "set" => server.call(&["SADD", key, "a", "b"]),
                "h" => server.call(&["HSET", key, "a", "1"]),
                "l" => server.call(&["RPUSH", key, "a", "b"]),
                "z" => server.call(&["ZADD", key, "1", "a"]),
                _ => server.call(&["SET", key, "1"]),
            };
        }
        server.ok(&["SET", "last", "1"]);
    }
    let [mine, theirs] = servers.map(|server| {
        let idle = |key: &str| server.int(&["OBJECT", "IDLETIME", key]);
        wait_until(PATIENCE, || idle("last") >= 2);
        let is_reset = |words: &Vec<&str>| {
            server.call(words);
            // An untouched key is at least as old as the one that was made last.
            let oldest = idle("last");
            (words.join(" "), idle(words[1]) < oldest)
        };
        requests.iter().map(is_reset).collect::<Vec<_>>()
    });
    assert_eq!(mine, theirs);
    assert!(mine.iter().any(|(_, reset)| *reset) && mine.iter().any(|(_, reset)| !reset));
}

#[test]
fn keys_that_are_only_read_are_evicted_before_keys_that_are_written() {
    for policy in ["allkeys-lrm", "volatile-lrm"] {
        let server = ours(&["--maxmemory-policy", policy, "--maxmemory-samples", "64"]);
        let (value, mut client) = ("v".repeat(20_000), server.client());
        let keys = |kind: &str| (0..100).map(|n| format!("{kind}:{n}")).collect::<Vec<_>>();
        client.ok(&["SET", "lasting", &value]);
        for key in [keys("written"), keys("read")].concat() {
            client.ok(&["SET", &key, &value, "EX", "1000"]);
        }
        wait_until(PATIENCE, || server.int(&["OBJECT", "IDLETIME", "read:99"]) >= 1);
        keys("written").iter().for_each(|key| _ = client.call(&["SETRANGE", key, "0", "w"]));
        keys("read").iter().for_each(|key| _ = client.call(&["STRLEN", key]));
        client.ok(&["CONFIG", "SET", "maxmemory", &(server.number("used_memory") - 600_000).to_string()]);
        wait_until(PATIENCE, || client.text(&["SET", "more", "v"]) == "OK" && server.number("evicted_keys") >= 10);
        let left = |kind: &str| keys(kind).iter().map(|key| server.int(&["EXISTS", key])).sum::<i64>();
        assert!(left("written") == 100 && left("read") < 92, "{policy}: {} {}", left("written"), left("read"));
        assert!(policy == "allkeys-lrm" || server.int(&["EXISTS", "lasting"]) == 1);
    }
}
