//! Disks that are slow, full or broken.

use super::*;
use crate::support::Client;
use crate::support::client::{bulk, text};
use crate::support::groups::voters::found;
use resp::Value;

fn has_reply(client: &Client) -> bool {
    rustix::io::ioctl_fionread(client.writer()).unwrap() > 0
}

#[test]
fn nothing_that_depends_on_an_unsynced_write_leaves_the_server() {
    for backend in ["auto", "epoll"] {
        let (disk, server) = on_faulty_disk(&["--appendfsync", "always", "--io-backend", backend]);
        let replica = replica_of(&server, &[]);
        server.ok(&["SET", "other", "1"]);
        disk.set("hang", true);
        let mut waiting = Vec::new();
        for (request, reply) in [
            ("SET k v", Value::Simple(b"OK".into())),
            ("GET k", bulk("v")),
            ("SETNX k w", Value::Int(0)),
            ("EXISTS x k", Value::Int(1)),
            ("DBSIZE", Value::Int(2)),
            ("EVAL return(redis.call('get','k')) 0", bulk("v")),
            ("BRPOPLPUSH from to 0", bulk("x")),
            ("RPUSH from x", Value::Int(1)),
            ("LLEN to", Value::Int(1)),
        ] {
            let (mut client, words) = (server.client(), request.split(' ').collect::<Vec<_>>());
            if words[0] == "EVAL" {
                assert_eq!(server.text(&["GET", "other"]), "1", "other keys are served meanwhile");
            }
            client.send(&words);
            disk.wait_for_hanging_sync();
            wait_until(PATIENCE, || {
                // An observer that shares a round with a served blocked client waits with it, so each look uses a new connection.
                let mut observer = server.client();
                observer.set_limit(std::time::Duration::from_millis(200));
                let sign = if words[0] == "BRPOPLPUSH" {
                    "blocked_clients:1".into()
                } else {
                    format!("cmdstat_{}:", words[0].to_lowercase())
                };
                observer.try_call(&["INFO", "all"]).is_ok_and(|info| text(&info).contains(&sign))
            });
            waiting.push((client, reply));
        }
        assert_eq!(server.text(&["PING"]), "PONG");
        assert_eq!(waiting.iter().position(|(client, _)| has_reply(client)), None);
        assert_eq!(replica.int(&["EXISTS", "k"]), 0);
        let syncs = server.number("aof_fsyncs");
        disk.set("hang", false);
        waiting.iter_mut().for_each(|(client, reply)| assert_eq!(client.reply(), *reply));
        assert!(server.number("aof_fsyncs") <= syncs + 3, "they share their syncs");
        replica.wait_for_offset_of(&server);
    }
}

#[test]
fn under_everysec_writers_wait_once_the_disk_is_two_seconds_behind() {
    let (disk, server) = on_faulty_disk(&[]);
    disk.set("hang", true);
    server.ok(&["SET", "first", "1"]);
    wait_until(PATIENCE, || server.number("aof_delayed_fsync") == 1);
    let mut writer = server.client();
    writer.send(&["INCR", "second"]);
    wait_until(PATIENCE, || !server.info("cmdstat_incr").is_empty());
    assert_eq!((server.text(&["GET", "first"]).as_str(), has_reply(&writer)), ("1", false));
    disk.set("hang", false);
    assert_eq!(writer.reply(), Value::Int(1));
}

#[test]
fn writers_hear_of_each_disk_fault_until_the_server_has_recovered() {
    for policy in ["always", "everysec"] {
        let (disk, mut server) = on_faulty_disk(&["--appendfsync", policy, "--latency-monitor-threshold", "100"]);
        for (fault, reason) in [
            ("full", "No space left"),
            ("io-error", "Input/output"),
            ("read-only", "Read-only"),
            ("failed-sync", "can't be synced"),
        ] {
            let file = last_file(&server);
            server.ok(&["SET", "before", fault]);
            // Under `everysec` this write's own sync could meet the fault, and the next write would be refused unrun.
            server.call(&["WAITAOF", "1", "0", "0"]);
            disk.set(fault, true);
            let mut answers = Vec::new();
            wait_until(PATIENCE, || {
                answers.push(server.text(&["SET", "during", fault]));
                answers.last().unwrap().starts_with("MISCONF Errors writing to the AOF file: ")
            });
            assert!(policy != "always" || answers.len() == 1, "{fault}: {answers:?}");
            assert_eq!(server.text(&["GET", "before"]), fault);
            assert_eq!(server.info("aof_last_write_status"), "err");
            assert!(server.info("aof_last_write_error").contains(reason));
            server.expect_log(reason);
            assert_eq!(server.int(&["LATENCY", "RESET", "aof-error"]), 1);
            assert_eq!(server.text(&["SHUTDOWN"]), "ERR Errors trying to SHUTDOWN. Check logs.");
            disk.set(fault, false);
            wait_until(PATIENCE, || server.text(&["SET", "after", fault]) == "OK");
            assert_eq!(last_file(&server) == file, fault == "full", "only a full disk is retried on the same file");
            server.call(&["WAITAOF", "1", "0", "0"]);

            // Work on the manifest can meet the fault first. The write is then refused before it has run.
            let was_unrun = answers.len() == 1 && answers[0].contains(".manifest");
            let during = if was_unrun { server.call(&["GET", "during"]) } else { bulk(fault) };
            server.kill();
            disk.lose_power(&aof_dir(&server));
            server.restart();
            let values = server.call(&["MGET", "before", "during", "after"]);
            assert_eq!(values, Value::Array(vec![bulk(fault), during, bulk(fault)]), "{policy}, {fault}: {answers:?}");
        }
    }
}

