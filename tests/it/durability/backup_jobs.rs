//! What backup jobs do to a server's files: they read them as another user, and copy them with hard links.

use super::{ON, appending};
use crate::support::client::bulk;
use crate::support::{Folder, PATIENCE, Product, Server, ours, program, wait_until};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

fn mode(file: &str) -> u32 {
    fs::metadata(file).unwrap().permissions().mode() & 0o777
}

fn open_to_all(file: &str) {
    fs::set_permissions(file, Permissions::from_mode(0o644)).unwrap();
}

#[test]
fn a_save_and_a_full_sync_keep_the_mode_that_an_operator_has_chosen() {
    let primary = ours(&[]);
    let server = ours(&["--save", "3600 1"]);
    let file = server.folder.file("dump.rdb");
    server.ok(&["SET", "k", "1"]);
    server.ok(&["SAVE"]);
    assert_eq!(mode(&file) & 0o007, 0, "a new file is closed to others");

    open_to_all(&file);
    server.ok(&["SAVE"]);
    assert_eq!(mode(&file), 0o644);

    server.follow(&primary);
    assert_eq!(mode(&file), 0o644);
}

#[test]
fn cli_keeps_the_mode_of_an_existing_file_unless_it_gets_shared_users() {
    for (shares, expected) in [("no", 0o644), ("yes", 0o640)] {
        let server = ours(&["--replicate-acl", shares]);
        server.ok(&["ACL", "SETUSER", "alice", "on", ">secret"]);
        let folder = Folder::new();
        let file = folder.file("backup.rdb");
        fs::write(&file, "").unwrap();
        open_to_all(&file);

        let words = ["cli", "-p", &server.port.to_string(), "--rdb", &file];
        let output = Command::new(program()).args(words).output().unwrap();

        assert!(output.status.success(), "{output:?}");
        assert_eq!(mode(&file), expected, "replicate-acl {shares}");
    }
}

/// A server that is not started yet, on a hard-linked copy of the append-only file.
fn on_linked_copy(original: &Server) -> Server {
    let copy = Server::prepare(Product::Ours, &ON);
    let mut link = Command::new("cp");
    assert!(
        link.arg("-al").arg(original.folder.file("appendonlydir")).arg(copy.folder.path()).status().unwrap().success()
    );
    copy
}

#[test]
fn a_hard_linked_copy_starts_and_shares_no_write_with_the_original() {
    for is_original_running in [true, false] {
        let mut original = appending(&[]);
        original.ok(&["SET", "k", "before"]);
        wait_until(PATIENCE, || original.info("aof_rewrite_in_progress") == "0");
        let mut copy = on_linked_copy(&original);
        if !is_original_running {
            original.kill();
        }

        copy.restart();
        wait_until(PATIENCE, || copy.call(&["GET", "k"]) == bulk("before"));
        copy.ok(&["SET", "of-copy", "1"]);
        if !is_original_running {
            original.restart();
        }
        wait_until(PATIENCE, || original.text(&["SET", "of-original", "1"]) == "OK");

        for (server, own, foreign) in [(&mut original, "of-original", "of-copy"), (&mut copy, "of-copy", "of-original")]
        {
            server.kill();
            server.restart();
            wait_until(PATIENCE, || server.info("loading") == "0");
            assert_eq!([server.int(&["EXISTS", own]), server.int(&["EXISTS", foreign])], [1, 0]);
        }
    }
}

#[test]
fn a_hard_linked_copy_does_not_let_a_second_server_into_the_original() {
    let original = appending(&[]);
    original.ok(&["SET", "k", "1"]);
    let _copy = on_linked_copy(&original);

    let mut second = Server::prepare(Product::Ours, &[&ON[..], &["--dir", &original.folder.file("")]].concat());
    second.launch();

    assert!(!second.wait_for_end().success());
    second.expect_log("appendonly.aof.lock");
}

#[test]
fn a_linked_lock_of_an_earlier_release_still_keeps_a_second_server_out() {
    let mut original = appending(&[]);
    original.ok(&["SET", "k", "1"]);
    original.shutdown(&[]);
    // Earlier releases left the lock empty, so nothing tells the original from the copy.
    fs::write(original.folder.file("appendonlydir/appendonly.aof.lock"), "").unwrap();
    let mut copy = on_linked_copy(&original);
    original.restart();

    copy.launch();

    assert!(!copy.wait_for_end().success());
    copy.expect_log("appendonly.aof.lock");
}
