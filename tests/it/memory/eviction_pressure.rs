//! `maxmemory` in both directions: keys are evicted for data, and not for what only passes through the server's buffers; and whatever those
//! buffers hold, the data stays within the limit.

use super::ordinary_load::{Entrance, compare_with_valkey};
use crate::support::certificates::Certificates;
use crate::support::client::encoded;
use crate::support::data::Random;
use crate::support::{Client, PATIENCE, Server, ours, wait_until};
use resp::Value;
use std::io::Write;

const KEYS: i64 = 20_000;
/// What may be evicted beyond the growth of the data: the counted part of the buffers, the backlog, new clients.
const SLACK_BYTES: i64 = 1 << 20;

/// A cache that is exactly full, and the bytes of one of its keys.
fn full_cache(options: &[&str], value_bytes: usize) -> (Server, i64) {
    let always = ["--maxmemory-policy", "volatile-lru", "--repl-backlog-size", "64kb"];
    let server = ours(&[&always[..], options].concat());
    let (mut client, value) = (server.client(), "v".repeat(value_bytes));
    for first in (0..KEYS).step_by(100) {
        (first..first + 100).for_each(|i| client.send(&["SET", &format!("key:{i:06}"), &value, "EX", "9999"]));
        (0..100).for_each(|_| drop(client.reply()));
    }
    let key_bytes = server.int(&["MEMORY", "USAGE", "key:000000"]);
    (server, key_bytes)
}

fn limit_to_use(server: &Server) {
    server.ok(&["CONFIG", "SET", "maxmemory", &server.info("used_memory")]);
}

/// Sends all requests at once, and reads the replies meanwhile.
fn pipe(server: &Server, requests: &[Vec<u8>]) {
    let mut client = server.client();
    let mut writer = client.writer();
    std::thread::scope(|scope| {
        scope.spawn(move || writer.write_all(&requests.concat()).unwrap());
        for _ in requests {
            let reply = client.reply();
            assert!(!matches!(reply, Value::Error(_)), "{}", crate::support::client::text(&reply));
        }
    });
}

/// The uncounted bytes are calculated by size classes, and `used_memory` is the allocator's. Too little counts if the
/// two disagree.
#[test]
fn stalled_requests_that_exceed_the_limit_evict_keys() {
    let server = ours(&["--maxmemory", "11mb", "--maxmemory-policy", "allkeys-lru"]);
    for key in 0..55 {
        server.int(&["SETRANGE", &key.to_string(), "100000", "x"]);
    }
    assert_eq!(server.number("evicted_keys"), 0);

    let unfinished = ["*250\r\n", &format!("$1000\r\n{}\r\n", "x".repeat(1000)).repeat(249)].concat();
    let clients: Vec<Client> = (0..100).map(|_| server.client()).collect();
    for client in &clients {
        client.writer().write_all(unfinished.as_bytes()).unwrap();
    }

    wait_until(PATIENCE, || server.int(&["DBSIZE"]) < 55);
}

#[test]
fn the_deletions_of_evicted_keys_evict_no_further_keys() {
    for appendonly in ["yes", "no"] {
        let (server, key_bytes) = full_cache(&["--appendonly", appendonly], 64);
        let replica = (appendonly == "no").then(|| ours(&[]));
        replica.iter().for_each(|replica| replica.follow(&server));
        limit_to_use(&server);
        let mut requests = vec![encoded(&[b"GET", b"a"]); 401];
        requests[0] = encoded(&[b"SET", b"big", &[b'x'; 200_000]]);
        pipe(&server, &requests);
        let evicted_bytes = server.number("evicted_keys") * key_bytes;
        assert!((100_000..700_000).contains(&evicted_bytes), "appendonly {appendonly}: {evicted_bytes}");
    }
}

#[test]
fn the_buffer_of_the_append_only_file_does_not_count_for_maxmemory() {
    let (server, _) = full_cache(&["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"], 64);
    let counted_bytes = || server.number("used_memory") - server.number("mem_not_counted_for_evict");
    let before = counted_bytes();

    // This value makes the file's buffer grow to at least 256 kB.
    server.ok(&["SET", "big", &"x".repeat(2_000_000)]);
    assert_eq!(server.int(&["DEL", "big"]), 1);
    wait_until(PATIENCE, || server.number("aof_buffer_length") == 0);

    wait_until(PATIENCE, || counted_bytes() - before < 256 << 10);
}

