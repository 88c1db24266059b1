//! Reads that run on a worker: what other clients, limits and the commit gate do meanwhile.

use crate::support::big_reads::{
    BusyWorkers, LOW_THRESHOLD, WORKERS_MAX, begin_slow_read, fill_list, slow_pattern, wait_for_readers,
};
use crate::support::client::{bulk, encoded, texts};
use crate::support::groups::voters::Voters;
use crate::support::{PATIENCE, Server, ours, wait_until};
use resp::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

fn on_each_path(test: impl Fn(Server)) {
    for (backend, threads) in [("io_uring", "1"), ("epoll", "3")] {
        test(ours(&[&LOW_THRESHOLD[..], &["--io-backend", backend, "--io-threads", threads]].concat()));
    }
}

#[test]
fn others_are_served_during_a_read_whose_reply_is_that_of_its_admission() {
    on_each_path(|server| {
        fill_list(&server, 1000, 100);
        let (busy, mut reader) = (BusyWorkers::of(&server), server.client());
        reader.send(&["LLEN", "list"]);
        busy.queue(&server, &mut reader, &["LRANGE", "list", "0", "-1"]);
        reader.send(&["LLEN", "list"]);
        assert_eq!(reader.reply(), Value::Int(1000));
        server.ok(&["FLUSHALL"]);
        assert_eq!(server.int(&["RPUSH", "list", "new"]), 1);
        // Closing their connections cancels the slow reads.
        drop(busy);
        assert_eq!(texts(&reader.reply()), vec!["x".repeat(100); 1000]);
        assert_eq!(reader.reply(), Value::Int(1));
        wait_for_readers(&server, 0);
        assert_eq!(server.number("big_reads_cancelled"), WORKERS_MAX as i64);
    });
}

#[test]
fn reads_that_wait_for_a_worker_hold_no_copies_of_the_data() {
    const DATA_BYTES: i64 = 2 << 20;
    let server = ours(&LOW_THRESHOLD);
    let replace_data = || {
        let script = "for i = 1, 2048 do redis.call('SET', i, string.rep('x', 1024)) end return 1";
        assert_eq!(server.int(&["EVAL", script, "0"]), 1);
    };
    replace_data();
    let (busy, mut readers) = (BusyWorkers::of(&server), [(); 12].map(|()| server.client()));
    let before = server.number("used_memory");
    for reader in &mut readers {
        busy.queue(&server, reader, &["KEYS", "*"]);
        replace_data();
    }
    // The first reader has come before any write, and holds that moment.
    wait_until(PATIENCE, || server.number("used_memory") < before + 2 * DATA_BYTES);
    drop(busy);
    for reader in &mut readers {
        assert_eq!(texts(&reader.reply()).len(), 2048);
    }
}

#[test]
fn a_client_that_has_only_stopped_sending_gets_its_replies() {
    on_each_path(|server| {
        fill_list(&server, 1000, 100);
        let busy = BusyWorkers::of(&server);
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
            .write_all(&[encoded(&[b"LRANGE", b"list", b"0", b"-1"]).repeat(2), encoded(&[b"PING"])].concat())
            .unwrap();
        socket.shutdown(Shutdown::Write).unwrap();
        let mut replies = vec![0];
        socket.read_exact(&mut replies).unwrap();
        drop(busy);
        socket.read_to_end(&mut replies).unwrap();
        let reply = format!("*1000\r\n{}", format!("$100\r\n{}\r\n", "x".repeat(100)).repeat(1000));
        assert!(replies == format!("{reply}{reply}+PONG\r\n").as_bytes(), "{} bytes", replies.len());
    });
}

#[test]
fn the_writes_behind_a_cancelled_read_still_run() {
    on_each_path(|server| {
        let mut client = begin_slow_read(server.direct_client(), &slow_pattern(&server));
        client.send(&["SELECT", "0"]);
        client.send(&["SET", "after", "1"]);
        wait_for_readers(&server, 1);
        drop(client);
        wait_until(PATIENCE, || server.int(&["EXISTS", "after"]) == 1);
    });
}