#[test]
fn failed_rewrites_and_saves_leave_the_old_files_working() {
    let (disk, mut server) = on_faulty_disk(&["--save", "3600 1"]);
    server.ok(&["SET", "k", "v"]);
    server.ok(&["SAVE"]);
    let saved = fs::read(server.folder.file("dump.rdb")).unwrap();
    server.call(&["WAITAOF", "1", "0", "0"]);
    for fault in ["too-many-files", "read-only", "full", "io-error"] {
        disk.set(fault, true);
        rewrite(&server);
        assert_eq!([server.info("aof_last_bgrewrite_status"), server.info("aof_last_write_status")], ["err", "ok"]);
        server.text(&["BGSAVE"]);
        wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 0);
        assert!(server.text(&["SET", "k", "w"]).starts_with("MISCONF Redis is configured to save RDB snapshots"));
        assert_eq!(fs::read(server.folder.file("dump.rdb")).unwrap(), saved);
        disk.set(fault, false);
    }
    server.expect_log("will retry in 2 minutes");
    server.ok(&["SAVE"]);
    for how in ["start", "panic"] {
        server.ok(&["DEBUG", "FAIL-THREAD", "rk-rewrite", how]);
        rewrite(&server);
        server.int(&["APPEND", "k", how]);
    }
    assert_eq!(server.number("aof_rewrites_consecutive_failures"), 6);
    crash(&mut server);
    assert_eq!(server.text(&["GET", "k"]), "vstartpanic");
}

#[test]
fn files_that_disappear_are_written_again() {
    let mut server = appending(&[]);
    for (round, victim) in [aof_dir, manifest, last_file].into_iter().enumerate() {
        server.int(&["INCR", "k"]);
        fs::rename(victim(&server), server.folder.file(&format!("gone-{round}"))).unwrap();
        wait_until(PATIENCE, || server.log().matches("AOF write error looks solved").count() > round);
        crash(&mut server);
        assert_eq!(server.text(&["GET", "k"]), (round + 1).to_string());
    }
}

#[test]
fn a_second_server_in_a_directory_is_refused_with_an_aof_and_warned_without() {
    let first = appending(&["--save", "3600 1"]);
    let options = ["--dir", &first.folder.file(""), "--save", "3600 1"];
    let mut second = ours(&options);
    second.expect_log("another server saves to");
    assert!(!first.log().contains("another server"));
    assert!(
        second.text(&["CONFIG", "SET", "appendonly", "yes"]).contains("another process uses this append only file")
    );
    second.kill();
    assert!(refusal(&mut second, &options).contains("appendonly.aof.lock is locked"));
    first.ok(&["CONFIG", "SET", "appendonly", "no"]);
    second.restart();
}

#[test]
fn a_shutdown_notices_files_that_were_just_emptied() {
    for victim in [manifest, last_file] {
        let mut server = appending(&["--rdb-key-save-delay", "1000000"]);
        server.ok(&["SET", "k", "v"]);
        fs::write(victim(&server), "").unwrap();
        assert_eq!(server.text(&["SHUTDOWN"]), "ERR Errors trying to SHUTDOWN. Check logs.");
        server.expect_log("AOF write error looks solved");
        crash(&mut server);
        assert_eq!(server.text(&["GET", "k"]), "v");
    }
}

