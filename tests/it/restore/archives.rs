//! An archive as the source. `tests/it/archive` checks its moments against a ledger.

use super::gate::Gate;
use super::{Backup, Run, await_disconnection, behind_lock, populate, run, uri};
use crate::support::archive::{Archive, now_ms};
use crate::support::client::{text, texts};
use crate::support::{Folder, PATIENCE, Server, ours, wait_until};

/// Waits until the archive has all that the server has now.
pub fn await_archive(server: &Server) {
    let end = server.number("master_repl_offset");
    wait_until(PATIENCE, || {
        let lines = server.info_lines("replication");
        let stored = lines.iter().find_map(|(_, value)| value.split_once(",stored=")?.1.parse::<i64>().ok());
        stored >= Some(end)
    });
}

#[test]
fn a_repeated_restore_keeps_its_moment_and_a_bad_write_is_undone_in_place() {
    let (source, target, folder) = (ours(&[]), ours(&[]), Folder::new());
    let archive = Backup { path: folder.file("archive"), folder };
    populate(&source, 1000, 100);
    let _archiver =
        Run::start(&["archive", "run", &uri(source.port), &archive.path, "--spool", &archive.folder.file("spool")]);
    await_archive(&source);
    let gate = Gate::before(target.port, 50_000);
    let interrupted = archive.start(&uri(gate.port), &[]);
    gate.wait();
    drop((interrupted, gate));

    run(&source, &["SET key:1 last", "FLUSHALL", "SET other since"]);
    await_archive(&source);
    archive.restore(target.port, &[], "Restored 1000 keys");
    assert_eq!((target.int(&["DBSIZE"]), target.int(&["STRLEN", "key:1"])), (1000, 100));

    let log = Run::start(&["archive", "log", &archive.path, "--command", "flushall"]).expect(true, "FLUSHALL");
    let before = ["--before", log.split(' ').nth(1).unwrap(), "--keys", "key:*"];
    archive.restore(source.port, &[&before[..], &["--dry-run"]].concat(), "before the write");
    assert_eq!(source.int(&["DBSIZE"]), 1);
    archive.restore(source.port, &before, "Restored 1000 keys");
    assert_eq!(texts(&source.call(&["MGET", "key:1", "other"])), ["last", "since"]);
    Backup::of(&source).is_refused(target.port, &before, "the source is no archive");
}

#[test]
fn a_repeated_replacement_from_the_target_s_own_archive_keeps_its_moment() {
    let (server, folder) = (ours(&[]), Folder::new());
    let archive = Backup { path: folder.file("archive"), folder };
    populate(&server, 1000, 100);
    let _archiver =
        Run::start(&["archive", "run", &uri(server.port), &archive.path, "--spool", &archive.folder.file("spool")]);
    for flags in [&["--replace"][..], &["--replace", "--keys", "*"]] {
        await_archive(&server);
        // With a pattern, the deletions take about 30 kB.
        let gate = Gate::before(server.port, 70_000);
        let interrupted = archive.start(&uri(gate.port), flags);
        gate.wait();
        drop((interrupted, gate));
        await_disconnection(&server);
        behind_lock(&server, &["SET", "since", "1"]);
        await_archive(&server);
        assert!(behind_lock(&server, &["DBSIZE"]).as_int().unwrap() < 1000);
        archive.is_refused(server.port, &flags[1..], "Repeat it with --replace");
        let printed = archive.restore(server.port, flags, "Restored 1000 keys");
        assert!(printed.contains("takes the same moment: --") && printed.contains("name its moment: --"), "{printed}");
        assert_eq!((server.int(&["DBSIZE"]), server.int(&["EXISTS", "since"])), (1000, 0));
    }
    let log = Run::start(&["archive", "log", &archive.path]).expect(true, "ASYNC");
    let lines: Vec<Vec<&str>> = log.lines().map(|line| line.split(' ').collect()).collect();
    for pair in lines.windows(2).filter(|pair| pair[0][3].eq_ignore_ascii_case("\"flushall\"")) {
        assert!(pair[0][1] == pair[1][1] && pair[1][4].contains("rekindle-restore:unfinished"), "{pair:?}");
    }

    run(&server, &["ACL SETUSER narrow on >secret ~key:* +@write +@connection +get +scan +info"]);
    await_archive(&server);
    let narrow = ["--replace", "--keys", "key:*", "--user", "narrow", "--pass", "secret"];
    assert!(archive.restore(server.port, &narrow, "Restored 1000 keys").contains("may not set"));
}

