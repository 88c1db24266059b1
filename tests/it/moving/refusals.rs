//! What `rekindle migrate` refuses, and that it has changed nothing then.

use super::{Tool, assert_follows, old_product};
use crate::support::load::Counter;
use crate::support::lookups::address;
use crate::support::session::{document, replay};
use crate::support::shell::Shell;
use crate::support::{Product, Server, free_node_port, have, newest, ours, redis};

fn send(server: &Server, line: &str) {
    let reply = server.call(&line.split(' ').collect::<Vec<_>>());
    assert!(!matches!(reply, resp::Value::Error(_)), "{line}: {}", crate::support::client::text(&reply));
}

#[track_caller]
fn assert_refused(from: &Server, to: &Server, options: &[&str], words: &str) -> String {
    let printed = Tool::start(from, to, &[&["--yes"], options].concat()).ends(1, words);
    assert_eq!([from.info("role"), to.info("role"), from.info("connected_slaves")], ["master", "master", "0"]);
    printed
}

#[test]
fn a_primary_port_is_refused_before_anything_changes() {
    let port = crate::support::free_port().to_string();
    let (from, to) = (ours(&[]), ours(&["--primary-port", &port]));
    let words = ["migrate", &format!("127.0.0.1:{}", from.port), &format!("127.0.0.1:{port}"), "--yes"];
    let output = std::process::Command::new(crate::support::program()).args(words).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("Name the ordinary port"), "{output:?}");
    assert_eq!((output.status.code(), to.info("role")), (Some(1), "master".into()));
}

