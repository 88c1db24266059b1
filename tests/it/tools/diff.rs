//! `rekindle diff` between our servers and peers.

use crate::support::data::fill;
use crate::support::lookups::address;
use crate::support::memory::peak_bytes;
use crate::support::waiting::Ending;
use crate::support::{PATIENCE, Product, Server, have, newest, newest_products, ours, program, wait_until};
use resp::Value;
use std::process::{Command, Stdio};

/// The exit status, the sorted lines of the output, and the standard error.
fn diff_with(args: &[&str]) -> (i32, Vec<String>, String) {
    let output = Command::new(program()).arg("diff").args(args).env_remove("REDISCLI_AUTH").output().unwrap();
    let mut lines: Vec<String> = String::from_utf8(output.stdout).unwrap().lines().map(String::from).collect();
    lines.sort();
    (output.status.code().unwrap(), lines, String::from_utf8(output.stderr).unwrap())
}

#[track_caller]
fn assert_diff(a: &Server, b: &Server, want: &[&str]) {
    let (status, lines, errors) = diff_with(&[&address(a), &address(b)]);
    let mut want = want.to_vec();
    want.sort_unstable();
    assert_eq!(lines, want, "{:?} and {:?}: {errors}", a.product, b.product);
    assert_eq!(status, i32::from(!want.is_empty()), "{errors}");
}

/// Runs commands that are separated by `; `.
#[track_caller]
fn send(server: &Server, script: &str) {
    let mut client = server.client();
    for line in script.split("; ") {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Value::Error(_)), "{line:.100}: {}", crate::support::client::text(&reply));
    }
}

/// Values of all types that need several pages, written in the order of these numbers where that leaves the value the same.
fn write_all_types(server: &Server, numbers: &[u32]) {
    let each = |word: fn(&u32) -> String| numbers.iter().map(word).collect::<Vec<_>>().join(" ");
    let ordered = (0..numbers.len()).map(|i| i.to_string()).collect::<Vec<_>>().join(" ");
    send(server, &format!("SADD set {}; SADD ints {}", each(|n| format!("m{n}")), each(u32::to_string)));
    send(
        server,
        &format!("HSET hash {}; ZADD zset {}", each(|n| format!("f{n} {n}")), each(|n| format!("{n}.1 m{n}"))),
    );
    send(
        server,
        &format!("RPUSH list {ordered}; RPUSH longer {ordered}; ZADD edges -inf a -0 b 1e-310 c 1e300 d inf e"),
    );
    send(server, "SETRANGE string 600000 x; SETRANGE chunk 262143 x; SET number 12; PFADD hll a b c; SET retyped 1");
    send(server, "SET timed 1 PXAT 4000000000000; SET lasting 1; SELECT 9; SET elsewhere 1");
    for stream in ["entries", "pending", "owner", "position", "ids"] {
        let entries: Vec<String> = (1..=40).map(|id| format!("XADD {stream} {id} f v")).collect();
        send(server, &entries.join("; "));
        send(
            server,
            &format!("XGROUP CREATE {stream} g 0; XGROUP CREATE {stream} h 0; XREADGROUP GROUP g c STREAMS {stream} >"),
        );
    }
    let entries: Vec<String> = (1..16).map(|id| format!("XADD full {id} f v")).collect();
    send(server, &format!("{}; XADD full {max}-{max} f v", entries.join("; "), max = u64::MAX));
}

fn equal_values_are_equal_and_each_change_is_listed(a: Product, b: Product) {
    let small = [
        "--hash-max-listpack-entries",
        "2000",
        "--zset-max-listpack-entries",
        "2000",
        "--set-max-intset-entries",
        "2000",
    ];
    let (a, b) = (Server::start(a, &[]), Server::start(b, &small));
    let numbers: Vec<u32> = (0..600).collect();
    write_all_types(&a, &numbers);
    write_all_types(&b, &numbers.into_iter().rev().collect::<Vec<_>>());
    send(&b, "PFCOUNT hll");
    assert_ne!(a.call(&["DUMP", "hash"]), b.call(&["DUMP", "hash"]));
    assert_diff(&a, &b, &[]);

    send(&a, "SET mine 1; XADD entries 41 f a; SELECT 3; SET \x1b[2J\n\u{e9}\" 1");
    send(
        &b,
        "SREM set m599; SADD set other; SREM ints 7; HSET hash f300 x; ZADD zset 599.1000000000001 m599; LSET list 599 x",
    );
    send(
        &b,
        "RPUSH longer x; SETRANGE string 599999 y; APPEND chunk y; SET number 012; PFADD hll d; DEL retyped; SADD retyped 1",
    );
    send(&b, "PEXPIREAT timed 4000000000001; PEXPIREAT lasting 4000000000000; XADD entries 41 f b; XACK pending g 40");
    send(
        &b,
        "XCLAIM owner g d 0 40; XGROUP SETID position h 1; XSETID ids 99; SELECT 9; SET elsewhere 2; SELECT 15; SET yours 1",
    );
    let values = "set ints hash zset list longer string chunk number hll entries pending owner position ids";
    let values: Vec<String> = values.split(' ').map(|key| format!("value db0 \"{key}\"")).collect();
    let others = [
        r#"only-a db0 "mine""#,
        r#"only-a db3 "\x1b[2J\n\xc3\xa9\"""#,
        r#"only-b db15 "yours""#,
        r#"value db9 "elsewhere""#,
        r#"type db0 "retyped" string set"#,
        r#"expiry db0 "timed" 4000000000000 4000000000001"#,
        r#"expiry db0 "lasting" never 4000000000000"#,
    ];
    assert_diff(&a, &b, &values.iter().map(String::as_str).chain(others).collect::<Vec<_>>());
    let (_, mut lines, _) = diff_with(&[&address(&a), &address(&b), "--expiry-tolerance", "1"]);
    lines.retain(|line| line.starts_with("expiry"));
    assert_eq!(lines, others[6..]);
}

