//! The append-only file, backups and disk faults, with real processes. The rules themselves are checked by the crash simulator.

mod crashes;
mod faults;
mod files;
mod removals;
mod resuming;
mod shared_entries;
mod tools;

use crate::support::{Folder, PATIENCE, Product, Server, ours, wait_until};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

const ON: [&str; 4] = ["--appendonly", "yes", "--enable-debug-command", "yes"];

/// Starts one of ours with `appendonly yes`.
fn appending(options: &[&str]) -> Server {
    ours(&[&ON[..], options].concat())
}

fn replica_of(primary: &Server, options: &[&str]) -> Server {
    let replica = appending(&[&["--replicaof", "127.0.0.1", &primary.port.to_string()], options].concat());
    replica.wait_for_link();
    wait_for_rewrite(&replica);
    replica
}

fn aof_dir(server: &Server) -> PathBuf {
    server.folder.path().join("appendonlydir")
}

fn manifest(server: &Server) -> PathBuf {
    aof_dir(server).join("appendonly.aof.manifest")
}

/// The file that the server appends to.
fn last_file(server: &Server) -> PathBuf {
    let text = fs::read_to_string(manifest(server)).unwrap();
    aof_dir(server).join(text.lines().next_back().unwrap().split(' ').nth(1).unwrap())
}

fn wait_for_rewrite(server: &Server) {
    wait_until(PATIENCE, || server.number("aof_rewrite_in_progress") == 0);
}

fn rewrite(server: &Server) {
    assert_eq!(server.text(&["BGREWRITEAOF"]), "Background append only file rewriting started");
    wait_for_rewrite(server);
}

fn crash(server: &mut Server) {
    server.kill();
    server.restart();
}

/// Starts a stopped server that must refuse to, and returns what it logged.
fn refusal(server: &mut Server, options: &[&str]) -> String {
    let before = server.log().len();
    server.spawn_with(&[&ON[..], options].concat());
    assert_eq!(server.wait_for_end().code(), Some(1));
    server.log().split_off(before)
}

/// The disk of a server that runs with `shim.c`.
struct FaultyDisk(Folder);

impl FaultyDisk {
    fn start(options: &[&str]) -> (Self, Server) {
        let (folder, source) = (Folder::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/durability/shim.c"));
        assert!(
            Command::new("cc")
                .args(["-shared", "-fPIC", "-o", &folder.file("shim.so"), source])
                .status()
                .unwrap()
                .success()
        );
        let mut server = Server::prepare(Product::Ours, &[&ON[..], options].concat());
        server.env = vec![("LD_PRELOAD", folder.file("shim.so")), ("FAULTS", folder.file(""))];
        server.restart();
        (Self(folder), server)
    }

    fn set(&self, fault: &str, is_on: bool) {
        if is_on { fs::write(self.0.file(fault), "") } else { fs::remove_file(self.0.file(fault)) }.unwrap();
    }

    fn wait_for_hanging_sync(&self) {
        wait_until(PATIENCE, || self.0.path().join("hanging").exists());
    }

    /// Drops every name and byte that a killed server had not synced.
    fn lose_power(&self, server: &Server) {
        fs::remove_dir_all(aof_dir(server)).unwrap();
        fs::create_dir(aof_dir(server)).unwrap();
        for entry in fs::read_dir(self.0.file("names")).unwrap().map(Result::unwrap) {
            let synced = fs::metadata(self.0.file(&format!("len.{}", entry.metadata().unwrap().ino())))
                .map_or(0, |record| record.len());
            fs::File::options().write(true).open(entry.path()).unwrap().set_len(synced).unwrap();
            fs::hard_link(entry.path(), aof_dir(server).join(entry.file_name())).unwrap();
        }
    }
}
