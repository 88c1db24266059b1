//! Long values that are received into their chunks and sent from them: no client, replica or file sees a difference.

use crate::support::certificates::Certificates;
use crate::support::client::{encoded, id_of, text, texts};
use crate::support::memory::peak_bytes;
use crate::support::{Client, PATIENCE, Server, free_port, ours, wait_until};
use resp::Value;
use std::io::Write;

/// Around the bounds for sharing, for receiving apart, for a chunk and for a flat string; and more than a round reads.
const LENGTHS: [usize; 9] = [8191, 8192, 32_767, 32_768, 65_528, 100_000, 262_144, 262_145, 3 << 20];
/// More than the kernel buffers on both ends of a connection.
const STUCK_BYTES: usize = 48 << 20;

fn on_each_path(options: &[&str], test: impl Fn(Server)) {
    for (backend, threads) in [("io_uring", "1"), ("epoll", "1"), ("io_uring", "2")] {
        test(ours(&[&["--io-backend", backend, "--io-threads", threads], options].concat()));
    }
}

/// Bytes that differ from place to place, and from those of other seeds.
fn pattern(len: usize, seed: u8) -> Vec<u8> {
    let mut bytes = (0..=250u8).map(|at| at.wrapping_add(seed)).collect::<Vec<_>>().repeat(len / 251 + 1);
    bytes.truncate(len);
    bytes
}

fn ok() -> Value {
    Value::Simple("OK".into())
}

#[track_caller]
fn expect_string(client: &mut Client, expected: &[u8]) {
    assert!(client.reply().as_bytes() == Some(expected), "another reply than the string of {} bytes", expected.len());
}

fn field(server: &Server, id: &str, name: &str) -> usize {
    let line = server.text(&["CLIENT", "LIST", "ID", id]);
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok()).unwrap()
}

/// Sends one pipeline that sets a key of each length in each way, and reads each key back at once.
fn set_and_get(client: &mut Client) {
    let (mut requests, mut values) = (Vec::new(), Vec::new());
    for (seed, len) in LENGTHS.into_iter().cycle().take(4 * LENGTHS.len()).enumerate() {
        let (key, value) = (format!("key:{seed}").into_bytes(), pattern(len, seed as u8));
        requests.extend(match seed % 4 {
            0 => encoded(&[b"SET", &key, &value]),
            1 => encoded(&[b"set", &key, &value, b"EX", b"1000"]),
            2 => encoded(&[b"SETEX", &key, b"1000", &value]),
            _ => encoded(&[b"MSET", &key, &value]),
        });
        requests.extend(encoded(&[b"GET", &key]));
        values.push(value);
    }
    client.raw(&requests).unwrap();
    for value in values {
        assert_eq!(client.reply(), ok());
        expect_string(client, &value);
    }
}

#[test]
fn a_pipeline_of_long_values_is_stored_and_counted_byte_for_byte() {
    on_each_path(&[], |server| {
        let mut client = server.client();
        let id = id_of(&mut client);
        set_and_get(&mut client);
        let [received, sent] = ["tot-net-in", "tot-net-out"].map(|name| field(&server, &id, name));
        let (value, mut requests) = (pattern(100_000, 1), Vec::new());
        (0..30).for_each(|_| requests.extend(encoded(&[b"SET", b"k", &value])));
        requests.extend(encoded(&[b"GET", b"k"]));
        client.raw(&requests).unwrap();
        (0..30).for_each(|_| assert_eq!(client.reply(), ok()));
        expect_string(&mut client, &value);
        assert_eq!(field(&server, &id, "tot-net-in") - received, requests.len());
        assert_eq!(field(&server, &id, "tot-net-out") - sent, 30 * "+OK\r\n".len() + "$100000\r\n\r\n".len() + 100_000);
        assert_eq!(field(&server, &id, "qbuf") + field(&server, &id, "argv-mem"), 0);
    });
}

#[test]
fn long_values_pass_through_tls_and_a_relay() {
    let certificates = Certificates::new();
    let ((options, port), [own, relayed]) = (certificates.options(), [free_port(), free_port()]);
    let own_word = own.to_string();
    let options: Vec<&str> = options.iter().map(String::as_str).chain(["--primary-port", &own_word]).collect();
    let (primary, replica) = (ours(&options), ours(&["--primary-port", &relayed.to_string()]));
    replica.follow(&primary);
    replica.wait_for_link();
    set_and_get(&mut Client::secure(port, &certificates.client("all")).unwrap());
    set_and_get(&mut Client::tcp(own).unwrap());
    let (mut session, value) = (Client::tcp(relayed).unwrap(), pattern(300_000, 9));
    session.raw(&[encoded(&[b"SET", b"k", &value]), encoded(&[b"GET", b"k"])].concat()).unwrap();
    assert_eq!(session.reply(), ok());
    expect_string(&mut session, &value);
}

