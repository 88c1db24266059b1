//! Clients that write a whole pipeline before they read: what the server holds for them, and that sending is progress.

use crate::support::client::{encoded, text};
use crate::support::{Client, PATIENCE, Server, free_port, ours, wait_until};
use resp::Value;

/// Replies copy a value of this length.
const VALUE_BYTES: usize = 4000;
/// Makes the budget of replies 1 MB.
const SMALL: [&str; 2] = ["--maxmemory", "32mb"];

fn with_value(options: &[&str]) -> Server {
    let server = ours(options);
    server.ok(&["SET", "value", &"v".repeat(VALUE_BYTES)]);
    server
}

/// Requests whose replies have so many megabytes, and their number.
fn reads(megabytes: usize) -> (Vec<u8>, usize) {
    let count = (megabytes << 20) / VALUE_BYTES;
    (encoded(&[b"GET", b"value"]).repeat(count), count)
}

fn take_values(client: &mut Client, count: usize) {
    for _ in 0..count {
        assert_eq!(client.reply().as_bytes().map(<[u8]>::len), Some(VALUE_BYTES));
    }
}

/// Writes a pipeline, waits until the server has received it, and returns the bytes of requests and of replies that the server holds.
fn held_after(server: &Server, client: &mut Client, pipeline: &[u8]) -> (usize, usize) {
    let Value::Int(id) = client.call(&["CLIENT", "ID"]) else { panic!("an ID is a number") };
    let field = |name: &str| -> usize {
        let line = server.text(&["CLIENT", "LIST", "ID", &id.to_string()]);
        line.split_whitespace().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap().parse().unwrap()
    };
    let before = field("tot-net-in");
    client.raw(pipeline).unwrap();
    wait_until(PATIENCE, || field("tot-net-in") == before + pipeline.len());
    // Each request of the test takes a round, and each round runs some of the pipeline, unless that waits.
    let mut commands = 0;
    wait_until(PATIENCE, || std::mem::replace(&mut commands, field("tot-cmds")) == commands);
    (field("qbuf"), field("omem"))
}

#[test]
fn without_maxmemory_a_pipeline_runs_although_its_replies_wait() {
    let (server, (requests, count)) = (with_value(&[]), reads(40));
    let mut client = server.client();
    assert_eq!(held_after(&server, &mut client, &requests).0, 0);
    take_values(&mut client, count);
}

#[test]
fn beyond_its_budget_a_client_holds_the_smaller_of_its_requests_and_its_replies() {
    for backend in ["io_uring", "epoll"] {
        let server = with_value(&[&SMALL[..], &["--io-backend", backend]].concat());
        let (mut reader, mut writer) = (server.client(), server.client());
        let (requests, count) = reads(30);
        let (request_bytes, reply_bytes) = held_after(&server, &mut reader, &requests);
        assert!(request_bytes > 0 && reply_bytes < 2 << 20, "{backend}: {request_bytes} and {reply_bytes}");
        take_values(&mut reader, count);

        let (requests, count) = reads(10);
        let writes = encoded(&[b"SET", b"k", &[b'x'; 10_000]]).repeat(3000);
        let (request_bytes, reply_bytes) = held_after(&server, &mut writer, &[requests, writes].concat());
        assert!(request_bytes <= reply_bytes && reply_bytes < 11 << 20, "{backend}: {request_bytes} and {reply_bytes}");
        take_values(&mut writer, count);
        for _ in 0..3000 {
            assert_eq!(text(&writer.reply()), "OK");
        }
    }
}

#[test]
fn what_the_server_holds_back_or_runs_ahead_takes_no_client_to_a_limit() {
    let server = with_value(&[&SMALL[..], &["--client-query-buffer-limit", "1mb"]].concat());
    let ((requests, count), mut client) = (reads(20), server.client());
    client.raw(&[requests, encoded(&[b"EXISTS", &[b'k'; 100]]).repeat(50_000)].concat()).unwrap();
    take_values(&mut client, count);
    for _ in 0..50_000 {
        assert_eq!(client.reply(), Value::Int(0));
    }

    let server = with_value(&["--client-output-buffer-limit", "normal 8mb 0 0"]);
    let ((requests, count), mut client) = (reads(40), server.client());
    held_after(&server, &mut client, &requests);
    take_values(&mut client, count);
}

