//! `backup`, `restore`, `check-aof` and `check-rdb --stats`.

use super::*;
use crate::support::client::{encoded, texts};
use crate::support::data::{fill, random_writes};
use crate::support::impostor::Impostor;
use crate::support::waiting::Ending;
use crate::support::{peers, program};
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::process::ExitStatusExt;

/// Runs a tool in the server's directory, answering yes. Returns whether it succeeded, and what it printed.
pub(super) fn tool(server: &Server, args: &[&str]) -> (bool, String) {
    let mut command = Command::new("sh");
    command
        .args(["-c", "echo y | \"$@\" 2>&1", "sh", program()])
        .args(args)
        .env("TZ", "UTC")
        .current_dir(server.folder.path());
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into())
}

#[track_caller]
pub(super) fn says(server: &Server, args: &[&str], succeeds: bool, expected: &str) {
    let (succeeded, said) = tool(server, args);
    assert!(succeeded == succeeds && said.contains(expected), "{args:?}: {said}");
}

#[test]
fn restore_goes_back_to_a_second_and_leaves_the_files_alone() {
    let mut server = appending(&["--aof-timestamp-enabled", "yes", "--aof-disable-auto-gc", "yes"]);
    let now = || texts(&server.call(&["TIME"]))[0].parse::<i64>().unwrap();
    let seconds = [1, 2, 3].map(|count| {
        server.int(&["INCR", "n"]);
        let second = now();
        wait_until(PATIENCE, || now() > second && server.number("server_time_usec") % 1_000_000 > 50_000);
        if count == 1 {
            rewrite(&server);
        }
        second
    });
    server.ok(&["FLUSHALL"]);
    let before = fs::read(last_file(&server)).unwrap();
    for (index, second) in seconds.into_iter().enumerate() {
        let (time, into) = (
            jiff::Timestamp::from_second(second).unwrap().strftime("%F %T").to_string(),
            server.folder.file(&format!("at-{index}")),
        );
        says(&server, &["restore", "--to", &time, ".", "--into", &into], true, "Restored 1 key");
        assert_eq!(appending(&["--dir", &into]).text(&["GET", "n"]), (index + 1).to_string());
    }
    says(&server, &["restore", "--to", "1000", "."], false, "nothing before that time");
    says(&server, &["restore", "--to", "9000000000", "."], true, "Warning: the timestamps end at");
    says(&server, &["restore", ".", "--into", "at-0"], false, "exists");
    let truncate = ["check-aof", "--truncate-to-timestamp", &seconds[1].to_string(), "appendonlydir"];
    says(&server, &truncate, false, "is locked");
    assert_eq!(fs::read(last_file(&server)).unwrap(), before);
    server.kill();
    says(&server, &truncate, true, "Successfully truncated");
    server.restart();
    assert_eq!(server.text(&["GET", "n"]), "2");
}

#[test]
fn a_backup_under_load_holds_the_data_of_its_moment() {
    for peer in peers("server").into_iter().map(Some).chain([None]) {
        let options = [
            "--enable-debug-command",
            "yes",
            "--requirepass",
            "secret",
            "--repl-diskless-sync-delay",
            "0",
            "--rdb-key-save-delay",
            "2000",
        ];
        let mut server = Server::prepare(Product::Ours, &options);
        server.program.clone_from(&peer);
        server.restart();
        fill(&server, 300, 1);
        // Keys that are about to expire would change the digest.
        server.call(&["EVAL", "for db = 0, 15 do redis.call('select', db) for _, k in ipairs(redis.call('keys', '*')) do redis.call('persist', k) end end", "0"]);
        wait_until(PATIENCE, || {
            server.text(&["INFO", "keyspace"]).split(",expires=").skip(1).all(|rest| rest.starts_with('0'))
        });
        let digest = |server: &Server| {
            let copy = appending(&["--masterauth", "secret"]);
            copy.follow(server);
            copy.text(&["DEBUG", "DIGEST"])
        };
        let (expected, address) = (digest(&server), format!("127.0.0.1:{}", server.port));
        says(&server, &["backup", &address, "copy/"], false, "NOAUTH");
        std::thread::scope(|scope| {
            let backup = scope.spawn(|| {
                says(
                    &server,
                    &["backup", &address, "copy/", "-a", "secret", "--rate", "1mb"],
                    true,
                    "checksum verified",
                )
            });
            wait_until(PATIENCE, || server.log().matches("Starting BGSAVE for SYNC").count() == 2);
            let writer = random_writes(&server, 2);
            backup.join().unwrap();
            writer.stop();
        });
        says(&server, &["backup", &address, "copy"], false, "exists");
        says(&server, &["restore", "copy"], true, "Restored");
        assert_eq!(
            appending(&["--dir", &server.folder.file("restored")]).text(&["DEBUG", "DIGEST"]),
            expected,
            "{peer:?}"
        );
    }
}