#[test]
fn a_client_that_does_not_read_gets_no_further_big_reply_built() {
    // One reply exceeds the client's budget.
    let server = ours(&[&LOW_THRESHOLD[..], &["--maxmemory", "256mb"]].concat());
    fill_list(&server, 20_000, 1000);
    let mut client = server.client();
    client.raw(&encoded(&[b"LRANGE", b"list", b"0", b"-1"]).repeat(3)).unwrap();
    wait_until(PATIENCE, || server.text(&["INFO", "commandstats"]).contains("cmdstat_lrange:calls=1,"));
    // Each of these requests takes a round, in which the next read would be admitted.
    for _ in 0..10 {
        assert_eq!(server.number("big_reads"), 1);
    }
    for _ in 0..3 {
        assert_eq!(texts(&client.reply()).len(), 20_000);
    }
}

#[test]
fn a_reply_beyond_a_limit_closes_its_client() {
    let cases = [
        ("client-output-buffer-limit", "normal 1mb 0 0", "client_output_buffer_limit_disconnections"),
        ("maxmemory-clients", "1mb", "evicted_clients"),
    ];
    let server = ours(&LOW_THRESHOLD);
    fill_list(&server, 2000, 1000);
    for (option, value, counter) in cases {
        server.ok(&["CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0"]);
        server.ok(&["CONFIG", "SET", option, value]);
        let mut client = server.client();
        client.send(&["LRANGE", "list", "0", "-1"]);
        assert!(client.is_closed(), "{option}");
        assert_eq!(server.number(counter), 1, "{option}");
    }
    assert_eq!(server.number("big_reads"), 2);
}

#[test]
fn big_reads_evict_no_key_and_leave_no_memory_behind() {
    let server = ours(&[&LOW_THRESHOLD[..], &["--maxmemory-policy", "allkeys-random"]].concat());
    fill_list(&server, 10_000, 1000);
    let before = server.number("used_memory");
    server.ok(&["CONFIG", "SET", "maxmemory", &(before + (2 << 20)).to_string()]);
    let (mut reader, mut writer) = (server.client(), server.client());
    for _ in 0..5 {
        reader.send(&["LRANGE", "list", "0", "-1"]);
        for _ in 0..50 {
            writer.ok(&["SET", "small", "1"]);
        }
        assert_eq!(texts(&reader.reply()).len(), 10_000);
    }
    assert_eq!((server.number("evicted_keys"), server.number("big_reads")), (0, 5));
    wait_until(PATIENCE, || (server.number("used_memory") - before).abs() < 1 << 20);
}

#[test]
fn a_worker_that_fails_costs_at_most_one_reply() {
    for fault in ["start", "panic"] {
        let debug = ["--enable-debug-command", "yes", "--crash-log-enabled", "no"];
        let server = ours(&[&LOW_THRESHOLD[..], &debug].concat());
        fill_list(&server, 200, 1);
        server.ok(&["DEBUG", "FAIL-THREAD", "rk-big-read", fault]);
        let (mut client, whole) = (server.client(), Value::Array(vec![bulk("x"); 200]));
        let first = client.call(&["LRANGE", "list", "0", "-1"]);
        assert!(if fault == "start" { first == whole } else { matches!(first, Value::Error(_)) }, "{first:?}");
        assert_eq!(client.call(&["LRANGE", "list", "0", "-1"]), whole);
    }
}

#[test]
fn in_a_quorum_a_big_reply_waits_for_the_writes_that_it_shows_and_for_no_later_one() {
    let group = Voters::start(&LOW_THRESHOLD);
    let primary = &group.0[0];
    fill_list(primary, 200, 1);
    let (busy, mut early, mut late, mut writer) =
        (BusyWorkers::of(primary), primary.client(), primary.client(), primary.client());
    busy.queue(primary, &mut early, &["LRANGE", "list", "0", "-1"]);
    // This read's reply shows that a majority has confirmed the primary since the admission.
    assert_eq!(primary.int(&["LLEN", "list"]), 200);
    group.freeze_replicas();
    let offset = primary.number("master_repl_offset");
    writer.send(&["RPUSH", "list", "uncommitted"]);
    group.wait(|| primary.text(&["INFO", "commandstats"]).contains("cmdstat_rpush:calls=201,"));
    busy.queue(primary, &mut late, &["LRANGE", "list", "0", "-1"]);
    drop(busy);
    assert_eq!(texts(&early.reply()).len(), 200);
    group.wait(|| primary.text(&["INFO", "commandstats"]).contains("cmdstat_lrange:calls=2,"));
    assert!(primary.number("quorum_commit_offset") <= offset);
    let socket = late.writer();
    socket.set_nonblocking(true).unwrap();
    assert_eq!(socket.peek(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    socket.set_nonblocking(false).unwrap();
    group.thaw_replicas();
    assert_eq!(texts(&late.reply()).len(), 201);
}