#[test]
fn a_pipeline_continues_if_reading_was_paused_at_the_end_of_a_blocking_command() {
    // The server stops reading a postponed client at the last of so many bytes.
    const PAUSING_BYTES: usize = (1 << 20) + 1;
    let (server, (requests, count)) = (with_value(&[]), reads(40));
    let mut client = server.client();
    held_after(&server, &mut client, &requests);
    let write_and_block = |key_bytes: usize| {
        [encoded(&[b"SET", b"first", b"1"]), encoded(&[b"BLPOP", &vec![b'k'; key_bytes], b"0.01"])].concat()
    };
    let framing_bytes = write_and_block(1_000_000).len() - 1_000_000;
    server.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    client.raw(&write_and_block(PAUSING_BYTES - framing_bytes)).unwrap();
    wait_until(PATIENCE, || server.text(&["CLIENT", "LIST"]).contains(&format!(" qbuf={PAUSING_BYTES} ")));
    server.ok(&["CLIENT", "UNPAUSE"]);
    client.send(&["SET", "last", "1"]);
    wait_until(PATIENCE, || server.int(&["EXISTS", "last"]) == 1);
    take_values(&mut client, count);
}

#[test]
fn a_client_that_is_still_sending_is_not_idle_on_any_port() {
    let ports = [free_port(), free_port()].map(|port| port.to_string());
    let options = |port| [&SMALL[..], &["--timeout", "2", "--primary-port", port]].concat();
    let (primary, replica) = (with_value(&options(&ports[0])), ours(&options(&ports[1])));
    replica.follow(&primary);
    replica.wait_for_link();
    let (requests, count) = reads(30);
    let mut senders = [primary.port, ports[1].parse().unwrap()].map(|port| Client::tcp(port).unwrap());
    for sender in &mut senders {
        sender.raw(&requests).unwrap();
    }
    let mut pings = 0;
    // Two idle clients in turn outlast the timeout, however late the senders' replies have stopped moving.
    for _ in 0..2 {
        let mut idle = primary.client();
        idle.ok(&["CLIENT", "SETNAME", "idle"]);
        wait_until(PATIENCE, || {
            for sender in &mut senders {
                sender.send(&["PING"]);
            }
            pings += 1;
            !primary.text(&["CLIENT", "LIST"]).contains("name=idle")
        });
    }
    // One sender is idle while the other reads.
    for server in [&primary, &replica] {
        server.ok(&["CONFIG", "SET", "timeout", "0"]);
    }
    for sender in &mut senders {
        take_values(sender, count);
        for _ in 0..pings {
            assert_eq!(text(&sender.reply()), "PONG");
        }
    }
}

#[test]
fn a_client_that_reads_slowly_behind_a_relay_is_not_idle() {
    let ports = [free_port(), free_port()].map(|port| port.to_string());
    let options = |port| [&SMALL[..], &["--primary-port", port]].concat();
    let (primary, replica) = (with_value(&options(&ports[0])), ours(&options(&ports[1])));
    replica.follow(&primary);
    replica.wait_for_link();
    let ((requests, mut count), mut reader) = (reads(40), Client::tcp(ports[1].parse().unwrap()).unwrap());
    reader.raw(&requests).unwrap();
    take_values(&mut reader, 1);
    count -= 1;
    primary.ok(&["CONFIG", "SET", "timeout", "1"]);
    for _ in 0..3 {
        let mut idle = primary.client();
        idle.ok(&["CLIENT", "SETNAME", "idle"]);
        wait_until(PATIENCE, || !primary.text(&["CLIENT", "LIST"]).contains("name=idle"));
        take_values(&mut reader, 10);
        count -= 10;
    }
    primary.ok(&["CONFIG", "SET", "timeout", "0"]);
    take_values(&mut reader, count);
}
