//! The replication log when a replica is far behind: it goes to the disk, and nothing is lost or sent anew.

use crate::support::client::{Client, texts};
use crate::support::data::assert_same;
use crate::support::proxy::Proxy;
use crate::support::small_disk::SmallDisk;
use crate::support::{PATIENCE, Server, ours, redis, wait_until};
use resp::Value;
use std::time::{Duration, Instant};

const VALUE_BYTES: usize = 100_000;

fn write_much(primary: &Server, rounds: usize) {
    let mut client = primary.client();
    for round in 0..rounds {
        let value = format!("{round:06}").repeat(VALUE_BYTES / 6);
        client.ok(&["SET", &format!("key:{}", round % 10), &value]);
    }
}

fn a_sleeping_replica(primary: Server, replica: Server) {
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    write_much(&primary, 10);
    replica.wait_for_offset_of(&primary);
    let before = primary.number("used_memory");
    replica.freeze();
    write_much(&primary, 600);
    // The replica's socket has taken some of the 60 MB, and the backlog keeps some.
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") > 40_000_000);
    wait_until(PATIENCE, || primary.number("used_memory") - before < 15_000_000);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") == 0);
    assert_same(&primary, &replica);
    // And again, now that the file has been given back. After catching up, the replica's socket may take 32 MB.
    replica.freeze();
    write_much(&primary, 600);
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") > 10_000_000);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
    assert_eq!(primary.number("sync_full"), 1, "{}", primary.log());
}

#[test]
fn a_replica_far_behind_costs_no_memory() {
    a_sleeping_replica(ours(&[]), ours(&[]));
}

#[test]
fn a_redis_replica_far_behind_costs_no_memory() {
    let Some(replica) = redis(&[]) else { return };
    a_sleeping_replica(ours(&[]), replica);
}

/// The log of a slow replica must not take the room that a save needs.
#[test]
fn a_slow_replica_leaves_room_on_the_disk_for_saving() {
    let Some(disk) = SmallDisk::of_megabytes(48) else { return };
    let (primary, replica) = (ours(&["--rdbcompression", "no", "--enable-protected-configs", "yes"]), ours(&[]));
    let path = disk.0.path().display().to_string();
    primary.ok(&["CONFIG", "SET", "client-output-buffer-limit", "replica 0 0 0", "dir", &path]);
    (0..12).for_each(|i| primary.ok(&["SET", &format!("big:{i}"), &"x".repeat(1 << 20)]));
    replica.follow(&primary);
    replica.freeze();
    write_much(&primary, 600);
    primary.expect_log("The replication log cannot be kept on the disk");
    primary.ok(&["SAVE"]);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
    primary.ok(&["CONFIG", "SET", "dir", &primary.folder.path().display().to_string()]);
}

/// A primary with 15 MB of data that does not compress and an output limit of 1 MB, and an empty replica behind a link of 5 MB/s.
fn sync_over_slow_link(options: &[&str]) -> (Server, Server, Proxy) {
    let limits = ["--client-output-buffer-limit", "replica 1mb 0 0", "--repl-backlog-size", "1mb"];
    let (primary, replica) = (ours(&[&limits, options, &["--rdbcompression", "no"]].concat()), ours(&[]));
    for number in 0..15 {
        primary.ok(&["SET", &format!("big:{number}"), &"x".repeat(1_000_000)]);
    }
    let link = Proxy::throttling(primary.port, 5_000_000);
    replica.ok(&["REPLICAOF", "127.0.0.1", &link.port.to_string()]);
    (primary, replica, link)
}

/// Writes at most 2 MB/s until the condition holds.
#[track_caller]
fn write_until(primary: &Server, mut condition: impl FnMut() -> bool) {
    let has_held = crate::support::holds_within(3 * PATIENCE, || {
        write_much(primary, 1);
        std::thread::sleep(Duration::from_millis(50));
        condition()
    });
    assert!(has_held, "{}", primary.log());
}

#[test]
fn one_full_sync_suffices_when_the_writes_fit_the_link() {
    let (primary, replica, _link) = sync_over_slow_link(&[]);
    let mut link_rate = 0;
    write_until(&primary, || {
        let line = primary.info_lines("replication").into_iter().find(|(name, _)| name == "slave0");
        let rate = line.and_then(|(_, line)| {
            line.split(',').find_map(|field| field.strip_prefix("link_bytes_per_sec="))?.parse().ok()
        });
        link_rate = link_rate.max(rate.unwrap_or(0));
        replica.info("master_link_status") == "up"
            && primary.number("master_repl_offset") - replica.number("master_repl_offset") < 500_000
    });
    assert!(link_rate > 0 && primary.number("repl_write_bytes_per_sec") > 0);
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
    assert_eq!(primary.number("sync_full"), 1, "{}", primary.log());
}

