//! A single server decodes the big payload of a `RESTORE` on a thread.

use crate::support::client::{encoded, text};
use crate::support::{Client, PATIENCE, ours, wait_until};
use resp::Value;

/// The payload of a set with so many members, which the server then no longer has.
fn payload_of_set(client: &mut Client, members: usize) -> Vec<u8> {
    let script = "for i = 1, ARGV[1] do redis.call('SADD', 'source', 'member:' .. i) end";
    client.call(&["EVAL", script, "0", &members.to_string()]);
    let payload = client.call(&["DUMP", "source"]).as_bytes().unwrap().to_vec();
    client.call(&["DEL", "source"]);
    payload
}

#[test]
fn other_clients_are_served_during_a_restore_which_then_sees_their_writes() {
    let server = ours(&[]);
    let (mut restorer, mut other) = (Client::tcp(server.port).unwrap(), Client::tcp(server.port).unwrap());
    let request = encoded(&[b"RESTORE", b"k", b"0", &payload_of_set(&mut other, 200_000)]);
    // The thread may end before the other client has looked.
    wait_until(PATIENCE, || {
        other.call(&["DEL", "k"]);
        restorer.raw(&request).unwrap();
        let mut is_postponed = false;
        wait_until(PATIENCE, || {
            is_postponed = other.text(&["CLIENT", "LIST"]).lines().any(|line| line.contains(" flags=b "));
            is_postponed || other.call(&["EXISTS", "k"]) == Value::Int(1)
        });
        let is_first = other.call(&["SETNX", "k", "v"]) == Value::Int(1);
        assert_eq!(text(&restorer.reply()).starts_with("BUSYKEY"), is_first);
        is_postponed && is_first
    });
}

#[test]
fn a_big_restore_keeps_its_place_in_a_pipeline_a_transaction_the_stream_and_the_file() {
    let primary = ours(&["--appendonly", "yes", "--enable-debug-command", "yes"]);
    let replica = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    let mut client = Client::tcp(primary.port).unwrap();
    let payload = payload_of_set(&mut client, 20_000);
    let restore = |key: &[u8], payload: &[u8]| encoded(&[b"RESTORE", key, b"0", payload]);
    let requests =
        [restore(b"a", &payload), b"SADD a one\r\nMULTI\r\n".to_vec(), restore(b"b", &payload), b"EXEC\r\n".to_vec()];
    client.raw(&[&requests.concat()[..], &restore(b"c", &payload[1..])].concat()).unwrap();
    let replies = [(); 6].map(|()| client.reply());
    assert_eq!(
        (text(&replies[0]), &replies[1], text(&replies[4].elements()[0])),
        ("OK".into(), &Value::Int(1), "OK".into())
    );
    assert!(text(&replies[5]).starts_with("ERR DUMP payload"));
    assert_eq!(client.call(&["WAIT", "1", "0"]), Value::Int(1));
    primary.ok(&["DEBUG", "LOADAOF"]);
    for server in [&primary, &replica] {
        assert_eq!(["a", "b", "c"].map(|key| server.call(&["SCARD", key])), [20_001, 20_000, 0].map(Value::Int));
    }
}
