//! The append-only file, backups and disk faults, with real processes. The rules themselves are checked by the crash simulator.

mod backup_jobs;
mod crashes;
mod faults;
mod files;
mod first_base;
mod hash_keys;
mod old_messages;
mod rdb_files;
mod received_bases;
mod removals;
mod resuming;
mod saving;
mod shared_entries;
mod tools;

use crate::support::faulty_disk::FaultyDisk;
use crate::support::lookups::aof_dir;
use crate::support::{Folder, PATIENCE, Product, Server, ours, wait_until};
use std::fs;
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

/// Starts one of ours with `appendonly yes` on a disk that can fail.
fn on_faulty_disk(options: &[&str]) -> (FaultyDisk, Server) {
    let (disk, mut server) = (FaultyDisk::new(), Server::prepare(Product::Ours, &[&ON[..], options].concat()));
    server.env = disk.env();
    server.restart();
    (disk, server)
}
