//! `rekindle migrate --by-copy` from a Redis 8.8 that forbids what managed services forbid, and between clusters.

use super::Tool;
use crate::support::data::{assert_same, fill};
use crate::support::groups::nodes::{Nodes, run};
use crate::support::lookups::address;
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::session::document;
use crate::support::{PATIENCE, Product, Server, newest, ours, peer_products, program, wait_until};
use std::process::Command;

const FORBIDDEN: &str =
    "PSYNC SYNC REPLCONF CONFIG REPLICAOF SLAVEOF FAILOVER MIGRATE ACL DEBUG SAVE BGSAVE MODULE SHUTDOWN";
const MARKER: &str = "rekindle-migrate:unfinished";

fn forbidding() -> Vec<&'static str> {
    FORBIDDEN.split(' ').flat_map(|name| ["--rename-command", name, ""]).collect()
}

fn managed(options: &[&str]) -> Option<Server> {
    Some(Server::start(newest("redis-server")?, &[options, &forbidding()].concat()))
}

fn copy(from: &Server, to: &Server, goal: &str) -> Tool {
    Tool::start(from, to, &["--by-copy", goal])
}

#[test]
fn a_managed_redis_is_copied_followed_and_verified() {
    let Some(from) = managed(&["--notify-keyspace-events", "EA"]) else { return };
    let to = ours(&[]);
    fill(&from, 1000, 1);
    from.ok(&["MSET", "changes", "old", "goes", "soon"]);
    Tool::start(&from, &to, &["--yes"]).ends(2, "move with --by-copy");
    copy(&from, &to, "--check").ends(0, "nothing stands in the way");
    assert_eq!(to.int(&["DBSIZE"]), 0);

    let mut tool = Tool::start(&from, &to, &["--by-copy"]);
    tool.wait_for("type yes");
    from.ok(&["SET", "changes", "new", "EX", "9000"]);
    from.call(&["DEL", "goes"]);
    wait_until(PATIENCE, || {
        to.call(&["GET", "changes"]).as_bytes() == Some(b"new") && to.int(&["EXISTS", "goes"]) == 0
    });
    tool.answer("yes").ends(0, "Verified: no key differs");
    assert_same(&from, &to);
    assert_eq!(to.int(&["FCALL", "filled", "0"]), 1);
    assert_eq!(to.int(&["PEXPIRETIME", "changes"]), from.int(&["PEXPIRETIME", "changes"]));
    // By now clients may have written there.
    copy(&from, &to, "--yes").ends(1, "TO holds data");
}

#[test]
fn a_copy_resumes_and_repairs_what_no_notification_has_named() {
    let Some(from) = managed(&[]) else { return };
    let to = ours(&[]);
    fill(&from, 1000, 2);
    from.ok(&["MSET", "changes", "old", "goes", "soon", "expires", "later"]);
    // TO refuses a key in the middle of the copy.
    to.ok(&["ACL", "SETUSER", "default", "resetkeys", "~[^g]*"]);
    copy(&from, &to, "--no-switch").ends(2, "TO refuses the key");
    to.ok(&["ACL", "SETUSER", "default", "allkeys"]);
    copy(&from, &to, "--no-switch").ends(0, "Resuming");
    copy(&ours(&[]), &to, "--yes").ends(1, &format!("an unfinished copy of {}", address(&from)));
    for line in ["SET changes new", "DEL goes", "EXPIRE expires 9000", "SELECT 9", "SET elsewhere 1", "SELECT 0"] {
        run(&from, line);
    }
    Tool::start(&from, &to, &["--by-copy"]).answer("no").ends(1, "not verified");
    assert_eq!(to.text(&["GET", "changes"]), "old");
    let printed = copy(&from, &to, "--yes").ends(0, "Repaired: 3 keys");
    assert!(printed.contains("Copied: 0 keys"), "{printed}");
    assert_same(&from, &to);
}