#[test]
fn all_types_are_compared_with_redis() {
    equal_values_are_equal_and_each_change_is_listed(
        if have("redis-server") { Product::Redis } else { Product::Ours },
        Product::Ours,
    );
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn all_types_are_compared_with_the_newest_peers() {
    for product in newest_products() {
        equal_values_are_equal_and_each_change_is_listed(Product::Ours, product);
    }
}

#[test]
fn expiries_of_fields_are_compared_also_with_a_server_that_has_none() {
    let a = ours(&[]);
    let write = "HSET hash a 1 b 2; HPEXPIREAT hash 4000000000000 FIELDS 1 a";
    send(&a, write);
    for product in newest_products() {
        let b = Server::start(product, &[]);
        send(&b, write);
        assert_diff(&a, &b, &[]);
        send(&b, "HPERSIST hash FIELDS 1 a; HPEXPIREAT hash 4000000000000 FIELDS 1 b");
        assert_diff(&a, &b, &[r#"field-expiry db0 "hash""#]);
    }
    if let Some(b) = crate::support::redis(&[]) {
        send(&b, "HSET hash a 1 b 2");
        assert_diff(&a, &b, &[r#"field-expiry db0 "hash""#]);
    }
}

#[test]
fn a_type_that_we_lack_is_compared_by_its_payload() {
    let Some(product) = newest("redis-server") else { return };
    let [a, b] = [(); 2].map(|()| Server::start(product, &[]));
    send(&a, "ARSET same 0 x; ARSET other 0 x");
    send(&b, "ARSET same 0 x; ARSET other 0 y");
    assert_diff(&a, &b, &[r#"unsure db0 "other" array"#]);
}

#[test]
fn a_database_that_one_server_lacks_counts_as_empty() {
    let (a, b) = (ours(&["--databases", "1"]), ours(&[]));
    send(&a, "SET key 1");
    send(&b, "SET key 1; SELECT 5; SET key 1");
    assert_diff(&a, &b, &[r#"only-b db5 "key""#]);
    assert_diff(&b, &a, &[r#"only-a db5 "key""#]);
}

#[test]
fn what_cannot_be_compared_gives_status_2_and_the_cause() {
    let (open, locked) = (ours(&[]), ours(&["--requirepass", "s3cret"]));
    let node = crate::support::groups::nodes::start(Product::Ours, &[]);
    send(
        &locked,
        "SET key 1; ACL SETUSER few on >s3cret ~* +info +scan +type +pexpiretime; ACL SETUSER blind on >s3cret +@all",
    );
    let (a, b) = (address(&locked), address(&open));
    for (first, second, cause) in [
        (&a, &b, "server A: it demands a password"),
        (&format!("redis://few:s3cret@{a}"), &b, "server A: the user lacks the permission +getrange"),
        (&format!("redis://blind:s3cret@{a}"), &b, "server A: the user lacks the permission %R~*"),
        (&b, &address(&node), "server B is a node of a cluster"),
        (&b, &format!("localhost:{}", open.port), "the same server"),
        (&format!("redis://{a}/0"), &b, "all databases"),
    ] {
        let (status, lines, errors) = diff_with(&[first, second]);
        assert!(status == 2 && lines.is_empty() && errors.contains(cause) && !errors.contains("s3cret"), "{errors}");
    }
    assert_eq!(diff_with(&[&a, &b, "-a", "s3cret"]).1, [r#"only-a db0 "key""#]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_documented_permissions_are_enough() {
    let page = crate::support::session::document("docs/monitoring.md");
    let rule = page.lines().find(|line| line.starts_with("ACL SETUSER differ")).unwrap();
    let servers = [(); 2].map(|()| ours(&["--requirepass", "s3cret"]));
    for server in &servers {
        write_all_types(server, &[1, 2]);
        send(server, rule);
    }
    let (status, _, errors) =
        diff_with(&[&address(&servers[0]), &address(&servers[1]), "--user", "differ", "-a", "differ-password"]);
    assert_eq!(status, 0, "{errors}");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_of_each_peer_equals_it_after_random_writes() {
    for product in crate::support::peer_products() {
        let (primary, replica) = (Server::start(product, &[]), ours(&[]));
        fill(&primary, 5000, 1);
        replica.follow(&primary);
        fill(&primary, 5000, 2);
        replica.wait_for_offset_of(&primary);
        // Some keys expire within a moment, and so may be gone between the reads of the two sides.
        wait_until(PATIENCE, || diff_with(&[&address(&primary), &address(&replica)]).0 == 0);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn memory_stays_small_with_large_values_and_many_differences() {
    let (a, b) = (ours(&["--enable-debug-command", "yes"]), ours(&[]));
    let element = "e".repeat(80 << 20);
    for server in [&a, &b] {
        send(server, "SETRANGE string 100000000 x");
        assert_eq!(server.int(&["RPUSH", "list", &element]), 1);
    }
    (0..10).for_each(|part| send(&a, &format!("SELECT 1; DEBUG POPULATE 10000 part{part}")));
    let mut command = Command::new(program());
    let mut child = command.args(["diff", &address(&a), &address(&b)]).stdout(Stdio::piped()).spawn().unwrap();
    // The process cannot end while its last lines are unread, and by then it has read all values.
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    assert_eq!(lines.by_ref().take(95_000).count(), 95_000);
    let peak = peak_bytes(child.id());
    assert_eq!((lines.count(), child.wait_for_end().code()), (5000, Some(1)));
    assert!(peak < 64 << 20, "{peak} bytes");
}