#[test]
fn a_target_that_holds_data_and_wrong_arguments_are_refused() {
    let (from, to) = (ours(&[]), ours(&[]));
    send(&to, "SET mine 1");
    assert_refused(&from, &to, &[], "TO holds data");
    assert_eq!(to.text(&["GET", "mine"]), "1");
    Tool::start(&from, &from, &["--yes"]).ends(1, "the same server");
    Tool::start(&from, &to, &[]).ends(2, "no terminal");
    Tool::start(&from, &to, &["--yes", "--check"]).ends(2, "cannot be used with");
    Tool::start(&from, &to, &["--check", "--cacert", "ca.pem"]).ends(2, "need --tls");
    Tool::with_args(&[&address(&from), &format!("redis://{}/1", address(&to)), "--check"]).ends(2, "all databases");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn what_the_target_cannot_hold_is_refused_before_any_change() {
    for (on_source, options, on_target, words) in [
        ("SELECT 9; SET k v", &["--databases", "4"][..], "", "keys in database 9"),
        ("SETRANGE big 9000000 x", &["--maxmemory", "8mb"], "", "the maxmemory of TO is 8.0 MB"),
        ("ACL SETUSER shop on >secret ~* +@all", &[], "", "TO lacks users of FROM: shop"),
        ("CONFIG SET replica-read-only no", &[], "", "FROM would accept writes"),
        ("CONFIG SET masterauth secret", &[], "", "a server without a password refuses"),
        ("", &["--quorum-voters", "3"], "", "founded after the move"),
        ("", &[], "FUNCTION LOAD #!lua\tname=l\nredis.register_function('f',function()end)", "TO holds data"),
    ] {
        let (from, to) = (Server::start(old_product(), &[]), ours(options));
        on_source.split("; ").filter(|line| !line.is_empty()).for_each(|line| send(&from, line));
        on_target.split("; ").filter(|line| !line.is_empty()).for_each(|line| send(&to, line));
        assert!(!assert_refused(&from, &to, &[], words).contains("secret"));
    }
    let node = ours(&["--cluster-enabled", "yes", "--cluster-port", &free_node_port().to_string()]);
    assert_refused(&node, &ours(&[]), &[], "FROM runs in cluster mode");
    assert_refused(&ours(&[]), &node, &[], "TO runs in cluster mode");
    if let Some(old) = redis(&["--rename-command", "FAILOVER", ""]) {
        Tool::start(&old, &ours(&[]), &["--yes"]).ends(2, "'failover' not found");
        let new = ours(&[]);
        send(&new, "HSETEX h EX 1000 FIELDS 1 f v");
        assert_refused(&new, &old, &[], "hash fields with an expiry");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn types_of_modules_and_of_redis_8_are_named() {
    let Some(product) = newest("redis-server") else { return };
    let (from, to) = (Server::start(product, &[]), ours(&[]));
    ["ARSET array 0 x", "SELECT 3", "VADD vectors VALUES 1 1 e"].iter().for_each(|line| send(&from, line));
    let printed = assert_refused(&from, &to, &[], "keys of the type array");
    assert!(printed.contains("keys of the type vectorset") && printed.contains("TO lacks: arset, vadd"), "{printed}");
    send(&from, "FLUSHALL");
    Tool::start(&from, &to, &["--check"]).ends(0, "nothing stands in the way");
    assert_eq!(to.info("role"), "master");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_missing_permission_is_named_and_the_documented_ones_are_enough() {
    let page = document("docs/moving-from-redis.md");
    let mover = page.lines().find(|line| line.starts_with("ACL SETUSER mover")).unwrap();
    let (from, to) = (Server::start(old_product(), &["--requirepass", "s3cret"]), ours(&["--requirepass", "s3cret"]));
    for server in [&from, &to] {
        send(server, mover);
        send(server, "ACL SETUSER replica on >replica-password +replconf +ping");
    }
    ["SET k v", "XADD s 1 f v", "XGROUP CREATE s g 0", "HSET h f v"].iter().for_each(|line| send(&from, line));
    let login = ["--user", "mover", "--pass", "mover-password"];
    Tool::start(&from, &to, &["--yes"]).ends(2, "it demands a password");
    for (server, taken, words) in [
        (&from, "-failover -client|pause", format!("on {}: +client|pause +failover", address(&from))),
        (&to, "-replicaof", format!("on {}: +replicaof", address(&to))),
        (&to, "resetkeys ~k", format!("on {}: %R~*", address(&to))),
    ] {
        send(server, &format!("ACL SETUSER mover {taken}"));
        assert_refused(&from, &to, &login, &words);
        send(server, mover);
    }
    send(&from, "ACL SETUSER mover -pubsub|numsub");
    Tool::start(&from, &to, &[&login[..], &["--yes"]].concat()).ends(2, "lacks the permission +pubsub|numsub");
    send(&from, mover);

    send(&to, "CONFIG SET masteruser replica masterauth replica-password");
    let printed = assert_refused(&from, &to, &login, "it has no masterauth");
    assert!(printed.contains("+psync") && !printed.contains("-password"), "{printed}");
    send(&from, "CONFIG SET masteruser replica masterauth wrong");
    assert_refused(&from, &to, &login, "masterauth is refused");
    send(&from, "CONFIG SET masterauth replica-password");
    [&from, &to].iter().for_each(|server| send(server, "ACL SETUSER replica +psync"));
    for (from, to) in [(&from, &to), (&to, &from)] {
        Tool::start(from, to, &[&login[..], &["--yes"]].concat()).ends(0, "Switched");
        assert_follows(from, to);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_whose_data_differs_does_not_take_over_also_if_the_key_is_written_all_the_time() {
    for is_written in [false, true] {
        let (from, to) = (Server::start(old_product(), &[]), ours(&["--replica-read-only", "no"]));
        to.follow(&from);
        send(&to, "SADD counted stray");
        send(&to, "CONFIG SET replica-read-only yes");
        let counter = is_written.then(|| Counter::among(&[&from]));
        let printed = Tool::start(&from, &to, &["--yes"]).ends(1, "the data differs");
        assert!(printed.contains("db0 \"counted\""), "{printed}");
        assert_follows(&to, &from);
        counter.into_iter().for_each(|counter| counter.assert_none_lost(&from));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_sync_that_keeps_failing_ends_the_run() {
    if have("redis-server") {
        let (from, to) = (ours(&[]), Server::start(Product::Redis, &[]));
        send(&from, "XADD s IDMP producer token * f v");
        Tool::start(&from, &to, &["--yes", "--timeout", "5"]).ends(2, "Its log has the cause");
        assert_eq!(from.info("role"), "master");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_target_that_has_dropped_a_write_since_the_comparison_does_not_take_over() {
    if have("redis-server") && have("script") {
        let (from, to) = (ours(&[]), Server::start(Product::Redis, &[]));
        let tool = Tool::asking(&from, &to);
        send(&from, "XADD s IDMP producer token * f v");
        tool.answer("y").ends(1, "has dropped writes");
        assert_follows(&to, &from);
    }
}

#[test]
fn each_setting_that_changes_behaviour_is_compared() {
    let changes = "maxmemory 1073741824; timeout 300; appendfsync always; maxclients 99; stream-node-max-entries 7; busy-reply-threshold 9";
    for product in crate::support::peer_products() {
        let (from, to) = (Server::start(product, &[]), ours(&[]));
        let printed = Tool::start(&from, &to, &["--check"]).ends(0, "nothing stands in the way");
        assert!(!printed.contains("on FROM and") && !printed.contains("renamed"), "{printed}");
        assert_eq!(printed.contains("rdb-dialect redis-8.8"), product == Product::Newest("redis-server"));
        for change in changes.split("; ") {
            send(&from, &format!("CONFIG SET {change}"));
        }
        let printed = Tool::start(&from, &to, &["--check"]).ends(0, "nothing stands in the way");
        for (name, value) in changes.split("; ").filter_map(|change| change.split_once(' ')) {
            assert!(printed.contains(&format!("{name} is \"{value}\" on FROM")), "{name}: {printed}");
        }
    }
}

#[test]
fn a_renamed_command_that_breaks_the_way_back_is_named() {
    for product in crate::support::peer_products() {
        let from =
            Server::start(product, &["--rename-command", "DEL", "secret-del", "--rename-command", "FLUSHALL", ""]);
        let printed = assert_refused(&from, &ours(&[]), &[], "FROM has renamed or disabled del, so");
        assert!(printed.contains("Only FROM has renamed or disabled flushall") && !printed.contains("secret-del"));
        let from = Server::start(product, &["--rename-command", "FLUSHALL", ""]);
        let printed =
            Tool::start(&from, &ours(&["--rename-command", "FLUSHALL", ""]), &["--check"]).ends(0, "nothing stands");
        assert!(!printed.contains("renamed"), "{printed}");
    }
}

/// The limits are files in a private mount, so they restrict no process.
#[test]
fn a_container_that_is_too_small_for_the_data_is_an_obstacle() {
    for file in ["memory.max", "memory.high"] {
        let Some(shell) = Shell::isolated() else { return };
        let session = format!(
            "\n```console\n\
             $ mount -t tmpfs none /sys/fs/cgroup; echo 31457280 > /sys/fs/cgroup/{file}\n\
             $ for port in 7101 7102; do mkdir $port; rekindle server --port $port --dir $port --save '' >$port.log & done\n\
             $ rekindle cli -p 7101 eval \"for i = 1, 80 do redis.call('set', i, ('x'):rep(1e6)) end return 80\" 0\n...80\n\
             $ rekindle migrate 127.0.0.1:7101 127.0.0.1:7102 --check; echo $?\n...the container of TO has 30...1\n\
             $ rekindle migrate 127.0.0.1:7101 127.0.0.1:7102 --by-copy --check; echo $?\n...its container has 30...1\n```"
        );
        replay(&shell, &session);
    }
}

#[test]
fn a_target_that_would_send_no_keyspace_notifications_is_refused() {
    let old = Server::start(old_product(), &["--notify-keyspace-events", "Ex"]);
    let new = Server::start(Product::Ours, &[]);
    Tool::start(&old, &new, &["--yes"]).ends(1, "subscribers would wait in vain");

    new.ok(&["CONFIG", "SET", "notify-keyspace-events", "Ex"]);
    Tool::start(&old, &new, &["--check"]).ends(0, "nothing stands in the way");
}
