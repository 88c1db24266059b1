//! `io-threads`: clients see no difference. `.ci/nightly` also runs the other process tests with I/O threads.

use crate::support::client::{bulk, encoded};
use crate::support::waiting::connection;
use crate::support::{PATIENCE, Server, ours, wait_until};
use resp::Value;
use std::io::{Read, Write};

fn on_each_backend(options: &[&str], test: impl Fn(Server)) {
    for backend in ["io_uring", "epoll"] {
        test(ours(&[&["--io-threads", "3", "--io-backend", backend], options].concat()));
    }
}

/// The folders below `/proc` of the server's I/O threads.
fn io_threads(server: &Server) -> Vec<std::path::PathBuf> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().map(|task| task.unwrap().path());
    tasks.filter(|task| std::fs::read_to_string(task.join("comm")).is_ok_and(|n| n.starts_with("rk-io-"))).collect()
}

#[test]
fn there_is_no_io_thread_with_io_threads_1() {
    let server = ours(&["--io-threads", "1"]);
    assert_eq!((io_threads(&server).len(), server.number("io_threads_active")), (0, 0));
    assert_eq!(server.number("io_threaded_reads_processed") + server.number("io_threaded_writes_processed"), 0);
}

#[test]
fn pipelines_of_many_clients_are_answered_in_order() {
    on_each_backend(&[], |server| {
        std::thread::scope(|scope| {
            for number in 0..6 {
                let (mut client, key) = (server.client(), format!("counter:{number}").into_bytes());
                scope.spawn(move || {
                    // Longer than a receive slot, so that requests are cut.
                    let commands = vec![vec![b"INCR".to_vec(), key]; 1500];
                    let replies = [client.pipeline(&commands), client.pipeline(&commands)].concat();
                    assert_eq!(replies, (1..=3000).map(Value::Int).collect::<Vec<_>>());
                });
            }
        });
        assert_eq!((io_threads(&server).len(), server.number("io_threads_active")), (2, 1));
        assert!(server.number("io_threaded_reads_processed") >= 12);
        assert!(server.number("io_threaded_writes_processed") >= 12);
    });
}

#[test]
fn requests_inside_a_value_are_not_run() {
    on_each_backend(&[], |server| {
        let (mut client, flush) = (server.client(), encoded(&[b"FLUSHALL"]));
        client.ok(&["SET", "kept", "1"]);
        // Each piece after the first looks like whole requests, or like a request's beginning.
        let pieces = [&flush.repeat(1000)[..], &flush, &flush[..7], &flush[7..], &flush];
        let value = pieces.concat();
        let request = encoded(&[b"SET", b"k", &value]);
        let (head, tail) = (&request[..request.len() - value.len() - 2], &request[request.len() - 2..]);
        let id = match client.call(&["CLIENT", "ID"]) {
            Value::Int(id) => id.to_string(),
            other => panic!("{other:?}"),
        };
        let received = || {
            let line = server.text(&["CLIENT", "LIST", "ID", &id]);
            line.split(' ').find_map(|field| field.strip_prefix("tot-net-in=")?.parse::<usize>().ok()).unwrap()
        };
        for piece in [head].into_iter().chain(pieces).chain([tail]) {
            let before = received();
            client.raw(piece).unwrap();
            wait_until(PATIENCE, || received() == before + piece.len());
        }
        assert_eq!(client.reply(), Value::Simple("OK".into()));
        assert_eq!(server.call(&["GET", "k"]), bulk(std::str::from_utf8(&value).unwrap()));
        assert_eq!(server.int(&["DBSIZE"]), 2);
    });
}

#[test]
fn the_limits_before_a_login_hold() {
    on_each_backend(&[], |server| {
        server.ok(&["CONFIG", "SET", "requirepass", "secret"]);
        let mut stranger = crate::support::client::Client::tcp(server.port).unwrap();
        assert!(stranger.text(&["MGET"; 11]).contains("unauthenticated multibulk length"));
        assert!(stranger.is_closed());
    });
}

#[test]
fn a_renamed_command_is_unknown_by_its_old_name() {
    on_each_backend(&["--rename-command", "GET", "FETCH"], |server| {
        server.ok(&["SET", "k", "v"]);
        assert!(server.text(&["GET", "k"]).contains("unknown command"));
        assert_eq!(server.call(&["FETCH", "k"]), bulk("v"));
    });
}

#[test]
fn a_replica_gets_a_full_sync_and_resumes() {
    on_each_backend(&[], |primary| {
        let replica = ours(&["--io-threads", "2"]);
        primary.ok(&["SET", "before", "1"]);
        replica.follow(&primary);
        replica.wait_for_link();
        assert_eq!(primary.int(&["CLIENT", "KILL", "TYPE", "replica"]), 1);
        primary.ok(&["SET", "after", "2"]);
        replica.wait_for_offset_of(&primary);
        assert_eq!(replica.call(&["MGET", "before", "after"]), Value::Array(vec![bulk("1"), bulk("2")]));
        assert_eq!((primary.number("sync_full"), primary.number("sync_partial_ok")), (1, 1));
    });
}

/// A replica's connection comes back from its thread first, so its full sync begins at a tick, which also sends signs of life.
#[test]
fn no_sign_of_life_gets_into_the_stream_behind_a_full_sync() {
    on_each_backend(&[], |primary| {
        let mut replica = connection(primary.port);
        replica.write_all(&encoded(&[b"REPLCONF", b"capa", b"eof"])).unwrap();
        let mut input = std::io::BufReader::new(replica.try_clone().unwrap()).bytes().map(Result::unwrap);
        let mut read_until = |end: &[u8]| {
            // Signs of life keep the socket's own limit from running out.
            let (mut bytes, began) = (Vec::new(), std::time::Instant::now());
            while !bytes.ends_with(end) {
                assert!(began.elapsed() < PATIENCE, "{} is not in {}", end.escape_ascii(), bytes.escape_ascii());
                bytes.push(input.next().unwrap());
            }
            bytes
        };
        read_until(b"+OK\r\n");
        replica.write_all(&encoded(&[b"PSYNC", b"?", b"-1"])).unwrap();
        read_until(b"$EOF:");
        let mark = read_until(b"\r\n");
        read_until(&mark[..40]);
        wait_until(PATIENCE, || primary.info("slave0").contains("state=online"));
        replica.write_all(&encoded(&[b"REPLCONF", b"ACK", b"0"])).unwrap();
        primary.ok(&["SET", "k", "v"]);
        assert_eq!(read_until(b"*"), b"*");
    });
}

#[test]
fn idle_io_threads_sleep() {
    on_each_backend(&[], |server| {
        let _idle = [server.client(), server.client()].map(|mut client| client.answers().then_some(client));
        let wakeups = || -> Vec<String> {
            let status = |task: &std::path::PathBuf| std::fs::read_to_string(task.join("status")).unwrap();
            let lines = |status: String| status.lines().filter(|line| line.contains("ctxt_switches")).collect();
            io_threads(&server).iter().map(status).map(lines).collect()
        };
        // A thread that polls, or that the event loop's ticks wake, is never still for so long.
        wait_until(PATIENCE, || {
            let before = wakeups();
            std::thread::sleep(std::time::Duration::from_millis(300));
            wakeups() == before
        });
    });
}