#[test]
fn a_snapshot_is_finished_although_the_log_behind_it_outgrows_its_size_on_disk() {
    let (primary, replica, _link) = sync_over_slow_link(&["--repl-backlog-disk-size", "1mb"]);
    write_until(&primary, || primary.log().contains("The replica gets the snapshot, and then needs another full sync"));
    wait_until(3 * PATIENCE, || primary.number("sync_full") >= 2);
    replica.expect_log("Finished with success");
    replica.wait_for_link();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
}

#[test]
fn the_log_of_a_reading_replica_gives_way_before_the_disk_fills() {
    let Some(disk) = SmallDisk::of_megabytes(48) else { return };
    let (primary, replica) = (ours(&["--enable-protected-configs", "yes", "--repl-backlog-size", "1mb"]), ours(&[]));
    let path = disk.0.path().display().to_string();
    primary.ok(&["CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0", "dir", &path]);
    let link = Proxy::throttling(primary.port, 1_000_000);
    replica.ok(&["REPLICAOF", "127.0.0.1", &link.port.to_string()]);
    replica.wait_for_link();
    wait_until(3 * PATIENCE, || {
        write_much(&primary, 10);
        assert!(primary.number("repl_log_spilled_bytes") <= 24 << 20, "the log takes more than half of the disk");
        primary.number("client_output_buffer_limit_disconnections") > 0
    });
    primary.expect_log("The replication log cannot be kept on the disk");
    primary.ok(&["CONFIG", "SET", "dir", &primary.folder.path().display().to_string()]);
}

/// 200 MB of writes pass through a disk of 128 MB.
#[test]
fn old_append_only_files_give_way_before_the_disk_fills() {
    let Some(disk) = SmallDisk::of_megabytes(128) else { return };
    let path = disk.0.path().display().to_string();
    let primary = ours(&["--dir", &path, "--appendonly", "yes", "--repl-backlog-disk", "yes"]);
    // The files hold the stream only once the server has had a replica.
    ours(&[]).follow(&primary);
    for _ in 0..20 {
        write_much(&primary, 100);
        let rewrites = primary.number("aof_rewrites");
        primary.call(&["BGREWRITEAOF"]);
        wait_until(PATIENCE, || {
            primary.number("aof_rewrites") > rewrites && primary.info("aof_rewrite_in_progress") == "0"
        });
    }
    primary.expect_log("keeps for replicas are deleted");
    assert_eq!(primary.info("aof_last_write_status"), "ok");
}

#[test]
fn a_link_that_broke_meanwhile_goes_on_from_the_disk() {
    let (primary, replica, slow) = (ours(&[]), ours(&[]), ours(&[]));
    for of in [&replica, &slow] {
        of.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        of.wait_for_link();
    }
    slow.freeze();
    write_much(&primary, 200);
    replica.wait_for_offset_of(&primary);
    replica.freeze();
    write_much(&primary, 300);
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") > 30_000_000);
    // While one replica holds the log, the other one can still continue where its link broke.
    primary.call(&["CLIENT", "KILL", "ID", &replica_id(&primary, replica.port)]);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
    assert_eq!((primary.number("sync_full"), primary.number("sync_partial_ok")), (2, 1), "{}", primary.log());
    slow.thaw();
    slow.wait_for_offset_of(&primary);
    assert_same(&primary, &slow);
}

/// A client that writes many requests at once, 2 MB/s; how many of them were answered when the connection ended.
fn write_until_killed(port: u16, name: &str) -> usize {
    /// A replica on a busy machine must not fall behind by more than the kernel's buffers hold: nobody could send it more.
    const PAUSE: Duration = Duration::from_millis(10);
    let mut client = Client::tcp(port).unwrap();
    let value = "x".repeat(1000);
    for written in (0..).step_by(20) {
        std::thread::sleep(PAUSE);
        let requests = (written..written + 20).map(|n| format!("SET {name}:{n} {value}\r\n")).collect::<String>();
        if client.raw(requests.as_bytes()).is_err() {
            return written;
        }
        if let Some(answered) = (0..20).find(|_| client.try_reply().is_err()) {
            return written + answered;
        }
    }
    unreachable!("the server is killed")
}