/// One request that adds no data but the value of `big`.
fn request(random: &mut Random, big: &[u8], kind: u64) -> Vec<u8> {
    match if kind < 5 { kind } else { random.below(5) } {
        0 => encoded(&[b"SET", b"big", big]),
        1 => encoded(&[b"SET", b"big", big, b"GET"]),
        2 => encoded(&[b"GET", b"big"]),
        3 => encoded(&[b"PUBLISH", b"nobody", big]),
        _ => b"GET missing\r\n".to_vec(),
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn evicted_bytes_stay_within_the_growth_of_the_data() {
    for seed in 0..16 {
        let mut random = Random::new(seed);
        let (backend, has_aof, has_replica) = (["auto", "epoll"][seed as usize % 2], seed & 2 != 0, seed & 4 != 0);
        let options = ["--io-backend", backend, "--appendonly", if has_aof { "yes" } else { "no" }];
        let options = [&options[..], &["--auto-aof-rewrite-percentage", "0"]].concat();
        let (server, key_bytes) = full_cache(&options, [100, 1000][random.below(2) as usize]);
        let replica = has_replica.then(|| ours(&[]));
        replica.iter().for_each(|replica| replica.follow(&server));
        limit_to_use(&server);
        let big = vec![b'x'; [40, 3_000, 100_000][random.below(3) as usize]];
        let (clients, kind) = ([1, 4, 20][random.below(3) as usize], random.below(8));
        let depth = (20_000_000 / big.len() / clients).min(3000);
        let pipelines: Vec<Vec<_>> =
            (0..clients).map(|_| (0..depth).map(|_| request(&mut random, &big, kind)).collect()).collect();
        pipe(&server, &[request(&mut random, &big, 0)]);
        std::thread::scope(|scope| pipelines.iter().for_each(|requests| drop(scope.spawn(|| pipe(&server, requests)))));
        let evicted_bytes = server.number("evicted_keys") * key_bytes;
        let case = format!("seed {seed}: {options:?}, {clients} clients of {depth} × kind {kind}, {} bytes", big.len());
        assert!(evicted_bytes <= big.len() as i64 + SLACK_BYTES, "{case}: {evicted_bytes} bytes were evicted");
    }
}

#[test]
fn encrypted_pipelines_evict_no_keys() {
    let certificates = Certificates::new();
    let (options, port) = certificates.options();
    let (server, key_bytes) = full_cache(&options.iter().map(String::as_str).collect::<Vec<_>>(), 1000);
    let clients = [(); 20].map(|()| Client::secure(port, &certificates.client("all")).unwrap());
    limit_to_use(&server);
    let request = encoded(&[b"SET", b"big", &[b'x'; 100_000], b"GET"]).repeat(10);
    std::thread::scope(|scope| {
        for mut client in clients {
            let request = &request;
            scope.spawn(move || {
                client.raw(request).unwrap();
                (0..10).for_each(|_| assert!(!matches!(client.reply(), Value::Error(_))));
            });
        }
    });
    let evicted_bytes = server.number("evicted_keys") * key_bytes;
    assert!(evicted_bytes <= 100_000 + 2 * SLACK_BYTES, "{evicted_bytes}");
}

#[test]
fn events_of_evicted_keys_evict_no_further_keys() {
    let (server, key_bytes) = full_cache(&["--notify-keyspace-events", "KEe"], 64);
    let mut listeners: Vec<_> = (0..8).map(|_| server.client()).collect();
    listeners.iter_mut().for_each(|listener| drop(listener.call(&["PSUBSCRIBE", "*"])));
    limit_to_use(&server);
    let mut requests = vec![encoded(&[b"GET", b"a"]); 401];
    requests[0] = encoded(&[b"SET", b"big", &[b'x'; 200_000]]);
    pipe(&server, &requests);
    assert!(server.number("evicted_keys") * key_bytes <= 200_000 + SLACK_BYTES);
}

#[test]
fn what_a_stalled_client_holds_counts() {
    let (server, key_bytes) = full_cache(&[], 1000);
    limit_to_use(&server);
    let mut client = server.client();
    client.raw(&encoded(&[b"SET", b"k", &vec![b'x'; 9_000_000]])[..8_000_000]).unwrap();
    wait_until(PATIENCE, || server.number("evicted_keys") * key_bytes > 7_000_000);
}

/// Memory beside the data. Each case holds it until the test has looked.
#[derive(Clone, Copy, Debug)]
enum Burden {
    /// One unread reply that names a long value many times.
    RepeatedValue,
    /// Replies of values that their keys have given up, during a save.
    ReplacedValues,
    /// Short parts of values that their keys have given up, during a save.
    ReplacedParts,
    /// Copies of a key that are deleted again, during a save.
    DeletedCopies,
    /// Ten full syncs to replicas that do not read.
    SlowFullSyncs,
    /// A save and a rewrite of the append-only file.
    SaveAndRewrite,
}

const BURDENS: [Burden; 6] = [
    Burden::RepeatedValue,
    Burden::ReplacedValues,
    Burden::ReplacedParts,
    Burden::DeletedCopies,
    Burden::SlowFullSyncs,
    Burden::SaveAndRewrite,
];

/// Bytes that do not compress.
fn noise(len: usize) -> Vec<u8> {
    let mut random = Random::new(len as u64);
    (0..len).map(|_| random.below(256) as u8).collect()
}

/// Returns the connections that keep the burden up. It leaves the data as it was.
fn impose(server: &Server, burden: Burden, long: &[u8]) -> Vec<Client> {
    let begin_slow_save = || {
        server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]);
        server.call(&["BGSAVE"]);
    };
    let set = encoded(&[b"SET", b"long", long]);
    match burden {
        Burden::RepeatedValue => {
            let mut client = server.client();
            client.send(&[&["MGET"][..], &vec!["long"; (300 << 20) / long.len()]].concat());
            wait_until(PATIENCE, || server.text(&["INFO", "commandstats"]).contains("cmdstat_mget"));
            return vec![client];
        }
        Burden::ReplacedValues => {
            begin_slow_save();
            pipe(server, &vec![encoded(&[b"GETSET", b"long", long]); (40 << 20) / long.len()]);
        }
        Burden::ReplacedParts => {
            begin_slow_save();
            let part = encoded(&[b"GETRANGE", b"long", b"0", b"9999"]);
            pipe(server, &[&[part, set][..]].repeat((40 << 20) / long.len()).concat());
        }
        Burden::DeletedCopies => {
            begin_slow_save();
            let twice = [encoded(&[b"COPY", b"long", b"copy"]), encoded(&[b"DEL", b"copy"])];
            pipe(server, &[&twice[..]].repeat(200).concat());
        }
        Burden::SlowFullSyncs => {
            let begin = |count: i64| {
                let mut replica = server.client();
                replica.ok(&["REPLCONF", "capa", "eof"]);
                replica.send(&["PSYNC", "?", "-1"]);
                // One after another, so that each has a transfer of its own.
                wait_until(PATIENCE, || server.log().matches("RDB transfer started").count() as i64 == count);
                replica
            };
            return (1..=10).map(begin).collect();
        }
        Burden::SaveAndRewrite => {
            begin_slow_save();
            server.call(&["BGREWRITEAOF"]);
        }
    }
    Vec::new()
}

