//! What a peer sends is not read faster than it is run: pipelines and streams of many short commands take little memory.

use crate::support::client::encoded;
use crate::support::impostor::{ID, Impostor};
use crate::support::waiting::{StopAtEnd, connection};
use crate::support::{PATIENCE, Server, ours, wait_until};
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Bytes of commands that are sent.
const SENT: usize = 150 << 20;
/// What they may cost meanwhile: some are on their way through the kernel and the receive slots.
const COST_MAX: u64 = 48 << 20;

/// Short commands, about 1 MB of them.
fn commands() -> Vec<u8> {
    encoded(&[b"DEL", b"k"]).repeat(40_000)
}

/// Does something and gives by how much the server's memory grew at most meanwhile.
fn growth(server: &Server, act: impl FnOnce() + Send) -> u64 {
    let before = server.resident_bytes();
    let (done, most) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _done = StopAtEnd(&done);
            act();
        });
        // A debug build runs millions of commands meanwhile, and these tests are about memory, not speed.
        wait_until(PATIENCE * 6, || {
            most.fetch_max(server.resident_bytes().saturating_sub(before), Ordering::Relaxed);
            done.load(Ordering::Relaxed)
        });
    });
    most.into_inner()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_pipeline_of_short_commands_is_not_read_faster_than_it_is_run() {
    for backend in ["io_uring", "epoll"] {
        let server = ours(&["--io-backend", backend]);
        let mut writer = connection(server.port);
        let mut reader = writer.try_clone().unwrap();
        let chunk = commands();
        let chunks = SENT / chunk.len();
        let grown = growth(&server, move || {
            let reading = std::thread::spawn(move || {
                // Each command is answered with four bytes.
                let (mut left, mut replies) = (chunks * 40_000 * 4, vec![0; 1 << 20]);
                while left > 0 {
                    let n = reader.read(&mut replies).unwrap();
                    assert!(n > 0, "the server has closed the connection");
                    left -= n;
                }
            });
            (0..chunks).for_each(|_| writer.write_all(&chunk).unwrap());
            reading.join().unwrap();
        });
        assert!(grown < COST_MAX, "{backend}: {} MiB for {} MiB of commands", grown >> 20, SENT >> 20);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_stream_of_short_commands_is_not_read_faster_than_it_is_run() {
    for backend in ["io_uring", "epoll"] {
        let replica = ours(&["--io-backend", backend, "--save", "", "--repl-diskless-load", "swapdb"]);
        let other = ours(&["--save", ""]);
        other.ok(&["SAVE"]);
        let data = std::fs::read(other.folder.file("dump.rdb")).unwrap();
        let impostor = Impostor::new();
        impostor.be_followed_by(&replica);
        let mut stream = impostor.grant(ID);
        stream.write_all(format!("${}\r\n", data.len()).as_bytes()).unwrap();
        stream.write_all(&data).unwrap();
        wait_until(PATIENCE, || replica.info("master_link_status") == "up");
        let mut acknowledgements = stream.try_clone().unwrap();
        std::thread::spawn(move || while acknowledgements.read(&mut [0; 4096]).is_ok_and(|n| n > 0) {});
        let chunk = commands();
        let chunks = SENT / chunk.len();
        let total = (chunks * chunk.len()) as i64;
        // The backlog takes what it may.
        let grown = growth(&replica, || {
            (0..chunks).for_each(|_| stream.write_all(&chunk).unwrap());
            wait_until(PATIENCE, || replica.number("slave_repl_offset") >= total);
        });
        assert!(grown < COST_MAX, "{backend}: {} MiB for {} MiB of stream", grown >> 20, SENT >> 20);
    }
}

#[test]
fn what_was_sent_before_the_end_is_run() {
    const INCREMENTS: usize = 300_000;
    for backend in ["io_uring", "epoll"] {
        let server = ours(&["--io-backend", backend]);
        server.ok(&["SET", "long", &"x".repeat(8_000_000)]);
        // It ends its side while more replies wait than are kept for it, and reads on.
        let mut half = connection(server.port);
        half.write_all(&encoded(&[b"INCR", b"n"]).repeat(INCREMENTS)).unwrap();
        half.shutdown(std::net::Shutdown::Write).unwrap();
        let mut replies = Vec::new();
        half.read_to_end(&mut replies).unwrap();
        assert!(replies.ends_with(format!("\r\n:{INCREMENTS}\r\n").as_bytes()));
        // It goes away without reading anything.
        let mut gone = connection(server.port);
        gone.write_all(&[encoded(&[b"GET", b"long"]).repeat(3), encoded(&[b"SET", b"last", b"1"])].concat()).unwrap();
        drop(gone);
        wait_until(PATIENCE, || server.call(&["EXISTS", "last"]) == resp::Value::Int(1));
        wait_until(PATIENCE, || server.number("connected_clients") == 1);
    }
}

#[test]
fn a_client_may_write_any_pipeline_before_it_reads() {
    for backend in ["io_uring", "epoll"] {
        let server = ours(&["--io-backend", backend]);
        server.ok(&["SET", "long", &"x".repeat(60_000)]);
        let mut client = connection(server.port);
        client.set_write_timeout(Some(PATIENCE)).unwrap();
        client.write_all(&encoded(&[b"GET", b"long"]).repeat(100)).unwrap();
        let large = encoded(&[b"SET", b"k", &vec![b'v'; 10_000_000]]);
        (0..30).for_each(|_| client.write_all(&large).unwrap());
        let mut replies = vec![0; 100 * (60_000 + "$60000\r\n\r\n".len()) + 30 * "+OK\r\n".len()];
        client.read_exact(&mut replies).unwrap();
        assert!(replies.ends_with(&b"+OK\r\n".repeat(30)));
    }
}

#[test]
fn no_offset_decides_an_allocation_whatever_the_settings_allow() {
    let max = i64::MAX.to_string();
    let server = ours(&["--proto-max-bulk-len", &max, "--enable-debug-command", "yes"]);
    for request in [
        &["SETRANGE", "k", "9223372036854775806", "x"][..],
        &["SETBIT", "k", &max, "1"],
        &["BITFIELD", "k", "SET", "u8", "9223372036854775804", "1"],
        &["DEBUG", "POPULATE", "1", "k", &max],
    ] {
        assert!(server.text(request).starts_with("ERR"), "{request:?}");
    }
    assert_eq!(server.int(&["DBSIZE"]), 0);
    // Beyond 32 bits, as Redis allows it.
    assert_eq!(server.int(&["SETRANGE", "k", "5000000000", "x"]), 5_000_000_001);
}
