//! What the files hold, and that they move between us, Redis and Valkey.

use super::*;
use crate::support::client::{bulk, texts};
use crate::support::data::{fill, lasting, random_writes};
use crate::support::{peers, products};
use resp::Value;

#[test]
#[ignore = "runs in .ci/nightly"]
fn directories_move_to_each_peer_and_back() {
    for (peer, preamble) in peers("server").into_iter().flat_map(|peer| [(peer.clone(), "yes"), (peer, "no")]) {
        let options = ["--aof-use-rdb-preamble", preamble, "--aof-timestamp-enabled", "yes"];
        let mut server = appending(&options);
        // With a replica the files have marks, messages and acknowledgement requests.
        let mut replica = replica_of(&server, &[]);
        for (round, program) in [Some(peer.clone()), None, Some(peer.clone()), None].into_iter().enumerate() {
            fill(&server, 150, round as u64);
            // In round 1 the peer appends to our file.
            if round != 1 {
                rewrite(&server);
            }
            fill(&server, 150, 10 + round as u64);
            server.int(&["PUBLISH", "channel", "message"]);
            server.int(&["WAIT", "2", "1"]);
            let expected = lasting(&server);
            replica.kill();
            server.shutdown(&[]);
            if server.program.is_none() {
                let checker = peer.to_str().unwrap().replace("-server", "-check-aof");
                let checked = Command::new(checker).arg(manifest(&server)).output().unwrap();
                assert!(checked.status.success(), "{checked:?}");
            }
            server.program = program;
            server.restart();
            assert!(lasting(&server) == expected, "{peer:?}, preamble {preamble}, round {round}");
            if round == 1 {
                assert_eq!(server.number("aof_loaded_without_position"), 1);
            }
        }
    }
}

#[test]
fn a_standalone_server_writes_the_same_bytes_as_redis() {
    let files = products().into_iter().map(|product| {
        let server = Server::start(product, &[&ON[..], &["--appendfsync", "always"]].concat());
        for line in [
            "SET a 1",
            "PUBLISH c m",
            "GET a",
            "SELECT 2",
            "RPUSH l x y",
            "MULTI",
            "INCR n",
            "LPOP l",
            "EXEC",
            "DEL none",
        ] {
            server.call(&line.split(' ').collect::<Vec<_>>());
        }
        let fields: Vec<_> = server.info_lines("persistence").into_iter().map(|(name, _)| name).collect();
        let known = fields.iter().position(|name| name == "aof_delayed_fsync").unwrap();
        (
            fs::read_to_string(manifest(&server)).unwrap(),
            fs::read_to_string(last_file(&server)).unwrap(),
            fields[..known].to_vec(),
        )
    });
    files.collect::<Vec<_>>().windows(2).for_each(|pair| assert_eq!(pair[0], pair[1]));
}

#[test]
fn rewrites_run_beside_writes_a_save_and_a_full_sync() {
    let mut server = ours(&[
        "--auto-aof-rewrite-min-size",
        "10kb",
        "--auto-aof-rewrite-percentage",
        "10",
        "--rdb-key-save-delay",
        "200",
    ]);
    let writer = random_writes(&server, 1);
    writer.wait_for_more(200);
    server.ok(&["CONFIG", "SET", "appendonly", "yes"]);
    assert_eq!(server.text(&["BGSAVE"]), "Background saving started");
    ours(&[]).follow(&server);
    wait_until(PATIENCE, || server.number("aof_rewrites") >= 3);
    writer.stop();
    let expected = lasting(&server);
    server.ok(&["CONFIG", "SET", "appendonly", "no"]);
    server.ok(&["SET", "not appended", "1"]);
    server.kill();
    server.restart_with(&ON);
    assert!(lasting(&server) == expected);
}

#[test]
fn a_crash_while_the_aof_is_switched_on_loses_nothing_of_the_rdb_file() {
    let mut server = ours(&[]);
    // The second round finds the outdated files of the first.
    for value in ["first", "second"] {
        server.ok(&["CONFIG", "SET", "appendonly", "no"]);
        server.ok(&["SET", "k", value]);
        server.ok(&["SAVE"]);
        server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000000", "appendonly", "yes"]);
        assert_eq!(server.text(&["SHUTDOWN"]), "ERR Errors trying to SHUTDOWN. Check logs.");
        server.kill();
        server.restart_with(&ON);
        fs::remove_file(server.folder.file("dump.rdb")).unwrap();
        crash(&mut server);
        assert_eq!(server.text(&["GET", "k"]), value);
    }
}