#[test]
fn the_checks_print_statistics_and_fix_keeps_what_it_cuts() {
    let mut server = appending(&[]);
    server.ok(&["MSET", "a", "1", "b", "2"]);
    server.int(&["RPUSH", "big", &"x".repeat(5000)]);
    server.shutdown(&["SAVE"]);
    for args in [["check-aof", "--stats", "."], ["check-rdb", "--stats", "dump.rdb"]] {
        says(&server, &args, true, "[stats] string: 2 keys, 0 with a TTL");
        says(&server, &args, true, "of memory\n[stats] biggest: list \"big\" in database 0");
    }
    says(&server, &["restore", "--to", "9000000000", "."], false, "aof-timestamp-enabled");
    let (path, good) = (last_file(&server), fs::read_to_string(last_file(&server)).unwrap());
    let bad = "*1\r\n$5\r\nMULTI\r\n*1\r\n$8\r\nFLUSHALL\r\n?*1\r\n$4\r\nEXEC\r\n";
    fs::write(&path, format!("{good}{bad}")).unwrap();
    says(&server, &["check-aof", "."], false, &format!("at byte {}: expected '*'", good.len() + 33));
    says(&server, &["check-aof", "--fix", "."], true, "Successfully truncated AOF");
    assert_eq!(fs::read_to_string(path.with_extension("aof.cut-1")).unwrap(), bad);
    server.restart();
    assert_eq!(server.int(&["DBSIZE"]), 3);
}

#[test]
fn a_backup_of_expiring_fields_has_the_dialect_for_files() {
    for (dialect, magic) in [("redis", b"REDIS0012"), ("valkey", b"VALKEY080")] {
        let server = ours(&["--rdb-dialect", dialect]);
        server.int(&["HSETEX", "h", "EX", "1000", "FIELDS", "1", "f", "v"]);
        says(&server, &["backup", &format!("127.0.0.1:{}", server.port), "copy.rdb"], true, "copy.rdb");
        assert!(fs::read(server.folder.file("copy.rdb")).unwrap().starts_with(magic));
    }
}

#[test]
fn a_backup_that_a_signal_ends_leaves_no_temporary_file() {
    // It accepts connections and never answers.
    let silent = Impostor::new();
    let folder = Folder::new();
    let files = || std::fs::read_dir(folder.path()).unwrap().count();
    for (ignored, signals) in [
        (None, &[Signal::INT][..]),
        (None, &[Signal::TERM]),
        (None, &[Signal::HUP]),
        (Some("--ignore-signal=HUP"), &[Signal::HUP, Signal::TERM]),
    ] {
        let mut backup = Command::new("env")
            .arg("--default-signal")
            .args(ignored)
            .args([program(), "backup", &format!("127.0.0.1:{}", silent.port())])
            .arg(folder.path())
            .spawn()
            .unwrap();
        let _connection = silent.accept();
        assert_eq!(files(), 1);
        signals.iter().for_each(|signal| kill_process(Pid::from_child(&backup), *signal).unwrap());
        assert_eq!(backup.wait_for_end().signal(), signals.last().map(|signal| signal.as_raw()));
        assert_eq!(files(), 0, "{signals:?}");
    }
}

