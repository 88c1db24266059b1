//! From a group of `rekindle init`, which has TLS, into a cluster with another authority.

use crate::support::certificates::Certificates;
use crate::support::groups::nodes::{KEYS, Nodes, expect, ok, run};
use crate::support::groups::shop::{Outcome, Shop};
use crate::support::{BUS_OFFSET, Product, Server, free_node_port, ours};
use resp::Value;

/// Three shards with TLS, and the address of one.
fn encrypted_cluster(certificates: &Certificates) -> (Nodes, String) {
    let mut nodes = Nodes::apart(0, Product::Ours, &["--tls-cluster", "yes"]);
    let ports = [(); 3].map(|()| free_node_port());
    for port in ports {
        let mut options = certificates.options().0;
        options[1] = port.to_string();
        nodes.add(&options.iter().map(String::as_str).collect::<Vec<_>>());
    }

    let position = |server: &Server| nodes.all.iter().position(|own| own.port == server.port).unwrap();
    nodes.join(&[], |server| ports[position(server)] + BUS_OFFSET);
    (nodes, format!("127.0.0.1:{}", ports[0]))
}

fn tool(shop: &Shop, line: &str) -> Outcome {
    shop.run(&line.split(' ').collect::<Vec<_>>())
}

/// Expects each of [`KEYS`] in its shard, and deletes it there.
#[track_caller]
fn take_keys(nodes: &Nodes) {
    for (at, key) in KEYS.iter().enumerate() {
        assert_eq!(run(&nodes[at], &format!("GETDEL {key}")), "moved");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_with_tls_gets_into_a_cluster_as_migrate_advises_and_by_import() {
    let shop = Shop::founded(3, &[]);
    let primary = shop.primary();
    for key in KEYS {
        shop.admin(primary).ok(&["SET", key, "moved"]);
    }
    let certificates = Certificates::new();
    let (nodes, entry) = encrypted_cluster(&certificates);
    let tls = certificates.words().join(" ");

    let migrate = format!("migrate shop {entry} {tls} --yes");
    tool(&shop, &migrate).expect(1, &["add --by-copy"]);
    tool(&shop, &format!("{migrate} --by-copy")).expect(0, &["no key differs"]);
    take_keys(&nodes);

    let plain = Nodes::form(Product::Ours, &[], &[]);
    let from = shop.host(primary);
    tool(&shop, &format!("cli --cluster import {} --cluster-from {from} --cluster-copy", plain.address(0)))
        .expect(0, &[]);
    take_keys(&plain);

    let import =
        |machine| tool(&shop, &format!("cli {tls} --cluster import {entry} --cluster-from {}", shop.host(machine)));
    import((primary + 1) % 3).expect(1, &["is a replica"]);
    import(primary).expect(0, &["Importing 3 keys"]);
    take_keys(&nodes);
    assert_eq!(shop.admin(primary).call(&["DBSIZE"]), Value::Int(0));
}

#[test]
fn import_from_a_server_without_tls_cluster_keeps_expiries_and_overwrites_only_if_asked() {
    let certificates = Certificates::new();
    let (nodes, entry) = encrypted_cluster(&certificates);
    let (options, port) = certificates.options();
    let source = ours(&options.iter().map(String::as_str).collect::<Vec<_>>());
    let import =
        format!("cli {} --cluster import {entry} --cluster-from 127.0.0.1:{port}", certificates.words().join(" "));

    ok(&source, "SET b moved EX 5000");
    ok(&nodes[0], "SET b own");
    expect(&import, false, "BUSYKEY");
    assert_eq!([run(&source, "GET b"), run(&nodes[0], "GET b")], ["moved", "own"]);

    ok(&source, "MSET c moved a moved");
    for (flag, left) in [("--cluster-replace --cluster-copy", 3), ("--cluster-replace", 0)] {
        expect(&format!("{import} {flag}"), true, "Importing 3 keys");
        assert!((4000..=5000).contains(&nodes[0].int(&["TTL", "b"])));
        assert_eq!(nodes[1].int(&["TTL", "c"]), -1);
        assert_eq!(source.int(&["DBSIZE"]), left);
        take_keys(&nodes);
    }
}
