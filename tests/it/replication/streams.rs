//! Streams between processes: replication, files and payloads with Redis in both directions, timers, and the tools.

use crate::support::{PATIENCE, Product, Server, ours, products, program, wait_until};
use resp::Value;
use std::process::Command;

const OPTIONS: [&str; 6] =
    ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", "--stream-node-max-entries", "7"];

fn call(server: &Server, line: &str) -> Value {
    let reply = server.call(&line.split(' ').collect::<Vec<_>>());
    assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    reply
}

/// Makes every kind of change to a stream.
fn write(server: &Server, key: &str) {
    for i in 1..=60 {
        call(server, &format!("XADD {key} {}-* field{} {i}", i / 2, i % 5 / 4));
    }
    let lines = [
        "XGROUP CREATE @ g 0",
        "XGROUP CREATE @ quiet $",
        "XGROUP CREATE @ gone 0",
        "XGROUP CREATE @-empty g 0 MKSTREAM",
        "XGROUP CREATECONSUMER @ g idle",
        "XREADGROUP GROUP g ann COUNT 30 STREAMS @ >",
        "XREADGROUP GROUP g bob COUNT 9 STREAMS @ >",
        "XREADGROUP GROUP g eve COUNT 2 STREAMS @ >",
        "XACK @ g 12 13",
        "XDEL @ 14 15 25",
        "XCLAIM @ g bob 0 11 14 IDLE 5000",
        "XADD @ MAXLEN ~ 40 LIMIT 10 * f v",
        "XTRIM @ MINID ~ 9",
        "XAUTOCLAIM @ g bob 0 6 COUNT 5",
        "XGROUP DELCONSUMER @ g eve",
        "XGROUP DESTROY @ gone",
        "XREADGROUP GROUP quiet ann NOACK STREAMS @ >",
        "XSETID @ 9000000000000 ENTRIESADDED 99",
    ];
    for line in lines {
        call(server, &line.replace('@', key));
    }
}

/// All of a stream, except what Redis does not replicate or versions report differently.
fn state(server: &Server, key: &str) -> Value {
    fn common(value: &Value) -> Value {
        let Value::Array(items) = value else { return value.clone() };
        let left_out =
            ["radix-tree-nodes", "seen-time", "active-time", "entries-read", "lag"].map(|name| Some(name.as_bytes()));
        Value::Array(
            items.chunks(2).filter(|pair| !left_out.contains(&pair[0].as_bytes())).flatten().map(common).collect(),
        )
    }
    common(&call(server, &format!("XINFO STREAM {key} FULL COUNT 0")))
}

#[test]
fn streams_travel_by_full_sync_replication_file_and_payload() {
    for (from, to) in products().into_iter().flat_map(|other| [(Product::Ours, other), (other, Product::Ours)]).skip(1)
    {
        let (primary, mut replica) = (Server::start(from, &OPTIONS), Server::start(to, &OPTIONS));
        let assert_same = |replica: &Server, way| {
            for key in ["synced", "synced-empty", "followed", "followed-empty"] {
                assert_eq!(state(replica, key), state(&primary, key), "{key} from {from:?} to {to:?} by {way}");
            }
            assert_eq!(call(replica, "DEBUG DIGEST"), call(&primary, "DEBUG DIGEST"));
        };
        write(&primary, "synced");
        replica.follow(&primary);
        replica.wait_for_link();
        write(&primary, "followed");
        replica.wait_for_offset_of(&primary);
        assert_same(&replica, "replication");
        assert_eq!(primary.number("sync_full"), 1);

        replica.kill();
        primary.ok(&["SAVE"]);
        std::fs::copy(primary.folder.file("dump.rdb"), replica.folder.file("dump.rdb")).unwrap();
        replica.restart();
        assert_same(&replica, "file");

        call(&replica, "DEL synced synced-empty");
        call(&primary, &format!("MIGRATE 127.0.0.1 {}  0 20000 COPY KEYS synced synced-empty", replica.port));
        assert_same(&replica, "payload");
    }
}

#[test]
fn a_blocked_consumer_is_told_when_its_stream_expires_on_an_idle_server() {
    let server = ours(&[]);
    call(&server, "XGROUP CREATE s g $ MKSTREAM");
    let mut consumer = server.client();
    let reply = std::thread::spawn(move || {
        consumer.text(&["XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", "s", ">"])
    });
    wait_until(PATIENCE, || server.number("total_blocking_keys_on_nokey") == 1);
    call(&server, "PEXPIRE s 20");
    assert!(reply.join().unwrap().contains("NOGROUP"));
}

#[test]
fn the_tools_know_streams() {
    let server = ours(&[]);
    (0..300).for_each(|_| drop(call(&server, &format!("XADD s * f {}", "v".repeat(100)))));
    assert!((30_000..45_000).contains(&server.int(&["MEMORY", "USAGE", "s"])));
    server.ok(&["SAVE"]);
    let prints = |args: &[&str], expected: &str| {
        let output = Command::new(program()).args(args).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && printed.contains(expected), "{printed}");
    };
    prints(&["check-rdb", &server.folder.file("dump.rdb")], "1 keys read");
    prints(&["cli", "-p", &server.port.to_string(), "--bigkeys"], "1 streams with 300 entries");
}