#[test]
fn a_single_server_refuses_other_writers_until_the_copy_is_verified() {
    let (from, mut to) = (ours(&[]), ours(&["--appendonly", "yes"]));
    from.ok(&["SET", "copied", "1"]);
    to.ok(&["ACL", "SETUSER", "default", "-config|set"]);
    copy(&from, &to, "--no-switch").ends(1, "+config|set");
    to.ok(&["ACL", "SETUSER", "default", "+config|set"]);

    copy(&from, &to, "--no-switch").ends(0, "Copied: 1 keys");
    assert!(run(&to, "SET early 1").contains("migration-lock"));

    // Only a group keeps the lock through a restart.
    to.shutdown(&[]);
    to.restart();
    to.ok(&["SET", "early", "1"]);
    copy(&from, &to, "--yes").ends(1, "has lost its migration-lock");
    assert_eq!(to.int(&["EXISTS", "early"]), 1);

    to.int(&["HDEL", MARKER, "other-writes"]);
    copy(&from, &to, "--yes").ends(0, "Verified");
    to.ok(&["SET", "later", "1"]);
}

#[test]
fn a_copy_to_a_peer_does_not_continue_after_another_client_has_written_there() {
    let from = ours(&[]);
    from.ok(&["SET", "copied", "1"]);
    for product in peer_products() {
        let mut to = Server::start(product, &["--appendonly", "yes"]);
        for (write, restarts) in [("SET early 1", false), ("HSET early field 1", false), ("SET early 1", true)] {
            copy(&from, &to, "--no-switch").ends(0, "cannot refuse other writers");
            copy(&from, &to, "--check").ends(0, "nothing stands in the way");
            run(&to, write);
            if restarts {
                to.shutdown(&[]);
                to.restart();
            }

            copy(&from, &to, "--yes").ends(1, "would undo their writes");
            assert_eq!(to.int(&["EXISTS", "early"]), 1, "{product:?}: {write}");
            to.ok(&["FLUSHALL"]);
        }

        copy(&from, &to, "--no-switch").ends(0, "Copied: 1 keys");
        copy(&from, &to, "--yes").ends(0, "Verified");
    }
}

#[test]
fn a_copy_in_which_keys_keep_differing_is_not_verified() {
    let (from, to) = (ours(&[]), ours(&["--maxmemory", "8mb", "--maxmemory-policy", "volatile-random"]));
    let script = "for i = 1, 100 do redis.call('SET', i, string.rep('x', 100000), 'EX', 9000) end";
    from.call(&["EVAL", script, "0"]);
    let printed = copy(&from, &to, "--yes").ends(1, "keys still differ");
    assert!(printed.contains("maxmemory-policy is") && !printed.contains("Verified"), "{printed}");
    assert_eq!(to.int(&["EXISTS", MARKER]), 1);
}

#[test]
fn a_verified_copy_has_the_last_deliveries_of_a_stream() {
    let Some(from) = managed(&[]) else { return };
    let pending =
        |server: &Server| server.call(&["XPENDING", "s", "g", "-", "+", "9"]).elements()[0].elements().to_vec();
    for line in ["XADD s 1-0 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >"] {
        run(&from, line);
    }
    // None of these changes an entry, or who owns it.
    for change in [
        "XREADGROUP GROUP g ann STREAMS s 0",
        "XGROUP CREATECONSUMER s g bob",
        "XCLAIM s g ann 0 1-0 IDLE 9000000 JUSTID",
    ] {
        let to = ours(&[]);
        copy(&from, &to, "--no-switch").ends(0, "Copied: 1 keys");
        run(&from, change);
        copy(&from, &to, "--yes").ends(0, "Verified");
        let (old, new) = (pending(&from), pending(&to));
        assert_eq!(old[3], new[3], "{change}");
        assert!(old[2].as_int().unwrap().abs_diff(new[2].as_int().unwrap()) < 1_000_000, "{change}");
        let consumers = |server: &Server| server.call(&["XINFO", "CONSUMERS", "s", "g"]).elements().len();
        assert_eq!(consumers(&from), consumers(&to), "{change}");
    }
}

#[test]
fn a_check_refuses_a_target_that_cannot_take_the_copy() {
    let Some(from) = managed(&["--rdbcompression", "no"]) else { return };
    from.call(&["EVAL", "for i = 1, 4 do redis.call('SET', i, string.rep('x', 2000000)) end", "0"]);
    copy(&from, &ours(&["--maxmemory", "6mb"]), "--check").ends(1, "its maxmemory is 6");
    copy(&from, &ours(&["--proto-max-bulk-len", "1mb"]), "--check").ends(1, "longer than the proto-max-bulk-len");
    copy(&from, &ours(&["--rename-command", "restore", ""]), "--check").ends(2, "RESTORE was refused");
    copy(&from, &ours(&["--maxmemory", "20mb", "--proto-max-bulk-len", "3mb"]), "--check").ends(0, "nothing stands");
}