/// Under much load the stream is sent in larger portions; no write that was answered waits for that inside the process.
#[test]
#[ignore = "runs in .ci/nightly"]
fn what_was_acknowledged_survives_the_killing_of_the_process() {
    for round in 0..6 {
        let (mut primary, replica) = (ours(&["--repl-diskless-sync-delay", "0"]), ours(&[]));
        replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        replica.wait_for_link();
        let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
        let port = primary.port;
        let writers = names.map(|name| std::thread::spawn(move || write_until_killed(port, name)));
        // The rate is known after some hundredths of a second. What a replica that gets no processor leaves in the kernel's buffers
        // keeps the primary from sending more, so it must not be far behind.
        wait_until(PATIENCE, || {
            let replicated = replica.number("slave_repl_offset");
            let written = primary.number("master_repl_offset");
            written > 10_000_000 + round * 1_000_003 && written - replicated < 500_000
        });
        primary.kill();
        let answered = writers.map(|writer| writer.join().unwrap());
        wait_until(PATIENCE, || replica.info("master_link_status") == "down");
        let mut client = replica.client();
        for (name, answered) in names.iter().zip(answered) {
            for n in answered.saturating_sub(300)..answered {
                assert_eq!(client.call(&["EXISTS", &format!("{name}:{n}")]), Value::Int(1), "{n} of {answered}");
            }
        }
    }
}

/// A replica that comes back gets what it has missed with the answer, not when something else happens on the primary.
#[test]
fn a_partial_resync_begins_at_once() {
    /// Whoever waits for the primary's clock waits for its next turn, and the turns are 100 ms apart.
    const AT_ONCE: Duration = Duration::from_millis(50);
    for backend in ["io_uring", "epoll"] {
        let primary = ours(&["--io-backend", backend]);
        let mut replica = ours(&[]);
        replica.follow(&primary);
        let (history, have) = (primary.info("master_replid"), primary.number("master_repl_offset"));
        primary.ok(&["SET", "missed", "1"]);
        replica.kill();
        let quick = (0..30).filter(|_| {
            let mut link = primary.client();
            let start = Instant::now();
            link.send(&["PSYNC", &history, &(have + 1).to_string()]);
            assert!(matches!(link.reply(), Value::Simple(answer) if answer.starts_with(b"CONTINUE")));
            while !texts(&link.reply()).contains(&"missed".to_owned()) {
                assert!(start.elapsed() < PATIENCE, "the missed write does not come");
            }
            start.elapsed() < AT_ONCE
        });
        let quick = quick.count();
        assert!(quick > 15, "only {quick} of 30 with {backend}");
    }
}

/// With `repl-disable-tcp-nodelay` TCP itself says when small segments leave; much or little, all of it arrives.
#[test]
fn a_replica_whose_segments_tcp_merges_gets_all_of_them() {
    let (primary, replica) = (ours(&["--repl-disable-tcp-nodelay", "yes"]), ours(&[]));
    replica.follow(&primary);
    write_much(&primary, 100);
    replica.wait_for_offset_of(&primary);
    for n in 0..20 {
        primary.ok(&["SET", "few", &n.to_string()]);
        replica.wait_for_offset_of(&primary);
    }
    assert_same(&primary, &replica);
    assert_eq!(primary.number("sync_full"), 1, "{}", primary.log());
}

/// The client id of the replica that listens on this port: the order of `slaveN` is that of the clients.
fn replica_id(primary: &Server, port: u16) -> String {
    let position = (0..2).find(|i| primary.info(&format!("slave{i}")).contains(&format!("port={port},"))).unwrap();
    let list = primary.text(&["CLIENT", "LIST", "TYPE", "replica"]);
    let line = list.lines().nth(position).unwrap();
    line.strip_prefix("id=").and_then(|rest| rest.split(' ').next()).unwrap().to_owned()
}

#[test]
fn a_hard_limit_below_the_backlogs_size_cuts_nobody_off_within_it() {
    let options = ["--client-output-buffer-limit", "replica 1mb 0 0", "--repl-backlog-size", "30mb"];
    let (primary, replica) = (ours(&options), ours(&[]));
    replica.follow(&primary);
    replica.freeze();
    // More than the limit and what sockets take, less than the backlog.
    write_much(&primary, 200);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_eq!(primary.number("client_output_buffer_limit_disconnections"), 0, "{}", primary.log());
    assert_eq!(primary.number("sync_full"), 1);
    // Beyond that the limit holds.
    replica.freeze();
    write_much(&primary, 600);
    wait_until(PATIENCE, || primary.number("client_output_buffer_limit_disconnections") == 1);
    replica.thaw();
    replica.wait_for_offset_of(&primary);
    assert_same(&primary, &replica);
}