#[test]
fn syncs_pause_during_a_save_on_request() {
    let server = super::appending(&[
        "--appendfsync",
        "always",
        "--no-appendfsync-on-rewrite",
        "yes",
        "--rdb-key-save-delay",
        "100000000",
    ]);
    server.ok(&["SET", "k", "before"]);
    server.text(&["BGSAVE"]);
    let synced = server.number("aof_fsynced_offset");
    server.ok(&["SET", "k", "during"]);
    assert_eq!(server.number("aof_fsynced_offset"), synced);
    assert_eq!(server.text(&["BGSAVE", "CANCEL"]), "Background saving cancelled");
    wait_until(PATIENCE, || server.number("aof_fsynced_offset") > synced);
}

#[test]
fn big_files_are_synced_in_steps_on_request() {
    let (disk, server) = on_faulty_disk(&["--rdbcompression", "no", "--appendfsync", "no"]);
    server.ok(&["DEBUG", "POPULATE", "170", "key", "100000"]);
    let syncs = || std::fs::metadata(disk.0.file("syncs")).unwrap().len();
    for (option, command) in [("aof-rewrite-incremental-fsync", "BGREWRITEAOF"), ("rdb-save-incremental-fsync", "SAVE")]
    {
        let [without, with] = ["no", "yes"].map(|value| {
            server.ok(&["CONFIG", "SET", option, value]);
            let before = syncs();
            server.text(&[command]);
            super::wait_for_rewrite(&server);
            syncs() - before
        });
        // 17 MB in steps of 4 MiB.
        assert!(with >= without + 3, "{option}: {without} and {with} syncs");
    }
}

#[test]
fn a_refused_reply_leaves_nothing_of_its_long_value() {
    let (disk, server) = on_faulty_disk(&["--appendfsync", "always"]);
    let (mut client, value) = (server.client(), "v".repeat(300_000));
    client.ok(&["SET", "long", &value]);
    disk.set("io-error", true);
    assert!(client.text(&["GETSET", "long", "short"]).starts_with("MISCONF"));
    assert_eq!(client.call(&["ECHO", "x"]), bulk("x"));
}

#[test]
fn a_client_whose_several_replies_are_refused_is_closed() {
    for (request, is_closed) in [("SET a 1\r\n", false), ("SET a 1\r\nGET a\r\n", true), ("UNSUBSCRIBE a b\r\n", true)]
    {
        let (disk, server) = on_faulty_disk(&["--appendfsync", "always"]);
        let [mut client, mut subscriber, mut writer] = [(); 3].map(|()| server.client());
        subscriber.call(&["SUBSCRIBE", "news"]);
        assert!(client.answers() && writer.answers());
        if request.starts_with("UNSUBSCRIBE") {
            client.call(&["SUBSCRIBE", "news"]);
        }
        disk.set("io-error", true);
        // All of this lands in one round, in which a delivered message makes its subscribers' replies wait for the write.
        server.freeze();
        wait_until(PATIENCE, || {
            fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap().contains("(stopped)")
        });
        client.raw(request.as_bytes()).unwrap();
        writer.raw(b"SET b 1\r\nPUBLISH news hello\r\n").unwrap();
        server.thaw();
        assert!(text(&client.reply()).starts_with("MISCONF"), "{request}");
        assert_eq!(client.try_call(&["ECHO", "x"]).is_err(), is_closed, "{request}");
    }
}

#[test]
fn in_a_quorum_only_members_get_a_write_that_the_primary_has_not_synced() {
    const VOTER: [&str; 6] = ["--appendfsync", "always", "--quorum-voters", "3", "--quorum-timeout", "60000"];
    let Some(stranger) = crate::support::redis(&[]) else { return };
    let (disk, primary) = on_faulty_disk(&VOTER);
    let members = [replica_of(&primary, &VOTER), replica_of(&primary, &VOTER)];
    found(&primary);
    wait_until(PATIENCE, || primary.number("quorum_voters_up") == 3 && primary.text(&["SET", "first", "1"]) == "OK");
    stranger.follow(&primary);
    stranger.wait_for_offset_of(&primary);
    let mut writer = primary.client();
    // A heartbeat's sync may hang first, and then the write is not even written. So the write is tried until it is the one that hangs.
    let mut count = 0;
    wait_until(PATIENCE, || {
        disk.set("hang", true);
        writer.send(&["INCR", "count"]);
        count += 1;
        let has_it = |server: &Server| server.call(&["GET", "count"]) == bulk(&count.to_string());
        let is_sent = crate::support::holds_within(PATIENCE / 4, || members.iter().all(has_it));
        assert!(!has_reply(&writer) && !has_it(&stranger));
        disk.set("hang", false);
        assert_eq!(writer.reply(), Value::Int(count));
        stranger.wait_for_offset_of(&primary);
        is_sent
    });
}