#[test]
fn a_crash_while_the_aof_is_switched_on_does_not_go_back_to_an_older_rdb_file() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "saved"]);
    server.ok(&["SAVE"]);
    server.ok(&["SET", "k", "appended"]);
    server.ok(&["CONFIG", "SET", "appendonly", "no"]);
    let lock = fs::File::open(aof_dir(&server).join("appendonly.aof.lock")).unwrap();
    wait_until(PATIENCE, || rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive).is_ok());
    drop(lock);
    server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000000", "appendonly", "yes"]);
    wait_until(PATIENCE, || fs::read_to_string(manifest(&server)).unwrap().contains("outdated"));
    // As if the save had ended only now.
    fs::File::open(server.folder.file("dump.rdb")).unwrap().set_modified(std::time::SystemTime::now()).unwrap();
    crash(&mut server);
    assert_eq!(server.text(&["GET", "k"]), "appended");
}

#[test]
fn a_single_file_of_an_older_redis_is_upgraded() {
    let mut server = Server::prepare(Product::Ours, &ON);
    let script = crate::support::client::encoded(&[b"EVAL", b"redis.call('set', 'k', 'v')", b"0"]);
    fs::write(server.folder.file("appendonly.aof"), script).unwrap();
    server.restart();
    assert_eq!(server.text(&["GET", "k"]), "v");
    let expected = "file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n";
    assert_eq!(fs::read_to_string(manifest(&server)).unwrap(), expected);
}

#[test]
fn a_torn_end_is_cut_and_kept_and_other_damage_stops_the_start() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "v"]);
    server.kill();
    let (path, good) = (last_file(&server), fs::read_to_string(last_file(&server)).unwrap());
    for (rest, said) in [
        ("!!!*1\r\n$4\r\nPING\r\n", "incr.aof at byte 50: expected '*' or '#', got \"!!!"),
        ("*1\r\n$3\r\nBLA\r\n", "Unknown command 'BLA' reading the append only file"),
        ("*4\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nw\r\n$3\r\nNEW\r\n", "syntax error"),
        ("*1\r\n$3\r\nSET\r\n", "wrong number of arguments"),
        ("*1\r\n$8\r\nSHUTDOWN\r\n", "unexpected command 'shutdown'"),
        ("*2\r\n$6\r\nSELECT\r\n$2\r\n99\r\n*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n", "raise the option `databases`"),
        ("*2000000000\r\n$4000000000\r\nx", "Unexpected end of file"),
    ] {
        fs::write(&path, format!("{good}{rest}")).unwrap();
        let log = refusal(&mut server, &["--aof-load-truncated", "no", "--hide-user-data-from-log", "no"]);
        let is_damage = rest.starts_with("!!!") || rest.ends_with('x');
        assert!(log.contains(said) && log.contains("rekindle check-aof --fix") == is_damage, "{log}");
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{good}{rest}"));
    }
    server.restart_with(&ON);
    server.expect_log("at offset 50 !!! The 27 bytes after it are kept in");
    assert_eq!(fs::read(path.with_extension("aof.cut-1")).unwrap(), b"*2000000000\r\n$4000000000\r\nx");
    assert_eq!(server.text(&["GET", "k"]), "v");
    server.kill();
    fs::remove_file(&path).unwrap();
    assert!(refusal(&mut server, &[]).contains("1.incr.aof can't be opened: No such file"));
    fs::remove_file(manifest(&server)).unwrap();
    assert!(refusal(&mut server, &[]).contains("the manifest is missing"));
}

#[test]
fn writes_that_replicas_do_not_get_are_appended_too() {
    let mut primary = appending(&[]);
    let mut replica = replica_of(&primary, &["--replica-read-only", "no"]);
    let script = "for i, to in ipairs{redis.REPL_ALL, redis.REPL_AOF, redis.REPL_NONE, redis.REPL_ALL} do redis.set_repl(to) redis.call('rpush', 'l', i) end";
    primary.ok(&["SELECT", "3"]);
    primary.call(&["EVAL", script, "0"]);
    replica.wait_for_offset_of(&primary);
    replica.ok(&["SET", "own", "1"]);
    primary.int(&["RPUSH", "l", "5"]);
    replica.wait_for_offset_of(&primary);
    crash(&mut replica);
    crash(&mut primary);
    replica.wait_for_offset_of(&primary);
    assert_eq!(replica.call(&["GET", "own"]), bulk("1"));
    for (server, expected) in [(&primary, "1245"), (&replica, "145")] {
        server.ok(&["SELECT", "3"]);
        assert_eq!(texts(&server.call(&["LRANGE", "l", "0", "-1"])).concat(), expected);
    }
}

#[test]
fn loading_reports_its_progress_and_keeps_keys_that_later_commands_revive() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "v", "PX", "1500"]);
    server.call(&["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)"]);
    rewrite(&server);
    let is_alive = server.int(&["PERSIST", "k"]);
    server.ok(&["SET", "clock", "1", "PX", "1500"]);
    wait_until(PATIENCE, || server.int(&["EXISTS", "clock"]) == 0);
    server.ok(&["DEBUG", "LOADAOF"]);
    assert_eq!((server.int(&["EXISTS", "k"]), server.call(&["FCALL", "f", "0"])), (is_alive, Value::Int(7)));
    let size = server.number("aof_current_size");
    server.kill();
    server.spawn_with(&["--appendonly", "yes", "--key-load-delay", "100000000"]);
    wait_until(PATIENCE, || {
        server.log().matches("Loading DB in memory").count() == 2 && server.number("loading_loaded_bytes") > 0
    });
    assert_eq!(server.number("loading_total_bytes"), size);
    assert!(server.text(&["GET", "k"]).starts_with("LOADING") && server.number("loading_eta_seconds") >= 0);
}