/// No moment names the latest data while the archive ends in a gap, so the marker then has the stream's position.
#[test]
fn a_repeated_restore_of_the_latest_data_ends_at_the_position_in_its_marker() {
    let (source, target, folder) = (ours(&[]), ours(&[]), Folder::new());
    let archive = Backup { path: folder.file("archive"), folder };
    let _archiver =
        Run::start(&["archive", "run", &uri(source.port), &archive.path, "--spool", &archive.folder.file("spool")]);
    await_archive(&source);
    populate(&source, 1000, 100);
    await_archive(&source);
    let end = format!("{} {}", source.info("master_replid"), source.number("master_repl_offset"));

    archive.interrupt(&target, &[], 50_000);
    let marker = texts(&behind_lock(&target, &["KEYS", "rekindle-restore:*"])).remove(0);
    let value = text(&behind_lock(&target, &["GET", &marker]));
    let (_, at_ms) = value.rsplit_once(" at ").unwrap();
    behind_lock(&target, &["SET", &marker, &format!("before {end} at {at_ms}")]);

    run(&source, &["SET key:1 newer", "SET other since"]);
    await_archive(&source);
    let printed = archive.restore(target.port, &[], "Restored 1000 keys");
    assert!(printed.contains("takes the same moment: --before"), "{printed}");
    assert_eq!((target.int(&["DBSIZE"]), target.int(&["STRLEN", "key:1"])), (1000, 100));
}

#[test]
fn the_mark_of_an_abandoned_restore_chooses_no_moment_and_allows_no_overwriting() {
    let (source, target, folder) = (ours(&[]), ours(&[]), Folder::new());
    let archive = Backup { path: folder.file("archive"), folder };
    populate(&source, 1000, 100);
    let _archiver =
        Run::start(&["archive", "run", &uri(source.port), &archive.path, "--spool", &archive.folder.file("spool")]);
    await_archive(&source);
    archive.interrupt(&target, &["--no-lock"], 50_000);
    run(&source, &["SET key:1 newer"]);
    await_archive(&source);
    run(&target, &["SET key:1 precious"]);

    let marker = texts(&target.call(&["KEYS", "rekindle-restore:*"])).remove(0);
    let value = target.text(&["GET", &marker]);
    let (restore, at_ms) = value.rsplit_once(" at ").unwrap();
    let a_day_ago = format!("{restore} at {}", at_ms.parse::<i64>().unwrap() - 86_400_000);
    // Release 0.7 wrote no time.
    for old in [&a_day_ago, restore] {
        target.ok(&["SET", &marker, old]);
        for flags in [&[][..], &["--replace"]] {
            assert!(archive.is_refused(target.port, flags, &format!("delete the key {marker}")).contains("use --to"));
            assert_eq!(target.text(&["GET", "key:1"]), "precious");
        }
    }
    target.call(&["DEL", &marker]);
    archive.restore(target.port, &["--replace"], "Restored 1000 keys");
    assert_eq!(target.text(&["GET", "key:1"]), "newer");
}

#[test]
fn a_repeated_restore_to_a_time_that_counts_from_now_keeps_its_moment() {
    let (source, target) = (ours(&[]), ours(&[]));
    populate(&source, 1000, 100);
    let mut archive = Archive::of(&source, &[]);
    let backup = Backup { path: archive.dest.clone(), folder: Folder::new() };

    for more in [&[][..], &["--keys", "key:*"]] {
        source.ok(&["SET", "key:1", "good"]);
        await_archive(&source);
        let good_ms = now_ms();
        wait_until(PATIENCE, || now_ms() > good_ms + 1000);
        // An idle time is offered only once a later write is stored.
        source.ok(&["SET", "other", "1"]);
        await_archive(&source);

        let ago = format!("{} milliseconds ago", now_ms() - good_ms);
        let flags = [&["--replace", "--to", &ago], more].concat();
        let keep_writing = |until: &dyn Fn() -> bool| {
            wait_until(PATIENCE, || source.int(&["INCR", "clock"]) > 0 && until());
        };
        std::thread::scope(|scope| {
            let interrupted = scope.spawn(|| backup.interrupt(&target, &flags, 70_000));
            keep_writing(&|| interrupted.is_finished());
        });

        if more.is_empty() {
            // Once the restore is given up, applications write again, and the same words no longer mean its moment.
            target.ok(&["CONFIG", "SET", "migration-lock", "no"]);
            backup.is_refused(target.port, &flags, "was given up");
            target.ok(&["CONFIG", "SET", "migration-lock", "restore"]);
        }

        source.ok(&["SET", "key:1", "bad"]);
        let bad_ms = now_ms();
        keep_writing(&|| now_ms() - bad_ms > bad_ms - good_ms + 100);
        await_archive(&source);
        backup.restore(target.port, &flags, "takes the same moment");
        assert_eq!(target.text(&["GET", "key:1"]), "good", "{more:?}");
    }

    // Another wording has no marker, so its moment could only be a later one.
    archive.stop();
    backup.interrupt(&target, &["--replace"], 70_000);
    backup.is_refused(target.port, &["--replace", "--to", "2 seconds ago"], "would take a later one");
}