fn check_both_directions(backend: &str, threads: &str) {
    for (number, burden) in BURDENS.into_iter().enumerate() {
        for long in [noise(100_000), noise(1 << 20)] {
            let case = format!("{burden:?} with {} bytes, {backend}, io-threads {threads}", long.len());
            let options = ["--io-backend", backend, "--io-threads", threads, "--repl-diskless-sync-delay", "0"];
            // Reading ahead is most of what a full sync takes, so the data must not be sent at once.
            let (server, key_bytes) = full_cache(&[&options[..], &["--rdbcompression", "no"]].concat(), 1000);
            pipe(&server, &[encoded(&[b"SET", b"long", &long])]);
            limit_to_use(&server);
            let _holders = impose(&server, burden, &long);

            // A copy counts while it exists, and a value until it is replaced.
            server.ok(&["SET", "small", "1"]);
            let evicted_bytes = server.number("evicted_keys") * key_bytes;
            assert!(evicted_bytes <= long.len() as i64 + SLACK_BYTES, "{case}: {evicted_bytes} bytes were evicted");

            let value = vec![b'n'; 1000];
            let write = |i| encoded(&[b"SET", format!("n{number}k:{i:06}").as_bytes(), &value, b"EX", b"9999"]);
            pipe(&server, &(0..KEYS / 2).map(write).collect::<Vec<_>>());
            let grown_bytes = (server.int(&["DBSIZE"]) - KEYS) * key_bytes;
            assert!(grown_bytes <= SLACK_BYTES, "{case}: the data is {grown_bytes} bytes above the limit");
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_data_fills_the_limit_and_no_more_whatever_replies_and_snapshots_hold() {
    check_both_directions("auto", "1");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_data_fills_the_limit_and_no_more_with_io_threads() {
    check_both_directions("epoll", "3");
}

#[test]
fn a_replaced_value_that_a_stalled_client_holds_counts() {
    let (server, key_bytes) = full_cache(&[], 1000);
    let set = [encoded(&[b"SET", b"long", &vec![b'x'; 8 << 20]])];
    pipe(&server, &set);
    limit_to_use(&server);
    let _stalled = impose(&server, Burden::RepeatedValue, &vec![0; 8 << 20]);
    pipe(&server, &set);
    wait_until(PATIENCE, || server.number("evicted_keys") * key_bytes > 7 << 20);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn pipelines_of_millions_of_requests_cost_no_more_keys_than_on_valkey() {
    compare_with_valkey(5, &[Entrance::Primary, Entrance::Replica]);
}