#[test]
fn replicas_and_the_append_only_file_get_long_values() {
    let (mut primary, replica) = (ours(&["--appendonly", "yes", "--appendfsync", "always"]), ours(&[]));
    replica.follow(&primary);
    replica.wait_for_link();
    set_and_get(&mut primary.client());
    replica.wait_for_offset_of(&primary);
    assert_eq!(primary.number("sync_full"), 1);
    primary.kill();
    primary.restart();
    for server in [&primary, &replica] {
        let mut client = server.client();
        for (seed, len) in LENGTHS.into_iter().cycle().take(4 * LENGTHS.len()).enumerate() {
            client.send(&["GET", &format!("key:{seed}")]);
            expect_string(&mut client, &pattern(len, seed as u8));
        }
    }
}

#[test]
fn a_value_that_changes_while_it_is_sent_arrives_as_it_was() {
    on_each_path(&[], |server| {
        let (mut reader, chunked, flat) = (server.client(), pattern(STUCK_BYTES, 0), pattern(200_000, 7));
        let id = id_of(&mut reader);
        reader.raw(&[encoded(&[b"SET", b"chunked", &chunked]), encoded(&[b"SET", b"flat", &flat])].concat()).unwrap();
        assert_eq!([reader.reply(), reader.reply()], [ok(), ok()]);
        reader.send(&["MGET", "chunked", "flat"]);
        wait_until(PATIENCE, || field(&server, &id, "omem") > STUCK_BYTES);
        assert!(field(&server, &id, "tot-mem") > STUCK_BYTES);
        for (key, len) in [("chunked", STUCK_BYTES), ("flat", flat.len())] {
            server.int(&["APPEND", key, "more"]);
            server.int(&["SETRANGE", key, &(len - 100).to_string(), "changed"]);
        }
        server.ok(&["FLUSHALL", "SYNC"]);
        assert!(reader.reply() == Value::Array(vec![Value::Bulk(chunked), Value::Bulk(flat)]));
        wait_until(PATIENCE, || server.number("used_memory") < STUCK_BYTES as i64 / 4);
    });
}

#[test]
fn a_request_may_pause_at_any_byte_around_its_value() {
    on_each_path(&[], |server| {
        let (mut client, value) = (server.client(), pattern(70_000, 3));
        let id = id_of(&mut client);
        let request = encoded(&[b"SET", b"k", &value, b"PX", b"1000000"]);
        let end = request.len() - "\r\n$2\r\nPX\r\n$7\r\n1000000\r\n".len();
        let start = end - value.len();
        for pauses in [[start - 1, start, start + 9000, end], [start + 1, end - 1, end + 1, end + 9]] {
            let (before, mut sent) = (field(&server, &id, "tot-net-in"), 0);
            for pause in pauses {
                client.raw(&request[std::mem::replace(&mut sent, pause)..pause]).unwrap();
                wait_until(PATIENCE, || field(&server, &id, "tot-net-in") == before + pause);
                assert_eq!(field(&server, &id, "qbuf") + field(&server, &id, "argv-mem"), pause);
            }
            client.raw(&request[sent..]).unwrap();
            assert_eq!(client.reply(), ok());
            client.send(&["GETDEL", "k"]);
            expect_string(&mut client, &value);
        }
    });
}

#[test]
fn requests_that_wait_keep_their_values() {
    on_each_path(&[], |server| {
        let (mut client, values) = (server.client(), [pattern(40_000, 1), pattern(600_000, 2)]);
        let sets = [encoded(&[b"SET", b"a", &values[0]]), encoded(&[b"SET", b"b", &values[1]])].concat();
        for first in [&[&b"PING"[..]][..], &[b"BLPOP", b"list", b"0"]] {
            let id = id_of(&mut client);
            let is_paused = first.len() == 1;
            if is_paused {
                server.ok(&["CLIENT", "PAUSE", "1000000", "WRITE"]);
            }
            let (mut writer, requests) = (client.writer(), [&encoded(first)[..], &sets].concat());
            let writing = std::thread::spawn(move || writer.write_all(&requests));
            wait_until(PATIENCE, || field(&server, &id, "qbuf") == sets.len());
            assert_eq!(server.int(&["EXISTS", "a", "b"]), 0);
            server.call(if is_paused { &["CLIENT", "UNPAUSE"][..] } else { &["RPUSH", "list", "x"] });
            writing.join().unwrap().unwrap();
            client.reply();
            assert_eq!([client.reply(), client.reply()], [ok(), ok()]);
            for (key, value) in ["a", "b"].into_iter().zip(&values) {
                client.send(&["GETDEL", key]);
                expect_string(&mut client, value);
            }
        }
    });
}