#[test]
fn a_backup_that_is_suspended_keeps_waiting_for_its_server() {
    let (silent, folder) = (Impostor::new(), Folder::new());
    let backup = Command::new(program())
        .args(["backup", &format!("127.0.0.1:{}", silent.port())])
        .arg(folder.path())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let connection = silent.accept();
    connection.peek(&mut [0]).unwrap();
    let is_in = |state: &str| std::fs::read_to_string(format!("/proc/{}/stat", backup.id())).unwrap().contains(state);
    wait_until(PATIENCE, || is_in(") S "));
    kill_process(Pid::from_child(&backup), Signal::STOP).unwrap();
    wait_until(PATIENCE, || is_in(") T "));
    kill_process(Pid::from_child(&backup), Signal::CONT).unwrap();
    connection.shutdown(std::net::Shutdown::Write).unwrap();
    let said = String::from_utf8(backup.wait_with_output().unwrap().stderr).unwrap();
    assert!(said.contains("Server closed the connection"), "{said}");
}

#[test]
fn tools_that_change_the_data_delete_voter_files_and_restore_drops_the_record() {
    let mut server = appending(&["--aof-timestamp-enabled", "yes"]);
    server.ok(&["SET", "k", "v"]);
    let voter_in = |dir: &str| {
        let path = server.folder.path().join(dir).join("quorum-1.voter");
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(&path, "")).unwrap();
        path
    };
    let (own, copy, restored) = (voter_in("."), voter_in("copy"), voter_in("restored"));
    let address = format!("127.0.0.1:{}", server.port);
    says(&server, &["backup", &address, "copy/monday.rdb"], true, "Saved");
    assert!(copy.exists());
    says(&server, &["backup", &address, "copy"], true, "Deleted copy/quorum-1.voter");
    let file = last_file(&server);
    server.kill();
    let append = |text: &str| fs::write(&file, [fs::read(&file).unwrap(), text.into()].concat()).unwrap();
    append("*2\r\n$4\r\nPING\r\n$12\r\nquorum g 1 3\r\n");
    says(&server, &["restore", "."], true, "Deleted restored/quorum-1.voter");
    assert!(!String::from_utf8_lossy(&fs::read(restored.with_file_name("dump.rdb")).unwrap()).contains("quorum"));
    says(&server, &["check-aof", "--fix", "appendonlydir"], true, "are valid");
    assert!(own.exists() && !copy.exists() && !restored.exists());
    for (end, flag) in [("*2\r\n", "--fix"), ("#TS:9000000001\r\n", "--truncate-to-timestamp=9000000000")] {
        fs::write(&own, "").unwrap();
        append(end);
        says(&server, &["check-aof", flag, "appendonlydir"], true, "Deleted ./quorum-1.voter");
        assert!(!own.exists());
    }
}

#[test]
fn a_file_with_a_search_index_is_refused_and_stays_as_it_is() {
    // The type `ft_index0`, saved before the keys. The number of indexes follows.
    let start = b"REDIS0010\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x18\x02\x01";
    let file_with = |indexes: &[u8]| [start, indexes, b"\x00\xff", &[0; 8]].concat();
    let mut server = Server::prepare(Product::Ours, &[]);
    let path = server.folder.file("dump.rdb");

    let indexed = file_with(b"\x02\x01\x05\x03idx");
    fs::write(&path, &indexed).unwrap();
    says(&server, &["check-rdb", "dump.rdb"], false, "search indexes");
    let log = refusal(&mut server, &["--appendonly", "no"]);
    assert!(log.contains("search indexes") && log.contains("may well be intact"), "{log}");
    assert_eq!(fs::read(&path).unwrap(), indexed);

    // Redis 8 writes this part even without an index.
    fs::write(&path, file_with(b"\x02\x00")).unwrap();
    server.restart_with(&[]);
    assert_eq!(server.int(&["DBSIZE"]), 0);
}

