//! A table of misconfigurations, each planted in a healthy primary and its replica.

use super::{at, expect, expect_while, nodes, pair, send, start};
use crate::support::{PATIENCE, Product, Server, have, newest, newest_products, wait_until};

/// Further options of both servers, what is done to the primary and the replica, and the findings.
type Case = (&'static [&'static str], fn(&mut [Server; 2]), &'static [&'static str]);

const CASES: [Case; 17] = [
    (&[], |_| (), &[]),
    (&["--appendonly", "no"], |_| (), &["critical no-persistence", "warning no-persistence"]),
    (&["--appendonly", "no", "--save", "3600 1"], |_| (), &["note snapshots-only"]),
    (
        &[],
        |[primary, _]| {
            let _ = std::fs::remove_file(primary.folder.file("dump.rdb"));
            std::fs::create_dir_all(primary.folder.file("dump.rdb/occupied")).unwrap();
            // Redis refuses while the child of the full sync still runs.
            wait_until(PATIENCE, || !primary.text(&["BGSAVE"]).starts_with("ERR"));
        },
        &["critical persistence-failing"],
    ),
    (&[], |[_, replica]| send(replica, "CONFIG SET repl-backlog-size 16384"), &["warning backlog-too-small"]),
    (&[], |[_, replica]| send(replica, "CONFIG SET maxmemory-policy allkeys-lru"), &["warning settings-differ"]),
    (&[], |[primary, _]| send(primary, "ACL SETUSER app on >s3cret-1 ~* +get"), &["warning users-differ"]),
    (
        &[],
        |[primary, replica]| {
            send(primary, "ACL SETUSER app on >s3cret-1 ~* +get");
            send(replica, "ACL SETUSER app on >s3cret-2 ~* +get");
        },
        &["warning users-differ"],
    ),
    (
        &["--bind", "0.0.0.0"],
        |both| both.iter().for_each(|server| send(server, "ACL SETUSER guest on nopass ~public:* +get")),
        &["critical open-access"],
    ),
    (
        &[],
        |both| both.iter().for_each(|server| send(server, "CONFIG SET maxmemory 1")),
        &["critical memory-full", "warning memory-full", "warning backlog-too-large"],
    ),
    (&["--maxmemory", "1000000gb"], |_| (), &["warning memory-headroom"]),
    (&["--maxmemory", "0"], |_| (), &["note no-memory-limit"]),
    (&[], |[primary, _]| primary.ok(&["CONFIG", "SET", "masterauth", ""]), &["warning masterauth-missing"]),
    (&["--replica-read-only", "no"], |_| (), &["warning replica-writable"]),
    (&["--replica-announce-ip", "127.0.0.1"], |_| (), &["warning servers-on-one-host"]),
    (
        &[],
        |[primary, replica]| {
            send(replica, "CONFIG SET masterauth s3cret-but-wrong");
            send(primary, "CLIENT KILL TYPE replica");
        },
        &["critical link-down", "critical masterauth-wrong"],
    ),
    (&[], |[primary, _]| primary.kill(), &["critical unreachable", "critical link-down"]),
];

/// The doctor mostly waits, so several cases run at once.
fn each_case_is_found(product: Product) {
    let case = |(options, plant, want): &Case| {
        let mut servers = pair(product, options);
        plant(&mut servers);
        let write = || _ = servers[0].launched().then(|| servers[0].call(&["SET", "key", &"v".repeat(2000)]));
        expect_while(&[&at(2, &servers[1])], want, &write);
    };
    for cases in CASES.chunks(6) {
        std::thread::scope(|scope| cases.iter().for_each(|own| _ = scope.spawn(move || case(own))));
    }
}

#[test]
fn each_misconfiguration_of_our_servers_is_found_and_nothing_else() {
    each_case_is_found(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_misconfiguration_of_redis_is_found_and_nothing_else() {
    if have("redis-server") {
        each_case_is_found(Product::Redis);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_misconfiguration_of_the_newest_peers_is_found_and_nothing_else() {
    newest_products().into_iter().for_each(each_case_is_found);
}

#[test]
fn a_chain_of_two_products_is_found_from_its_end_and_its_equal_users_are_equal() {
    if !have("redis-server") {
        return;
    }
    let [primary, middle] = pair(Product::Ours, &[]);
    let end = start(Product::Redis, 3, &[]);
    send(&end, &format!("REPLICAOF 127.0.0.2 {}", middle.port));
    for server in [&primary, &middle, &end] {
        send(server, "ACL SETUSER app on >s3cret-1 ~app:* %R~all:* &news +set +@read -keys");
    }
    let [a, b, c] = [at(1, &primary), at(2, &middle), at(3, &end)];
    let json = expect(&[&format!("localhost:{}", end.port)], &["note versions-differ"]);
    assert_eq!(nodes(&json), [format!("{a} primary -"), format!("{b} replica {a}"), format!("{c} replica {b}")]);
    assert_eq!([0, 2].map(|node| json["nodes"][node]["product"].as_str().unwrap()), ["Rekindle", "Redis"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_that_is_older_than_its_primary_is_found() {
    let (Some(newest), true) = (newest("redis-server"), have("redis-server")) else { return };
    // The wrong password keeps the link down. Otherwise it would alternate with full syncs that the replica cannot load.
    let (primary, replica) = (start(newest, 1, &[]), start(Product::Redis, 2, &["--masterauth", "s3cret-but-wrong"]));
    send(&replica, &format!("REPLICAOF 127.0.0.1 {}", primary.port));
    expect(
        &[&at(2, &replica)],
        &["critical link-down", "critical masterauth-wrong", "warning replica-older", "note versions-differ"],
    );
}
