//! The padding of a voter's append-only file: when the file has it, and who can read such a file.

use super::recoveries::DURABLE;
use crate::support::data::{assert_same, fill};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::voters::{Voters, voter_file};
use crate::support::lookups::aof_dir;
use crate::support::starts::start_earlier_release;
use crate::support::{Product, Server, peer_products, program};
use std::fs;
use std::process::Command;

pub(super) fn start_padded(options: &[&str]) -> Voters {
    Voters::start(&[&DURABLE[..], &["--aof-padding", "yes"], options].concat())
}

/// The names of the files that end in padding.
fn padded_files(server: &Server) -> Vec<String> {
    let mut names = Vec::new();
    for entry in fs::read_dir(aof_dir(server)).unwrap().map(Result::unwrap) {
        let bytes = fs::read(entry.path()).unwrap_or_default();
        if bytes[bytes.len().saturating_sub(35)..].starts_with(b"#END:") {
            names.push(entry.file_name().into_string().unwrap());
        }
    }
    names
}

/// Lets the first server write until this one has padding.
fn wait_for_padding(group: &Voters, number: usize) {
    group.wait(|| {
        group.0[0].int(&["INCR", "writes"]);
        padded_files(&group.0[number]).len() == 1
    });
}

fn load_copy(product: Product, server: &Server) -> Server {
    let mut loader = Server::prepare(product, &DURABLE);
    assert!(Command::new("cp").arg("-r").arg(aof_dir(server)).arg(loader.folder.path()).status().unwrap().success());
    loader.restart();
    loader
}

fn group_with_killed_voter() -> Voters {
    let mut group = start_padded(&["--aof-use-rdb-preamble", "no"]);
    fill(&group.0[0], 100, 1);
    wait_for_padding(&group, 2);
    group.0[0].call(&["SET", "last", "value"]);
    let offset = group.0[0].number("master_repl_offset");
    group.wait(|| group.0[2].number("aof_fsynced_offset") >= offset);

    group.0[2].kill();
    assert_eq!(padded_files(&group.0[2]).len(), 1);
    group
}

#[test]
fn the_peers_and_the_voter_itself_load_its_padded_file_after_a_kill() {
    let mut group = group_with_killed_voter();
    for product in peer_products() {
        assert_same(&load_copy(product, &group.0[2]), &group.0[0]);
    }
    let check = Command::new(program()).arg("check-aof").arg(aof_dir(&group.0[2])).output().unwrap();
    assert!(check.status.success(), "{check:?}");
    assert!(String::from_utf8_lossy(&check.stdout).contains("bytes of padding follow"), "{check:?}");

    let voter_file = fs::read_to_string(voter_file(&group.0[2])).unwrap();
    group.0[2].restart();
    group.settle(3);
    assert!(voter_file.contains(&group.0[2].info("quorum_id")));
    assert!(!group.0[2].log().contains(".cut-"), "{}", group.0[2].log());
}

#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn an_earlier_release_loads_a_padded_file() {
    let mut group = group_with_killed_voter();
    let options = &mut group.0[2].options;
    let unknown = options.iter().position(|word| word == "--aof-padding").unwrap();
    options.drain(unknown..unknown + 2);

    start_earlier_release(&mut group.0[2]);
    group.0[2].wait_for_offset_of(&group.0[0]);

    assert_same(&group.0[0], &group.0[2]);
    assert!(!group.0[2].text(&["INFO", "replication"]).contains("master_sync_last_bytes"));
}

#[test]
fn no_peer_takes_padding_for_the_rest_of_a_value_that_a_kill_has_cut() {
    let disk = FaultyDisk::new();
    let mut group = start_padded(&["--aof-use-rdb-preamble", "no"]);
    group.0[2].shutdown(&[]);
    group.0[2].env = disk.env();
    group.0[2].restart();
    group.settle(3);
    group.0[0].ok(&["SET", "k", "old"]);
    wait_for_padding(&group, 2);
    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[0].call(&["WAITAOF", "1", "2", "0"]);

    disk.set("kill-in-write", true);
    group.0[0].ok(&["SET", "k", &"new".repeat(4000)]);
    group.0[2].wait_for_end();
    let bytes = fs::read(aof_dir(&group.0[2]).join(&padded_files(&group.0[2])[0])).unwrap();
    assert!(bytes.windows(4).any(|window| [b"new#", b"wne#", b"ewn#"].iter().any(|cut| window == *cut)));

    for product in peer_products() {
        assert_eq!(load_copy(product, &group.0[2]).text(&["GET", "k"]), "old", "{product:?}");
    }
}

#[test]
fn a_file_loses_its_padding_when_it_is_closed_or_the_options_change() {
    let mut group = start_padded(&["--aof-disable-auto-gc", "yes"]);
    for (option, off, on) in [("aof-padding", "no", "yes"), ("appendfsync", "everysec", "always")] {
        wait_for_padding(&group, 0);
        group.0[0].ok(&["CONFIG", "SET", option, off]);
        group.wait(|| padded_files(&group.0[0]).is_empty());
        group.0[0].ok(&["CONFIG", "SET", option, on]);
    }

    wait_for_padding(&group, 0);
    let before = padded_files(&group.0[0]);
    group.0[0].text(&["BGREWRITEAOF"]);
    group.wait(|| group.0[0].number("aof_rewrite_in_progress") == 0);
    wait_for_padding(&group, 0);
    assert_ne!(padded_files(&group.0[0]), before);
    assert!(aof_dir(&group.0[0]).join(&before[0]).exists());

    wait_for_padding(&group, 1);
    group.0[1].shutdown(&[]);
    assert_eq!(padded_files(&group.0[1]), [""; 0]);
}
