//! `repl-compression`: who gets compressed bytes, and what damage does.

use crate::support::client::{bulk, encoded};
use crate::support::data::{assert_same, fill};
use crate::support::impostor::{ID, Impostor};
use crate::support::memory::peak_bytes;
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::{PATIENCE, Server, ours, peer_products, wait_until};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const ON: [&str; 4] = ["--save", "", "--repl-compression", "zstd"];

fn write_sessions(server: &Server, numbers: std::ops::Range<usize>) {
    let set = |number| {
        let value =
            format!(r#"{{"user":{number},"theme":"dark","language":"en-GB","cart":[],"csrf":"{:x}"}}"#, number * 7919);
        ["SET".into(), format!("session:{number}"), value].map(String::into_bytes).to_vec()
    };
    server.client().pipeline(&numbers.map(set).collect::<Vec<_>>());
}

/// The bytes before and after compression, in the direction `input` or `output`.
fn sizes(server: &Server, direction: &str) -> (i64, i64) {
    ["before", "after"].map(|when| server.number(&format!("repl_{direction}_bytes_{when}_compression"))).into()
}

fn is_compressed(primary: &Server) -> bool {
    primary.info("slave0").contains(",compression=zstd,")
}

#[test]
fn the_snapshot_and_the_stream_shrink_and_both_ends_count_that() {
    for load in ["disabled", "swapdb"] {
        let primary = ours(&ON);
        let replica = ours(&[&ON[..], &["--repl-diskless-load", load]].concat());
        replica.ok(&["SET", "old", "data"]);
        write_sessions(&primary, 0..3000);
        replica.follow(&primary);
        wait_until(PATIENCE, || {
            sizes(&primary, "output").0 > 0 && sizes(&primary, "output") == sizes(&replica, "input")
        });
        let (snapshot, sent) = sizes(&primary, "output");
        assert!(snapshot > 3000 * 70 && 3 * sent < snapshot, "{sent} of {snapshot}");

        let offset = primary.number("master_repl_offset");
        write_sessions(&primary, 3000..6000);
        let stream = primary.number("master_repl_offset") - offset;
        wait_until(PATIENCE, || sizes(&replica, "input").0 >= snapshot + stream);
        assert!(3 * (sizes(&replica, "input").1 - sent) < stream && is_compressed(&primary));
        fill(&primary, 300, 1);
        replica.wait_for_offset_of(&primary);
        assert_same(&primary, &replica);
    }
}

#[test]
fn a_link_is_compressed_only_if_both_ends_ask_and_their_zones_differ() {
    let (primary, replica) = (ours(&["--save", ""]), ours(&["--save", "", "--repl-diskless-load", "swapdb"]));
    replica.follow(&primary);
    for (number, (server, option, value, expected)) in [
        (&replica, "repl-compression", "yes", false),
        (&primary, "repl-compression", "zstd", true),
        (&replica, "availability-zone", "east", true),
        (&primary, "availability-zone", "east", false),
        (&replica, "availability-zone", "west", true),
        (&replica, "repl-compression", "no", false),
    ]
    .into_iter()
    .enumerate()
    {
        server.ok(&["CONFIG", "SET", option, value]);
        wait_until(PATIENCE, || primary.number("connected_slaves") == 1 && is_compressed(&primary) == expected);
        write_sessions(&primary, 100 * number..100 * (number + 1));
        replica.wait_for_offset_of(&primary);
    }
    assert_same(&primary, &replica);
    assert_eq!(primary.number("sync_full"), 1, "each change resumes");
}

#[test]
fn other_products_get_and_give_plain_bytes() {
    for product in peer_products() {
        let options = [&ON[..], &["--availability-zone", "east"]].concat();
        let (first, last) = (ours(&options), ours(&options));
        let peer = Server::start(product, &["--save", "", "--repl-diskless-sync-delay", "0"]);
        write_sessions(&first, 0..500);
        peer.follow(&first);
        last.follow(&peer);
        write_sessions(&first, 500..1000);
        wait_until(PATIENCE, || last.int(&["DBSIZE"]) == 1000);
        assert_same(&first, &last);
        assert_eq!([sizes(&first, "output"), sizes(&last, "input")], [(0, 0); 2]);
    }
}

/// A proxy that changes one byte from its server, after `countdown` bytes. A negative countdown changes none.
fn garbling(port: u16, countdown: Arc<AtomicI64>) -> Proxy {
    Proxy::start(move |_| {
        let countdown = countdown.clone();
        Route::to(port).replies(Shape::new().filter(move |piece| {
            let len = piece.bytes.len() as i64;
            let at = countdown.fetch_sub(len, Ordering::SeqCst);
            if (0..len).contains(&at) {
                piece.bytes[at as usize] ^= 0x10;
            }
        }))
    })
}

#[test]
fn a_damaged_snapshot_is_fetched_again_and_after_a_damaged_stream_the_replica_resumes() {
    let (primary, replica) = (ours(&ON), ours(&ON));
    write_sessions(&primary, 0..3000);
    replica.ok(&["SET", "old", "data"]);
    let countdown = Arc::new(AtomicI64::new(3000));
    let proxy = garbling(primary.port, countdown.clone());
    replica.ok(&["REPLICAOF", "127.0.0.1", &proxy.port.to_string()]);
    replica.wait_for_link();
    assert_eq!(primary.number("sync_full"), 2, "{}", replica.log());

    // The length of a piece, its checksum, and its bytes.
    for (round, at) in [0, 4, 40].into_iter().enumerate() {
        write_sessions(&primary, 0..1);
        replica.wait_for_offset_of(&primary);
        countdown.store(at, Ordering::SeqCst);
        write_sessions(&primary, 3000 + 100 * round..3100 + 100 * round);
        replica.wait_for_offset_of(&primary);
        wait_until(PATIENCE, || replica.log().matches("lost: the compressed stream is damaged").count() == round + 1);
    }
    assert_eq!(primary.number("sync_full"), 2);
    assert_same(&primary, &replica);
}

#[test]
fn a_stream_that_expands_a_thousandfold_is_decoded_only_as_it_runs() {
    let primary = ours(&[&ON[..], &["--client-output-buffer-limit", "replica 0 0 0"]].concat());
    let replica = ours(&ON);
    replica.follow(&primary);
    let mut client = primary.client();
    let value = "0".repeat(1 << 20);
    client.ok(&["SET", "k", &value]);
    replica.wait_for_offset_of(&primary);
    let before = peak_bytes(replica.pid());
    let snapshot = sizes(&primary, "output").0 - primary.number("master_repl_offset");
    replica.freeze();
    (0..100).for_each(|_| client.ok(&["SET", "k", &value]));
    client.ok(&["SET", "last", "write"]);
    wait_until(PATIENCE, || sizes(&primary, "output").0 >= primary.number("master_repl_offset") + snapshot);
    // All of it fits in the socket, so the replica finds it there together with the end of the link.
    drop(primary);
    replica.thaw();
    wait_until(PATIENCE, || replica.call(&["GET", "last"]) == bulk("write"));
    let growth = peak_bytes(replica.pid()) - before;
    assert!(growth < 50 << 20, "{growth} bytes more");
}

/// A standard frame by RFC 8878 with one raw block and no checksum. Unless it `ends`, further blocks may follow.
fn frame(bytes: &[u8], ends: bool) -> Vec<u8> {
    let block = ((bytes.len() as u32) << 3 | u32::from(ends)).to_le_bytes();
    [&[0x28, 0xB5, 0x2F, 0xFD, 0, 0x38], &block[..3], bytes].concat()
}

#[test]
fn standard_frames_are_read_and_damage_within_one_that_has_run_costs_a_full_sync() {
    let source = ours(&[]);
    source.ok(&["SET", "saved", "1"]);
    source.ok(&["SAVE"]);
    let data =
        [&b"VCS\x01\x02\x00\x01"[..], &frame(&std::fs::read(source.folder.file("dump.rdb")).unwrap(), true)].concat();
    for (load, ends, errors) in [("disabled", true, 0), ("swapdb", false, 1)] {
        let (replica, impostor) = (ours(&[&ON[..], &["--repl-diskless-load", load]].concat()), Impostor::new());
        replica.ok(&["SET", "old", "data"]);
        impostor.be_followed_by(&replica);
        let mut stream = impostor.grant(ID);
        let write = frame(&encoded(&[b"SET", b"streamed", b"1"]), ends);
        stream
            .write_all(&[format!("${}\r\n", data.len()).as_bytes(), &data, b"VCS\x01\x02\x00\x02", &write].concat())
            .unwrap();
        replica.wait_for_link();
        wait_until(PATIENCE, || replica.int(&["EXISTS", "saved", "streamed"]) == 2);
        stream.write_all(&[0xFF; 20]).unwrap();
        replica.expect_log("the compressed stream is damaged: zstd refuses");
        assert_eq!(replica.number("master_stream_errors"), errors);
    }
}