#[test]
fn several_threads_load_the_data_that_was_saved() {
    let mut server = appending(&[]);
    server.ok(&["DEBUG", "POPULATE", "20000"]);
    let fill = "redis.call('select', 3) for i = 1, 9000 do redis.call('zadd', 'z' .. i % 40, i, i) redis.call('sadd', 's' .. i % 30, 'm' .. i) end return 1";
    assert_eq!(server.int(&["EVAL", fill, "0"]), 1);
    let digest = server.text(&["DEBUG", "DIGEST"]);
    rewrite(&server);
    crash(&mut server);
    assert_eq!(server.text(&["DEBUG", "DIGEST"]), digest);
    assert_eq!(server.number("rdb_last_load_keys_loaded"), 20070);
}

#[test]
fn a_server_that_never_had_a_replica_evicts_no_keys_for_a_backlog() {
    let server =
        appending(&["--maxmemory", "20mb", "--repl-backlog-size", "32mb", "--maxmemory-policy", "allkeys-lru"]);
    let value = "x".repeat(100_000);
    (0..300).for_each(|n| server.ok(&["SET", &(n % 10).to_string(), &value]));
    assert_eq!(server.number("evicted_keys"), 0);
}

#[test]
fn streams_and_expiring_fields_survive_in_commands_and_in_both_kinds_of_base() {
    let primary = ours(&[]);
    for mut server in [appending(&[]), replica_of(&primary, &["--replica-read-only", "no"])] {
        let run = |server: &Server, lines: &str| -> Vec<_> {
            lines.split(", ").map(|line| server.call(&line.split(' ').collect::<Vec<_>>())).collect()
        };
        let writes = "XADD s * a 1, XADD s * b 2, XGROUP CREATE s g 0, XREADGROUP GROUP g c COUNT 1 STREAMS s >, \
            HSETEX h EX 1000 FIELDS 1 f v, HSET h g w, GEOADD geo 13 38 p, PFADD hll a b, SETBIT bits 20000000 1";
        let reads = "XRANGE s - +, XPENDING s g, XINFO GROUPS s, HPEXPIRETIME h FIELDS 2 f g, DEBUG DIGEST";
        assert!(!run(&server, writes).iter().any(|reply| matches!(reply, resp::Value::Error(_))));
        let expected = run(&server, reads);
        for preamble in [None, Some("no"), Some("yes")] {
            if let Some(preamble) = preamble {
                server.ok(&["CONFIG", "SET", "aof-use-rdb-preamble", preamble]);
                rewrite(&server);
            }
            crash(&mut server);
            assert_eq!(run(&server, reads), expected, "preamble {preamble:?}");
        }
    }
}

#[test]
fn a_restart_does_not_postpone_the_automatic_rewrite() {
    let mut server = appending(&["--auto-aof-rewrite-min-size", "10000"]);
    server.ok(&["SET", "k", &"x".repeat(8000)]);
    crash(&mut server);
    server.ok(&["SET", "k", &"x".repeat(3000)]);
    wait_until(PATIENCE, || server.number("aof_rewrites") == 1);
}

#[test]
fn switching_the_aof_off_cancels_a_rewrite_that_has_not_begun() {
    let server = appending(&["--rdb-key-save-delay", "100000000"]);
    for request in ["SET k v", "MULTI", "BGREWRITEAOF", "CONFIG SET appendonly no", "EXEC"] {
        server.call(&request.split(' ').collect::<Vec<_>>());
    }
    wait_for_rewrite(&server);
    assert_eq!(server.number("aof_rewrites"), 0);
}

#[test]
fn a_start_removes_the_file_of_an_interrupted_full_sync() {
    let primary = appending(&["--rdb-key-save-delay", "100000", "--repl-diskless-sync-delay", "0"]);
    primary.ok(&["DEBUG", "POPULATE", "1000"]);
    let mut replica = appending(&["--repl-diskless-load", "disabled"]);
    // An empty replica needs no file.
    replica.ok(&["SET", "old", "v"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    let folder = replica.folder.path().to_owned();
    let has_leftover = || {
        let mut names = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.any(|name| name.starts_with("temp-") && name.ends_with(".rdb"))
    };
    wait_until(PATIENCE, has_leftover);
    // Another server in the same folder leaves the file of a running transfer alone.
    let neighbour = ours(&["--dir", folder.to_str().unwrap(), "--dbfilename", "other.rdb"]);
    assert!(has_leftover() && !neighbour.log().contains("left behind"));
    crash(&mut replica);
    assert!(!has_leftover(), "{}", replica.log());
}
