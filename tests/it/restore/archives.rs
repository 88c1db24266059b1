//! An archive as the source. `tests/it/archive` checks its moments against a ledger.

use super::gate::Gate;
use super::{Backup, Run, populate, run, uri};
use crate::support::client::texts;
use crate::support::{Folder, PATIENCE, Server, ours, wait_until};

/// Waits until the archive has all that the server has now.
fn await_archive(server: &Server) {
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
