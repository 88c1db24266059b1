//! `cli --cluster` and `cli -c` against real nodes. `redis-cli` judges the clusters that they leave.

use crate::support::lookups::address;
use crate::support::{Product, Server, free_port, have, program, wait_until};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(90);
const PASSWORD: &str = "secret";

fn node(product: Product, options: &[&str]) -> Server {
    let bus_port = free_port().to_string();
    let common = ["--cluster-enabled", "yes", "--cluster-port", &bus_port, "--cluster-allow-replica-migration", "no"];
    let login = ["--requirepass", PASSWORD, "--masterauth", PASSWORD];
    Server::start(product, &[&common[..], &login, options].concat())
}

fn id(server: &Server) -> String {
    server.text(&["CLUSTER", "MYID"])
}

/// Whether the program succeeded, and all that it printed.
fn run(mut command: Command, line: &str, input: &str) -> (bool, String) {
    command.args(line.split(' ')).env("REDISCLI_AUTH", PASSWORD).env("TERM", "dumb").env_remove("REDISCLI_CLUSTER_YES");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The program may end without reading.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{line}: {output:?}");
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn cli(line: &str, input: &str) -> (bool, String) {
    let mut command = Command::new(program());
    command.arg("cli");
    run(command, line, input)
}

#[track_caller]
fn expect(line: &str, input: &str, succeeds: bool, text: &str) {
    let (succeeded, output) = cli(line, input);
    assert!(succeeded == succeeds && output.contains(text), "{line}: success is {succeeded}\n{output}");
}

/// Waits until `redis-cli` finds nothing wrong, and prints the same lines as we do.
fn assert_healthy(entry: &Server) {
    let line = format!("--cluster check {}", address(entry));
    let sorted = |text: &str| {
        let mut lines: Vec<String> = text.lines().map(String::from).collect();
        lines.sort();
        lines
    };
    wait_until(PATIENCE, || run(Command::new("redis-cli"), &line, "").0);
    let (theirs, ours) = (run(Command::new("redis-cli"), &line, ""), cli(&line, ""));
    assert_eq!((ours.0, sorted(&ours.1)), (true, sorted(&theirs.1)));
}

fn create(nodes: &[Server], options: &str) {
    let addresses: Vec<String> = nodes.iter().map(address).collect();
    expect(
        &format!("--cluster create {} {options}", addresses.join(" ")),
        "yes\n",
        true,
        "[OK] All 16384 slots covered.",
    );
}

fn keys_in(server: &Server, slot: &str) -> i64 {
    server.int(&["CLUSTER", "COUNTKEYSINSLOT", slot])
}

/// The tag `{06S}` is in slot 0.
fn fill_first_slot(server: &Server, count: usize) {
    (0..count).for_each(|n| server.ok(&["SET", &format!("{{06S}}{n}"), "v"]));
}

fn grow_and_shrink(product: Product) {
    let nodes = [(); 3].map(|()| node(product, &[]));
    let (first, entry) = (&nodes[0], address(&nodes[0]));
    let all = nodes.each_ref().map(address).join(" ");
    expect(&format!("--cluster create {all}"), "no\n", false, "Master[1] -> Slots 5461 - 10922");
    expect(&format!("--cluster create {all} --cluster-replicas 3"), "", false, "Invalid configuration");
    create(&nodes, "--cluster-replicas 0");
    expect(&format!("--cluster create {all} --cluster-yes"), "", false, "is not empty");
    fill_first_slot(first, 25);
    expect(&format!("-c -p {} SET foo bar", first.port), "", true, "OK");
    assert_eq!(nodes[2].text(&["GET", "foo"]), "bar");
    first.call(&["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)"]);

    let (new, replica) = (node(product, &[]), node(product, &[]));
    expect(&format!("--cluster add-node {} {entry}", address(&new)), "", true, "[OK] New node added correctly.");
    assert_eq!(new.int(&["FCALL", "f", "0"]), 7);
    let follow = format!("--cluster-slave --cluster-master-id {}", id(&new));
    expect(&format!("--cluster add-node {} {entry} {follow}", address(&replica)), "", true, "[OK]");
    replica.wait_for_link();
    wait_until(PATIENCE, || new.text(&["CLUSTER", "INFO"]).contains("cluster_state:ok"));

    let answers = format!("2\n{}\n{}\ndone\nyes\n", id(&new), id(first));
    expect(
        &format!("--cluster reshard {entry} --cluster-use-classic-slot-migration"),
        &answers,
        true,
        &format!("{}: {}\n", address(&new), ".".repeat(25)),
    );
    assert_eq!((keys_in(first, "0"), keys_in(&new, "0")), (0, 25));
    assert_healthy(first);
    expect(
        &format!("--cluster call {entry} DBSIZE --cluster-only-masters"),
        "",
        true,
        &format!("{}: 25\n", address(&new)),
    );
    expect(&format!("--cluster del-node {entry} {}", id(&new)), "", false, "is not empty! Reshard data away");

    expect(&format!("--cluster rebalance {entry} --cluster-simulate"), "", true, ">>> Rebalancing across 4 nodes");
    expect(&format!("--cluster rebalance {entry} --cluster-weight {:.8}=0", id(&new)), "", true, "Total weight = 3.00");
    assert_eq!(nodes.iter().map(|node| keys_in(node, "0")).sum::<i64>(), 25);
    expect(&format!("--cluster rebalance {entry}"), "", true, "*** No rebalancing needed!");
    expect(
        &format!("--cluster del-node {entry} {}", id(&new)),
        "",
        true,
        &format!("{} as replica of", address(&replica)),
    );
    assert!(!first.text(&["CLUSTER", "NODES"]).contains(&id(&new)));
    assert_eq!(new.text(&["CLUSTER", "NODES"]).lines().count(), 1);
    // The nodes have no files to rewrite.
    expect(&format!("--cluster set-timeout {entry} 20000"), "", false, ">>> New node timeout set. 0 OK, 4 ERR.");
    assert_eq!(crate::support::client::texts(&replica.call(&["CONFIG", "GET", "cluster-node-timeout"]))[1], "20000");
    assert_healthy(first);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_that_loads_forgets_nodes_and_the_tool_waits_to_reset_it() {
    let nodes = [(); 3].map(|()| node(Product::Ours, &[]));
    create(&nodes, "--cluster-yes");
    fill_first_slot(&nodes[0], 20);
    let (entry, replica) = (address(&nodes[0]), node(Product::Ours, &["--key-load-delay", "150000"]));
    expect(&format!("--cluster add-node {} {entry}", address(&replica)), "", true, "[OK]");
    let (mut client, leaving) = (replica.client(), id(&replica));
    client.ok(&["CLUSTER", "REPLICATE", &id(&nodes[0])]);
    wait_until(PATIENCE, || {
        client.text(&["INFO", "persistence"]).contains(
            "
loading:1",
        )
    });
    assert!(client.text(&["CLUSTER", "FORGET", &"a".repeat(40)]).starts_with("ERR Unknown node"));
    expect(&format!("--cluster del-node {entry} {leaving}"), "", true, "CLUSTER RESET SOFT");
    assert_eq!(client.text(&["CLUSTER", "NODES"]).lines().count(), 1);
}

fn repair(product: Product) {
    let nodes = [(); 3].map(|()| node(product, &[]));
    create(&nodes, "--cluster-yes");
    let [a, b, c] = &nodes;
    let (check, fix) = (format!("--cluster check {}", address(a)), format!("--cluster fix {}", address(a)));
    let set_on_importer = |server: &Server, key: &str| {
        let mut client = server.client();
        client.ok(&["ASKING"]);
        client.ok(&["SET", key, "new"]);
    };

    // A migration that has stopped halfway, with one key on both sides.
    fill_first_slot(a, 5);
    b.ok(&["CLUSTER", "SETSLOT", "0", "IMPORTING", &id(a)]);
    a.ok(&["CLUSTER", "SETSLOT", "0", "MIGRATING", &id(b)]);
    set_on_importer(b, "{06S}1");
    set_on_importer(b, "{06S}late");
    expect(&format!("-c -p {} GET {{06S}}late", a.port), "", true, "new");
    expect(&check, "", false, "[WARNING] The following slots are open: 0.");
    expect(&format!("--cluster rebalance {}", address(a)), "", false, "Please fix your cluster problems");
    expect(&fix, "", false, "--cluster-replace");
    expect(&format!("{fix} --cluster-replace"), "", true, ">>> Fixing open slot 0");
    assert_eq!((keys_in(a, "0"), keys_in(b, "0"), b.text(&["GET", "{06S}1"])), (0, 6, "v".into()));

    // A key on a node that neither owns nor imports its slot.
    c.ok(&["CLUSTER", "SETSLOT", "0", "IMPORTING", &id(b)]);
    set_on_importer(c, "{06S}stray");
    c.ok(&["CLUSTER", "SETSLOT", "0", "STABLE"]);
    expect(&format!("{check} --cluster-search-multiple-owners"), "", false, "[WARNING] Slot 0 has 2 owners:");
    expect(&format!("{fix} --cluster-search-multiple-owners"), "", true, "");
    assert_eq!((keys_in(c, "0"), keys_in(b, "0")), (0, 7));

    // Slots without an owner, one of them with keys, and one that is open on one side only.
    c.ok(&["CLUSTER", "SETSLOT", "16000", "MIGRATING", &id(a)]);
    b.ok(&["CLUSTER", "DELSLOTS", "0", "6000", "6001"]);
    expect(&check, "", false, "[ERR] Not all 16384 slots are covered by nodes.");
    expect(&format!("{fix} --cluster-yes"), "", false, "Fix these slots by covering with a random node?");
    expect(&fix, "yes\nyes\n", true, &format!(">>> Covering slot 0 with {}", address(b)));
    assert_eq!(keys_in(b, "0"), 7);
    assert_healthy(a);
}

#[test]
fn a_cluster_is_created_grown_and_shrunk() {
    if have("redis-cli") {
        grow_and_shrink(Product::Ours);
    }
}

#[test]
fn open_split_and_uncovered_slots_are_fixed() {
    if have("redis-cli") {
        repair(Product::Ours);
    }
}

#[test]
fn a_cluster_of_redis_is_created_grown_and_shrunk() {
    if have("redis-server") && have("redis-cli") {
        grow_and_shrink(Product::Redis);
    }
}

#[test]
fn open_split_and_uncovered_slots_of_redis_are_fixed() {
    if have("redis-server") && have("redis-cli") {
        repair(Product::Redis);
    }
}

#[test]
fn replicas_follow_and_the_keys_of_all_databases_move() {
    let other = crate::support::newest("valkey-server").unwrap_or(Product::Ours);
    let nodes =
        [Product::Ours, other, other, Product::Ours].map(|product| node(product, &["--cluster-databases", "3"]));
    create(&nodes, "--cluster-replicas 1 --cluster-yes");
    nodes[2..].iter().for_each(Server::wait_for_link);
    fill_first_slot(&nodes[0], 3);
    assert_eq!(nodes[0].int(&["MOVE", "{06S}0", "2"]), 1);
    let options = format!("--cluster-from all --cluster-to {} --cluster-slots 1 --cluster-yes", id(&nodes[1]));
    expect(&format!("--cluster reshard 127.0.0.1 {} {options}", nodes[0].port), "", true, "Moving slot 0 from");
    expect(&format!("-c -n 2 -p {} EXISTS {{06S}}0", nodes[0].port), "", true, "1");
    expect(&format!("--cluster info {}", address(&nodes[0])), "", true, "-> 3 keys | 8193 slots | 1 slaves.");
}

#[test]
fn wrong_requests_end_with_status_one_and_say_why() {
    let alone = crate::support::ours(&["--requirepass", PASSWORD]);
    for (line, text) in [
        (format!("--cluster check {}", address(&alone)), "is not configured as a cluster node"),
        (format!("--cluster import {}", address(&alone)), "'--cluster-from' is required"),
        (format!("--cluster set-timeout {} 99", address(&alone)), "less than 100"),
        ("--cluster check".into(), "Wrong number of arguments"),
        ("--cluster check nonsense".into(), "Invalid arguments"),
        ("--cluster nonsense".into(), "Unknown --cluster subcommand"),
        ("--cluster create --cluster-replicas x".into(), "Unrecognized option or bad number of args"),
    ] {
        expect(&line, "", false, text);
    }
    expect("--cluster help", "", true, "Cluster Manager Commands:");
}