#[test]
fn transactions_monitors_and_the_slow_log_see_the_whole_value() {
    let (server, value) = (ours(&["--slowlog-log-slower-than", "0"]), "v".repeat(300_000));
    let (mut client, mut monitor) = (server.client(), server.client());
    client.ok(&["SET", "k", &value]);
    let Value::Array(log) = client.call(&["SLOWLOG", "GET", "1"]) else { panic!("the log is an array") };
    let Value::Array(entry) = &log[0] else { panic!("an entry is an array") };
    assert_eq!(texts(&entry[3]), ["SET", "k", &format!("{}... ({} more bytes)", &value[..128], value.len() - 128)]);
    client.ok(&["MULTI"]);
    assert_eq!(client.text(&["SET", "queued", &value]), "QUEUED");
    assert_eq!(client.call(&["EXEC"]), Value::Array(vec![ok()]));
    monitor.ok(&["MONITOR"]);
    client.ok(&["SET", "monitored", &value]);
    assert!(text(&monitor.reply()).ends_with(&format!(r#""SET" "monitored" "{value}""#)));
    assert!(texts(&client.call(&["MGET", "k", "queued", "monitored"])) == [&value[..]; 3]);
}

#[test]
fn the_limits_of_buffers_count_long_values() {
    on_each_path(&["--client-query-buffer-limit", "2mb"], |server| {
        // Each request is below the limit, however many are read in a round.
        let (mut client, request) = (server.client(), encoded(&[b"SET", b"k", &pattern(1_200_000, 0)]));
        client.raw(&request.repeat(4)).unwrap();
        (0..4).for_each(|_| assert_eq!(client.reply(), ok()));
        // The server may close before it has been sent all.
        let _ = client.raw(&encoded(&[b"SET", b"long", &pattern(2_100_000, 0)]));
        assert!(client.is_closed());
        assert_eq!(
            (server.int(&["EXISTS", "long"]), server.number("client_query_buffer_limit_disconnections")),
            (0, 1)
        );
        server.ok(&["CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0"]);
        let mut reader = server.client();
        reader.send(&["GET", "k"]);
        assert!(reader.is_closed());
        assert_eq!(server.number("client_output_buffer_limit_disconnections"), 1);
    });
}

#[test]
fn an_announced_length_allocates_nothing_and_a_client_that_leaves_frees_its_value() {
    on_each_path(&[], |server| {
        let (mut client, used) = (server.client(), || server.number("used_memory"));
        let (id, head) = (id_of(&mut client), b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000000\r\n");
        let (before, mut sent) = (used(), head.len());
        client.raw(head).unwrap();
        for more in [0, 20_000, 16 << 20] {
            client.raw(&pattern(more, 1)).unwrap();
            sent += more;
            wait_until(PATIENCE, || field(&server, &id, "qbuf") + field(&server, &id, "argv-mem") == sent);
            assert!(used() - before < sent as i64 + (2 << 20), "{} bytes for {sent}", used() - before);
        }
        drop(client);
        wait_until(PATIENCE, || used() - before < 2 << 20);
        assert_eq!(server.int(&["DBSIZE"]), 0);
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn saving_a_long_value_takes_no_copy_of_it() {
    const LEN: usize = 32 << 20;
    let mut random = crate::support::data::Random::new(1);
    // LZF looks back 8 KB, so the first does not shrink at all, and the second to a half.
    let noise: Vec<u8> = (0..1 << 16).map(|_| random.below(256) as u8).collect();
    let halves: Vec<u8> = noise.chunks(100).flat_map(|chunk| chunk.repeat(2)).collect();
    for (command, block) in [("SET", &noise), ("SET", &halves), ("RPUSH", &halves)] {
        let mut server = ours(&["--aof-use-rdb-preamble", "no"]);
        let mut client = server.client();
        client.raw(&encoded(&[command.as_bytes(), b"k", &block.repeat(LEN / block.len())])).unwrap();
        client.reply();
        client.ok(&["MEMORY", "PURGE"]);
        // This resets the peak of the resident memory.
        std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5").unwrap();
        let before = peak_bytes(server.pid());
        for (start, running) in [("BGSAVE", "rdb_bgsave_in_progress"), ("BGREWRITEAOF", "aof_rewrite_in_progress")] {
            client.call(&[start]);
            wait_until(PATIENCE, || server.number(running) == 0);
            let growth = peak_bytes(server.pid()) - before;
            assert!(growth < LEN as i64 / 4, "{command}, {start}: {growth} bytes more");
        }
        let digest = server.text(&["DEBUG", "DIGEST"]);
        server.kill();
        server.restart();
        assert_eq!(server.text(&["DEBUG", "DIGEST"]), digest);
    }
}
