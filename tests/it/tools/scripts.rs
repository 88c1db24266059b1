//! Other people's scripts, which read Redis's output with loose patterns, read ours correctly.

use crate::support::{Folder, PATIENCE, Product, Server, newest, newest_products, ours, program, wait_until};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

fn link(folder: &Folder, name: &str) -> PathBuf {
    let path = folder.path().join(name);
    std::os::unix::fs::symlink(program(), &path).unwrap();
    path
}

/// What `sed 's/.*NAME=\([^,]*\).*/\1/'` prints.
fn after_last<'a>(line: &'a str, name: &str) -> &'a str {
    line.rsplit_once(&format!("{name}=")).unwrap().1.split(',').next().unwrap()
}

#[test]
fn a_greedy_pattern_finds_each_of_redis_s_fields_of_a_frozen_replica() {
    let primary = ours(&["--repl-ping-replica-period", "3600"]);
    let replica = ours(&[]);
    replica.follow(&primary);
    replica.freeze();
    wait_until(PATIENCE, || !primary.info("slave0").contains(",lag=0,"));

    let line = primary.info("slave0");
    for (field, name) in line.split(',').zip(["ip", "port", "state", "offset", "lag"]) {
        assert_eq!(field, format!("{name}={}", after_last(&line, name)), "{line}");
    }
}

/// The names in the `INFO` of a primary and its replica.
fn field_names(product: Product) -> BTreeSet<String> {
    let primary = Server::start(product, &["--appendonly", "yes"]);
    let replica = Server::start(product, &[]);
    replica.follow(&primary);
    [primary, replica].iter().flat_map(|server| server.info_lines("default")).map(|(name, _)| name).collect()
}

#[test]
fn grep_for_a_peer_s_field_finds_no_field_that_only_we_have() {
    let theirs: BTreeSet<String> = newest_products().into_iter().flat_map(field_names).collect();
    for own in field_names(Product::Ours).difference(&theirs) {
        let mistaken: Vec<_> = theirs.iter().filter(|name| own.ends_with(*name)).collect();
        assert!(mistaken.is_empty(), "{own} passes for {mistaken:?}");
    }
}

#[test]
fn under_a_peer_s_name_the_version_is_the_second_and_the_last_word() {
    let folder = Folder::new();
    let mut valkey = Server::prepare(Product::Ours, &[]);
    valkey.program = Some(link(&folder, "valkey-server"));
    valkey.restart();

    for (name, field) in [("redis-cli", "redis_version"), ("valkey-cli", "valkey_version")] {
        let output = Command::new(link(&folder, name)).arg("-v").output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{name} {}\n", valkey.info(field)));
    }
}

#[test]
fn as_valkey_server_info_gains_valkey_s_two_fields_and_changes_none() {
    let folder = Folder::new();
    let plain = ours(&[]);
    let mut named = Server::prepare(Product::Ours, &[]);
    named.program = Some(link(&folder, "valkey-server"));
    named.restart();

    let names = |server: &Server| server.info_lines("server").into_iter().map(|(name, _)| name).collect();
    let [plain_names, named_names]: [BTreeSet<String>; 2] = [names(&plain), names(&named)];
    assert_eq!(Vec::from_iter(plain_names.symmetric_difference(&named_names)), ["server_mode", "valkey_version"]);
    for field in ["redis_version", "redis_mode", "server_name"] {
        assert_eq!(named.info(field), plain.info(field));
    }

    let Some(valkey) = newest("valkey-server") else { return };
    assert_eq!(named.info("server_mode"), Server::start(valkey, &[]).info("server_mode"));
}