fn resp(lines: &[&str]) -> Vec<u8> {
    let encode = |line: &&str| encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    lines.iter().flat_map(encode).collect()
}

#[test]
fn fix_cuts_no_whole_command_that_cannot_run_here() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "v"]);
    server.shutdown(&[]);
    let (path, good) = (last_file(&server), fs::read(last_file(&server)).unwrap());

    for command in ["VADD vectors VALUES 1 1 a", "RENAME missing other", "SELECT 99"] {
        let whole = [good.clone(), resp(&[command, "SET later 1"])].concat();
        fs::write(&path, &whole).unwrap();
        let (succeeded, said) = tool(&server, &["check-aof", "--fix", "appendonlydir"]);
        assert!(!succeeded && said.contains("is not damaged") && !said.contains("--fix"), "{said}");
        assert_eq!(fs::read(&path).unwrap(), whole);

        fs::write(&path, [&whole[..], b"*2\r\n$3"].concat()).unwrap();
        says(&server, &["check-aof", "--fix", "appendonlydir"], false, "The 6 removed bytes");
        assert_eq!(fs::read(&path).unwrap(), whole);
    }
}

#[test]
fn fix_says_how_many_commands_follow_the_damage() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "v"]);
    server.shutdown(&[]);
    let (path, good) = (last_file(&server), fs::read(last_file(&server)).unwrap());

    fs::write(&path, [&good[..], b"*3\r\nX3\r\n", &resp(&["SET a 1", "SET b 2", "SET c 3"])].concat()).unwrap();
    says(&server, &["check-aof", "--fix", "appendonlydir"], true, "also removes about 3 later commands");
}

#[test]
fn fix_cuts_a_command_whose_name_fails_the_checksum() {
    let mut server = appending(&[]);
    let _replica = replica_of(&server, &[]);
    wait_for_rewrite(&server);
    server.ok(&["SET", "k", "v"]);
    server.ok(&["SET", "k", "w"]);
    // The reader runs a batch of these before it comes to their mark.
    server.call(&["EVAL", "for i = 1, 100 do redis.call('INCR', 'n') end", "0"]);
    server.shutdown(&[]);

    let text = fs::read_to_string(last_file(&server)).unwrap();
    fs::write(last_file(&server), text.replacen("INCR", "INCS", 1)).unwrap();
    says(&server, &["check-aof", "--fix", "appendonlydir"], true, "Successfully truncated");
    server.restart();
    assert_eq!((server.text(&["GET", "k"]), server.int(&["EXISTS", "n"])), ("w".into(), 0));
}

#[test]
fn an_incremental_file_that_is_named_by_itself_is_checked_with_its_base_and_its_lock() {
    let mut server = appending(&[]);
    server.ok(&["SET", "k", "v"]);
    rewrite(&server);
    server.ok(&["RENAME", "k", "renamed"]);
    let path = last_file(&server);
    let fix = ["check-aof", "--fix", path.to_str().unwrap()];
    says(&server, &fix, false, "another process uses this append only file");

    server.shutdown(&[]);
    let whole = fs::read(&path).unwrap();
    says(&server, &fix, true, "incr.aof is valid");
    fs::write(&path, [&whole[..], b"*2\r\n$3"].concat()).unwrap();
    says(&server, &fix, true, "The 6 removed bytes");
    assert_eq!(fs::read(&path).unwrap(), whole);

    fs::write(server.folder.file("copy.aof"), &whole).unwrap();
    says(&server, &["check-aof", "--fix", "copy.aof"], false, "Name the manifest");
    assert_eq!(fs::read(server.folder.file("copy.aof")).unwrap(), whole);
}
