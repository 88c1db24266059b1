//! What is said in the corners of commands: the same lines to Redis and to us, the same words back.

use crate::support::{Client, Product, Server, have, products};
use resp::Value;

/// Lines as a person would type them, each list sent over a connection of its own to a server of its own.
const TALKS: &[&[&str]] = &[
    &["MULTI", "SSUBSCRIBE a", "EXEC", "MULTI", "SUBSCRIBE a", "EXEC"],
    &[
        "COMMAND GETKEYS SSUBSCRIBE a",
        "COMMAND GETKEYS SPUBLISH a b",
        "COMMAND GETKEYSANDFLAGS SSUBSCRIBE a",
        "COMMAND GETKEYS PING a",
        "COMMAND GETKEYS SET a",
    ],
    &["COMMAND INFO PUBLISH", "COMMAND INFO SPUBLISH"],
    &[
        "CONFIG SET maxmemory --1",
        "CONFIG SET maxmemory -1",
        "CONFIG SET maxmemory 5mbb",
        "CONFIG SET repl-backlog-size --5mb",
        "CONFIG SET maxmemory-clients -1",
        "CONFIG GET maxmemory",
    ],
    &[
        "CONFIG SET latency-tracking-info-percentiles a",
        "CONFIG SET latency-tracking-info-percentiles 101",
        "CONFIG SET latency-tracking-info-percentiles -1",
    ],
    &[
        "EVAL return{tostring(redis.acl_check_cmd('GET')),tostring(redis.acl_check_cmd('CONFIG'))} 0",
        "EVAL return{tostring(redis.acl_check_cmd('SET')),tostring(redis.acl_check_cmd('SORT','a','b','c'))} 0",
        "ACL SETUSER default resetkeys ~b",
        "EVAL return{tostring(redis.acl_check_cmd('GET')),tostring(redis.acl_check_cmd('PING'))} 0",
        "EVAL return{tostring(redis.acl_check_cmd('GET','a')),tostring(redis.acl_check_cmd('GET','b'))} 0",
    ],
];

/// Each line with its answer.
fn talk(product: Product, lines: &[&str]) -> Vec<String> {
    let server = Server::start(product, &["--save", ""]);
    let mut client = server.client();
    let answer = |line: &&str| format!("{line}: {}", shown(&client.call(&line.split(' ').collect::<Vec<_>>())));
    lines.iter().map(answer).collect()
}

/// A reply that a person can read.
fn shown(reply: &Value) -> String {
    match (reply, reply.as_bytes()) {
        (_, Some(text)) => format!("{:?}", String::from_utf8_lossy(text)),
        (Value::Array(items), None) => format!("{:?}", items.iter().map(shown).collect::<Vec<_>>()),
        (other, None) => format!("{other:?}"),
    }
}

#[test]
fn the_corners_of_commands_say_the_same() {
    if !have("redis-server") {
        return;
    }
    for lines in TALKS {
        assert_eq!(talk(Product::Ours, lines), talk(Product::Redis, lines));
    }
}

/// The field of a client's own line in `CLIENT LIST`.
fn own(client: &mut Client, field: &str) -> String {
    let line = client.text(&["CLIENT", "INFO"]);
    let found = line.split([' ', '\n']).find_map(|word| word.strip_prefix(field)?.strip_prefix('='));
    found.unwrap_or_else(|| panic!("{field} is not in {line}")).to_owned()
}

#[test]
fn the_counters_of_clients_and_commands_mean_the_same() {
    for product in products() {
        let server = Server::start(product, &["--save", ""]);
        let (mut client, mut other) = (server.client(), server.client());
        // Of a histogram that was switched off for a while only what is in it counts.
        for line in ["CONFIG SET latency-tracking no", "SET a 1", "CONFIG SET latency-tracking yes", "SET a 1"] {
            client.ok(&line.split(' ').collect::<Vec<_>>());
        }
        let histogram = format!("{:?}", client.call(&["LATENCY", "HISTOGRAM", "SET"]));
        assert!(histogram.contains("Int(1)") && !histogram.contains("Int(2), Bulk"), "{product:?}: {histogram}");
        // What CLIENT CACHING says holds though tracking is switched on once more.
        other.call(&["HELLO", "3"]);
        for line in ["CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES", "CLIENT TRACKING ON OPTIN"] {
            other.ok(&line.split(' ').collect::<Vec<_>>());
        }
        other.call(&["GET", "a"]);
        client.ok(&["SET", "a", "2"]);
        assert!(matches!(other.reply(), Value::Push(_)), "{product:?}");
        // Three clients wait until a deadline, with requests that take memory.
        let mut waiting = [(); 3].map(|()| server.client());
        let name = "k".repeat(1_000_000);
        waiting.iter_mut().for_each(|client| client.send(&["BLPOP", &name, "100"]));
        crate::support::wait_until(crate::support::PATIENCE, || server.number("clients_in_timeout_table") == 3);
        let lines = client.text(&["CLIENT", "LIST"]);
        let largest =
            lines.lines().filter_map(|line| line.split(" tot-mem=").nth(1)?.split(' ').next()?.parse::<u64>().ok());
        assert!(largest.max().unwrap() > 1_000_000, "{product:?}: {lines}");
        assert_eq!(own(&mut client, "cmd"), "client|info");
    }
}

#[test]
fn a_monitor_does_not_use_the_data() {
    for product in products() {
        let server = Server::start(product, &["--save", ""]);
        let mut monitor = server.client();
        monitor.ok(&["MONITOR"]);
        let refused = monitor.call(&["GET", "k"]);
        assert_eq!(refused, Value::Error(b"ERR Replica can't interact with the keyspace".to_vec()), "{product:?}");
    }
}
