//! A file that the server may not read is not damaged: the server names it, changes nothing, and does not start.

use super::bad_disks::{ALL, listed_files, roles, wait_for_copies, wait_for_disks, write};
use crate::support::groups::shop::{Running, Shop};
use crate::support::{Folder, PATIENCE, free_port, ours, program, wait_until};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Starts a server with these arguments while nobody may read the file.
#[track_caller]
fn assert_stops_start(path: &Path, args: &[&str]) {
    let bytes = fs::read(path).unwrap();
    let permissions = fs::metadata(path).unwrap().permissions();
    fs::set_permissions(path, Permissions::from_mode(0o000)).unwrap();

    let mut command = Command::new("setpriv");
    if rustix::process::geteuid().is_root() {
        command.args(["--bounding-set=-all", "--inh-caps=-all"]);
    }
    command.args([program(), "server"]).args(args);
    let name = path.file_name().unwrap().to_str().unwrap();
    Running::start(&mut command, &Folder::new()).finish().expect(1, &[name, "Permission denied"]);

    fs::set_permissions(path, permissions).unwrap();
    assert!(fs::read(path).unwrap() == bytes, "{name} has changed");
}

#[test]
fn a_voter_does_not_start_without_the_right_to_read_each_of_its_files() {
    let mut shop = Shop::founded(3, &[]);
    write(&shop, 0, "k", "v");
    wait_for_disks(&shop, &ALL);
    let [_, voter, _] = roles(&shop);
    let id = shop.info(voter, "quorum_id");
    let data = PathBuf::from(shop.file(voter, "data"));
    let voter_file = data.join(format!("quorum-{}.voter", shop.port(voter)));
    wait_until(PATIENCE, || voter_file.with_extension("commit").exists());
    shop.kill(voter);

    let aof_dir = data.join("appendonlydir");
    fs::write(aof_dir.join("appendonly.aof.doubt"), "").unwrap();
    let mut paths = listed_files(&shop, voter);
    paths.extend(["voter", "lock", "commit"].map(|extension| voter_file.with_extension(extension)));
    paths.extend(["manifest", "lock", "doubt"].map(|extension| aof_dir.join(format!("appendonly.aof.{extension}"))));
    for path in paths {
        assert_stops_start(&path, &[&shop.file(voter, "rekindle.conf")]);
    }

    shop.start(&[voter]);
    wait_for_copies(&shop, &[voter], "k", "v");
    assert_eq!(shop.info(voter, "quorum_id"), id);
    assert!(!aof_dir.join("damaged-1").exists());
}

#[test]
fn a_cluster_node_does_not_start_without_the_right_to_read_its_files() {
    let bus_port = free_port().to_string();
    let options = ["--cluster-enabled", "yes", "--cluster-port", &bus_port, "--quorum-voters", "3"];
    let mut node = ours(&options);
    node.shutdown(&["SAVE"]);

    let place = ["--port", &node.port.to_string(), "--dir", &node.folder.file("")];
    for name in ["nodes.conf", "dump.rdb"] {
        assert_stops_start(&node.folder.path().join(name), &[&options[..], &place].concat());
    }
}