#[test]
fn a_big_key_that_keeps_changing_is_dumped_again_only_when_the_writers_have_stopped() {
    let Some(from) = managed(&["--notify-keyspace-events", "EA"]) else { return };
    let to = ours(&[]);
    from.call(&["EVAL", "for i = 1, 30000 do redis.call('HSET', 'big', i, redis.sha1hex(i)) end", "0"]);
    let mut tool = Tool::start(&from, &to, &["--by-copy"]);
    tool.wait_for("type yes");
    let dumps = || from.info("cmdstat_dump").split(['=', ',']).nth(1).unwrap().parse::<usize>().unwrap();
    let before = dumps();
    for round in 1..=10 {
        let value = round.to_string();
        from.call(&["HSET", "big", "changes", &value]);
        from.ok(&["SET", "small", &value]);
        wait_until(PATIENCE, || to.call(&["GET", "small"]).as_bytes() == Some(value.as_bytes()));
    }
    // Each write has two notifications, so the small key may be dumped twice for it.
    assert!(dumps() - before <= 20 && to.int(&["HEXISTS", "big", "changes"]) == 0);
    assert!(!tool.answer("yes").ends(0, "Verified").contains("Repaired"));
    assert_same(&from, &to);
}

#[test]
fn what_a_copy_cannot_move_is_named() {
    let Some(from) = managed(&[]) else { return };
    copy(&from, &from, "--yes").ends(1, "the same server");
    for line in ["SELECT 9", "SET k v", "SELECT 0", "ARSET odd-one 0 x"] {
        run(&from, line);
    }
    copy(&from, &ours(&["--databases", "4"]), "--yes").ends(1, "keys in database 9");
    copy(&from, &ours(&[]), "--check").ends(1, "the type array");
    let printed = copy(&from, &ours(&[]), "--yes").ends(2, "odd-one");
    assert!(printed.contains("array") && !printed.contains("Verified"), "{printed}");
}

