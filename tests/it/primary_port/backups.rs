//! `rekindle backup` through a `primary-port`, and to the standard output.

use super::group;
use crate::support::data::{assert_same, fill};
use crate::support::{Folder, Product, Server, ours, peer_products, program};
use std::process::{Command, Output, Stdio};

fn backup(port: u16, destination: &str, folder: &Folder, output: impl Into<Stdio>) -> Output {
    let mut command = Command::new(program());
    command.args(["backup", &format!("127.0.0.1:{port}"), destination]).env_remove("REDISCLI_AUTH");
    command.current_dir(folder.path()).stdout(output).output().unwrap()
}

#[test]
fn a_backup_through_any_primary_port_has_the_data_of_the_primary() {
    let nodes = group(1, &[]);
    fill(&nodes[0], 500, 1);
    for node in &nodes {
        let folder = Folder::new();
        let output = backup(node.one, "dump.rdb", &folder, Stdio::piped());
        assert!(output.status.success(), "{output:?}");
        assert_same(&nodes[0], &ours(&["--dir", &folder.file("")]));
    }
    assert_eq!(nodes[1].number("sync_full"), 0);
}

#[test]
fn a_backup_to_a_hyphen_goes_to_the_standard_output() {
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        let (server, folder) = (Server::start(product, &[]), Folder::new());
        fill(&server, 500, 2);
        let output = backup(server.port, "-", &folder, Stdio::piped());
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains("checksum verified"));
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        std::fs::write(folder.file("dump.rdb"), output.stdout).unwrap();
        assert_same(&server, &ours(&["--dir", &folder.file("")]));

        let full = backup(server.port, "-", &folder, std::fs::File::create("/dev/full").unwrap());
        assert!(!full.status.success() && String::from_utf8_lossy(&full.stderr).contains("standard output: No space"));
    }
}

#[test]
fn a_backup_through_a_primary_port_trusts_no_address_while_info_is_denied() {
    let (nodes, folder) = (group(1, &[]), Folder::new());
    let backup_with = |rule: &str| {
        for node in &nodes {
            node.ok(&["ACL", "SETUSER", "saver", "on", ">secret", "~*", "+@all", rule]);
        }
        let address = format!("127.0.0.1:{}", nodes[1].one);
        let words = ["backup", &address, "dump.rdb", "--user", "saver", "--pass", "secret"];
        Command::new(program()).args(words).current_dir(folder.path()).output().unwrap()
    };
    let denied = backup_with("-info");
    let complaint = String::from_utf8_lossy(&denied.stderr);
    assert!(!denied.status.success() && complaint.contains("permit the user INFO"), "{denied:?}");
    assert!(!folder.path().join("dump.rdb").exists());
    let permitted = backup_with("+info");
    assert!(permitted.status.success(), "{permitted:?}");
}
