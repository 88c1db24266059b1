//! A request above `proto-max-request-len` gets an error that names the limit, and its connection stays usable.

use crate::support::client::{bulk, encoded, text};
use crate::support::groups::shop::Shop;
use crate::support::{Client, PATIENCE, ours, wait_until};
use resp::Value;

const LIMIT: [&str; 2] = ["--proto-max-request-len", "1mb"];
const REFUSAL: &str = "longer than 1048576 bytes (proto-max-request-len)";

/// The value consists of requests, which would run if the server lost its place.
fn long_value() -> Vec<u8> {
    encoded(&[b"SET", b"smuggled", b"yes"]).repeat(100_000)
}

fn assert_long_requests_are_refused(client: &mut Client) {
    let value = long_value();
    let mut many_arguments: Vec<&[u8]> = vec![b"RPUSH", b"long"];
    many_arguments.resize(300_000, b"x");

    for request in [&[b"SET", &b"long"[..], &value, b"EX", b"100"][..], &[b"APPEND", b"long", &value], &many_arguments]
    {
        let pipeline = [encoded(&[b"SET", b"k", b"before"]), encoded(request), encoded(&[b"GET", b"k"])];
        client.raw(&pipeline.concat()).unwrap();
        assert_eq!(text(&client.reply()), "OK");
        let refusal = text(&client.reply());
        assert!(refusal.contains(REFUSAL), "{refusal}");
        assert_eq!(client.reply(), bulk("before"));
    }

    client.ok(&["MULTI"]);
    assert_eq!(client.text(&["SET", "smuggled", "yes"]), "QUEUED");
    client.raw(&encoded(&[b"SET", b"long", &value])).unwrap();
    assert!(text(&client.reply()).contains(REFUSAL));
    assert!(client.text(&["EXEC"]).starts_with("EXECABORT"));
    assert_eq!(client.call(&["EXISTS", "long", "smuggled"]), Value::Int(0));
}

#[test]
fn a_long_request_is_refused_and_those_around_it_run() {
    assert_long_requests_are_refused(&mut ours(&LIMIT).client());
}

#[test]
fn a_relayed_client_gets_the_same_refusals() {
    let shop = Shop::founded(3, &[]);
    let primary = shop.primary();
    shop.admin(primary).ok(&["CONFIG", "SET", "proto-max-request-len", "1mb"]);
    assert_long_requests_are_refused(&mut shop.app((primary + 1) % 3));
}

#[test]
fn the_refusal_comes_before_the_value_has_been_sent() {
    let server = ours(&LIMIT);
    let mut client = server.client();
    client.raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$149000000\r\n").unwrap();
    assert!(text(&client.reply()).contains(REFUSAL));
}

#[test]
fn the_limit_bounds_a_transaction_and_the_writes_of_a_script() {
    let server = ours(&[LIMIT[0], LIMIT[1], "--appendonly", "yes"]);
    let mut client = server.client();
    let value = "v".repeat(400_000);
    client.ok(&["MULTI"]);
    let replies = [(); 3].map(|()| client.text(&["SET", "k", &value]));
    assert!(replies[1] == "QUEUED" && replies[2].contains(REFUSAL), "{replies:?}");
    assert!(client.text(&["EXEC"]).starts_with("EXECABORT"));

    let refusal = client.text(&["EVAL", "for _ = 1, 9 do redis.call('SET', KEYS[1], ARGV[1]) end", "1", "k", &value]);
    assert!(refusal.contains("exceed proto-max-request-len"), "{refusal}");
}

#[test]
fn the_limit_does_not_apply_to_a_primarys_stream_or_to_files() {
    let primary = ours(&[]);
    let mut replica = ours(&[LIMIT[0], LIMIT[1], "--appendonly", "yes"]);
    replica.follow(&primary);
    replica.wait_for_link();

    let value = "v".repeat(3 << 20);
    let mut client = primary.client();
    client.ok(&["MULTI"]);
    for key in ["a", "b"] {
        client.call(&["SET", key, &value]);
    }
    client.call(&["EXEC"]);
    wait_until(PATIENCE, || replica.int(&["STRLEN", "b"]) == 3 << 20);

    replica.shutdown(&[]);
    replica.restart();
    assert_eq!(replica.int(&["STRLEN", "a"]), 3 << 20);
}