#[test]
fn the_log_shrinks_when_the_replica_that_held_it_goes() {
    let (primary, mut replica) = (ours(&[]), ours(&[]));
    replica.follow(&primary);
    let before = primary.number("mem_total_replication_buffers");
    replica.freeze();
    write_much(&primary, 300);
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") > 10_000_000);
    replica.kill();
    // Nothing is written any more: the loss alone must set it free.
    let backlog = primary.number("repl_backlog_size");
    wait_until(PATIENCE, || {
        primary.number("repl_log_spilled_bytes") == 0
            && primary.number("mem_total_replication_buffers") <= before + 2 * backlog
    });
    assert_eq!(primary.number("connected_slaves"), 0);
}

#[test]
fn what_a_connection_said_of_itself_is_forgotten_with_it() {
    let primary = ours(&[]);
    let mut first = primary.client();
    first.ok(&["REPLCONF", "listening-port", "7777", "ip-address", "192.0.2.1", "capa", "eof"]);
    drop(first);
    wait_until(PATIENCE, || primary.number("connected_clients") == 1);
    // The next connection is given the place of the one that went; it says nothing of itself.
    let mut second = primary.client();
    second.send(&["PSYNC", "?", "-1"]);
    wait_until(PATIENCE, || primary.number("connected_slaves") == 1);
    let line = primary.info("slave0");
    assert!(line.starts_with("ip=127.0.0.1,port=0,"), "{line}");
}

/// Writes pipelines of a hundred requests as fast as they are answered, until `end`; how many were answered.
fn write_at_full_speed(port: u16, end: Instant) -> u64 {
    let mut client = Client::tcp(port).unwrap();
    let value = [b'v'; 200];
    let mut written = 0u64;
    while Instant::now() < end {
        let mut batch = Vec::new();
        for n in written..written + 100 {
            let key = format!("storm:{}", n * 7919 % 50_000);
            resp::encode_command(&mut batch, [&b"SET"[..], key.as_bytes(), &value].into_iter());
        }
        client.raw(&batch).unwrap();
        (0..100).for_each(|_| assert_eq!(client.reply(), Value::Simple(b"OK".to_vec())));
        written += 100;
    }
    written
}

/// `STORM_SECONDS` in the environment makes it last longer.
#[test]
fn a_replica_that_is_slow_again_and_again_needs_no_full_resync() {
    let seconds = std::env::var("STORM_SECONDS").map_or(3, |text| text.parse().expect("STORM_SECONDS is a number"));
    let limit = ["--client-output-buffer-limit", "replica 64mb 64mb 1", "--repl-backlog-size", "512mb"];
    let (primary, replica) = (ours(&limit), ours(&[]));
    replica.follow(&primary);
    let end = Instant::now() + Duration::from_secs(seconds);
    let writers = [(); 2].map(|()| {
        let port = primary.port;
        std::thread::spawn(move || write_at_full_speed(port, end))
    });
    while Instant::now() < end {
        for signal in ["STOP", "CONT"] {
            replica.signal(signal);
            std::thread::sleep(Duration::from_millis(400));
        }
    }
    let written: u64 = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
    let behind = primary.number("master_repl_offset") - replica.number("master_repl_offset");
    replica.wait_for_offset_of(&primary);
    let (full, partial) = (primary.number("sync_full"), primary.number("sync_partial_ok"));
    println!("{written} writes, {full} full and {partial} partial resyncs, {} MB behind at the end", behind >> 20);
    assert_eq!(full, 1, "{}", primary.log());
    assert_same(&primary, &replica);
}

#[test]
fn replication_buffers_count_what_a_slow_replica_holds_back_on_the_disk_and_memory_does_not() {
    let (primary, replica) = (ours(&["--maxmemory", "16mb", "--maxmemory-policy", "allkeys-lru"]), ours(&[]));
    replica.follow(&primary);
    replica.freeze();
    write_much(&primary, 400);
    wait_until(PATIENCE, || primary.number("repl_log_spilled_bytes") > 20_000_000);
    assert!(primary.number("mem_total_replication_buffers") > 20_000_000);
    for field in ["used_memory", "used_memory_overhead", "mem_clients_slaves", "mem_not_counted_for_evict"] {
        wait_until(PATIENCE, || primary.number(field) < 16_000_000);
    }
    assert_eq!(primary.number("evicted_keys"), 0);
}