#[test]
fn the_documented_permissions_are_enough_for_a_copy() {
    let page = document("docs/moving-from-redis.md");
    let rules: Vec<&str> = page.lines().filter(|line| line.starts_with("ACL SETUSER copier")).collect();
    let (from, to) = (Server::start(newest("redis-server").unwrap_or(Product::Ours), &[]), ours(&[]));
    fill(&from, 500, 3);
    assert_eq!([run(&from, rules[0]), run(&to, rules[1])], ["OK", "OK"]);
    let login = ["--by-copy", "--yes", "--user", "copier", "--pass", "copier-password"];
    assert!(!Tool::start(&from, &to, &login).ends(0, "Verified").contains("not followed"));
    assert_same(&from, &to);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_copy_takes_a_cluster_on_either_side() {
    let Some(redis) = newest("redis-server") else { return };
    let (first, last) = (managed(&[]).unwrap(), Server::start(redis, &[]));
    let script =
        "for i = 1, 3000 do redis.call('SET', i, i, 'EX', 9000) redis.call('XADD', 's' .. i % 50, '*', 'f', i) end";
    first.call(&["EVAL", script, "0"]);
    first.call(&["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('one', function() return 1 end)"]);
    let (mixed, own) = (Nodes::form(redis, &[], &[]), Nodes::form(Product::Ours, &[0], &[]));
    for (from, to) in [(&first, &mixed[1]), (&mixed[0], &own[3]), (&own[2], &last)] {
        copy(from, to, "--yes").ends(0, "Keys compared: 3050.");
    }
    assert_same(&first, &last);
    assert!((0..3).all(|at| own[at].int(&["FCALL", "one", "0"]) == 1 && own[at].int(&["DBSIZE"]) > 0));

    let other = ours(&[]);
    for line in ["SELECT 1", "SET k v"] {
        run(&other, line);
    }
    copy(&other, &Nodes::form(Product::Ours, &[], &[])[0], "--yes").ends(1, "keys in database 1");
    run(&own[1], &format!("CLUSTER SETSLOT 6000 MIGRATING {}", own.ids[2]));
    copy(&own[0], &ours(&[]), "--yes").ends(1, "is moving slots");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_copy_brings_the_functions_of_every_shard() {
    let (from, to) = (Nodes::form(Product::Ours, &[], &[]), ours(&[]));
    for at in 0..2 {
        let code = format!("#!lua name=l{at}\nredis.register_function('f{at}', function() return {at} end)");
        from[at].call(&["FUNCTION", "LOAD", &code]);
    }
    copy(&from[0], &to, "--yes").ends(0, "Verified");
    assert_eq!(["FCALL f0 0", "FCALL f1 0"].map(|line| run(&to, line)), ["0", "1"]);
}

#[test]
fn a_copy_keeps_the_data_that_its_source_has_lost_in_a_restart() {
    let (mut from, to) = (ours(&["--save", ""]), ours(&[]));
    from.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    copy(&from, &to, "--no-switch").ends(0, "Copied: 3 keys");
    from.kill();
    from.restart();
    from.ok(&["SET", "later", "4"]);
    copy(&from, &to, "--yes").ends(1, "may have the only copy");
    assert_eq!(to.int(&["EXISTS", "a", "b", "c"]), 3);
    // A restart that keeps the data is no obstacle.
    from.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    copy(&from, &to, "--yes").ends(0, "Keys compared: 4.");
}

/// A proxy before this server, behind which `INFO` lists no database, and its address.
fn hiding_databases(server: &Server) -> (Proxy, String) {
    let port = server.port;
    let proxy = Proxy::start(move |_| Route::to(port).replies(without_databases()));
    let address = format!("127.0.0.1:{}", proxy.port);
    (proxy, address)
}

fn without_databases() -> Shape {
    let mut input = Vec::new();
    Shape::new().filter(move |piece| {
        input.append(&mut piece.bytes);
        while let Ok(Some((_, len))) = resp::parse_value(&input) {
            let reply: Vec<u8> = input.drain(..len).collect();
            match std::str::from_utf8(&reply) {
                // Another name of the same length leaves the reply's header right.
                Ok(info) if info.contains("# Keyspace") => piece.bytes.extend(info.replace("\ndb", "\nxx").bytes()),
                Ok(_) | Err(_) => piece.bytes.extend(&reply),
            }
        }
    })
}

#[test]
fn a_source_whose_info_lists_no_database_is_copied_whole() {
    let (from, to) = (ours(&[]), ours(&[]));
    for line in ["SELECT 9", "SET elsewhere 1", "SELECT 0", "MSET a 1 b 2"] {
        run(&from, line);
    }
    let (_proxy, hiding) = hiding_databases(&from);
    Tool::with_args(&[&hiding, &address(&to), "--by-copy", "--yes"]).ends(0, "Keys compared: 3.");
    assert_same(&from, &to);
}

#[test]
fn diff_finds_a_key_in_a_database_that_info_does_not_list() {
    let (a, b) = (ours(&[]), ours(&[]));
    for line in ["SELECT 9", "SET elsewhere 1"] {
        run(&a, line);
    }
    let (_proxy, hiding) = hiding_databases(&a);
    let output = Command::new(program()).args(["diff", &hiding, &address(&b)]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("db9 \"elsewhere\""), "{output:?}");
}

#[test]
fn a_target_whose_info_lists_no_database_keeps_its_own_keys() {
    let (from, to) = (ours(&[]), ours(&[]));
    from.ok(&["SET", "a", "1"]);
    to.ok(&["SET", "own", "precious"]);
    let (_proxy, hiding) = hiding_databases(&to);
    Tool::with_args(&[&address(&from), &hiding, "--by-copy", "--yes"]).ends(1, "TO holds data");
    assert_eq!(to.text(&["GET", "own"]), "precious");
}

#[test]
fn a_copy_shows_its_progress_on_a_terminal() {
    let (from, to) = (ours(&[]), ours(&[]));
    from.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    let line = format!("stty cols 100; exec {} migrate {} {} --by-copy --yes", program(), address(&from), address(&to));
    let tool = Tool::spawn(Command::new("script").args(["-qec", &line, "/dev/null"]).env("TERM", "xterm"));
    let printed = tool.ends(0, "Verified");
    assert!(["Copying", "/3 keys", "Verifying"].iter().all(|words| printed.contains(words)), "{printed}");
}
