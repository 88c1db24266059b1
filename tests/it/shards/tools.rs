//! The tools that `REKINDLE_GROUP` leads to a group with shards.

use crate::support::client::text;
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::{Outcome, Running};
use crate::support::{ours, redis};
use std::fs;

/// Runs `rekindle cli` with these lines as its input.
fn session(shop: &Shards, lines: &str) -> Outcome {
    let path = shop.folder.file("input");
    fs::write(&path, lines.replace("; ", "\n") + "\n").unwrap();
    Running::start(shop.command("cli").stdin(fs::File::open(path).unwrap()), &shop.folder).finish()
}

/// Of two shards, the first has the key `b`, and the second has `a`.
#[test]
fn the_tools_cover_all_shards_or_say_that_they_do_not() {
    let mut shop = Shards::founded(3, "--shards 2");
    let table = shop.run_until("group", 0, &["shop is healthy", "SHARD", "8192"]);
    assert!(table.lines().count() == 10 && table.matches(&shop.host(3)).count() == 2, "{table}");
    shop.run_until("group --json", 0, &["[[8192,16383]]", "memory_bytes"]);
    shop.run_until("doctor", 0, &["shop is healthy"]);
    shop.run_until("top", 0, &["primaries 2", "shard 1 on 127.0.0.", "shard 2 on 127.0.0."]);

    session(&shop, "set b 1; multi; incr a; incr a; exec; dbsize").expect(0, &["QUEUED\nQUEUED\n1\n2\n2\n"]);
    session(&shop, "multi; incr b; incr a; exec").expect(0, &["MOVED", "EXECABORT"]);
    let login = format!("auth app {}; get a; acl whoami", shop.read("app.password").trim());
    session(&shop, &login).expect(0, &["OK\n2\napp\n"]);
    shop.run("cli --scan").expect(0, &["b\na\n"]);
    shop.run("cli scan 0").expect(0, &["reaches only the shard"]);
    shop.run("cli --rdb part.rdb").expect(1, &["would reach only one"]);
    shop.run("backup part.rdb").expect(1, &["cli --cluster backup DIR"]);
    fs::create_dir(shop.folder.file("saved")).unwrap();
    shop.run("cli --cluster backup saved").expect(0, &[]);
    session(&shop, "flushall; dbsize").expect(0, &["OK\n0\n"]);

    // An old copy of the admin folder lacks shard 2.
    let present = shop.read("group.conf");
    let path = shop.folder.file("shop/admin/group.conf");
    fs::write(&path, present.split("shard 2").next().unwrap()).unwrap();
    shop.run("restore saved --into-group").expect(0, &["Restored 2 keys"]);
    shop.run("cli keys *").expect(0, &["b\na\n"]);
    fs::write(&path, present).unwrap();

    for machine in 1..=3 {
        shop.kill((machine, 1));
    }
    shop.run("cli flushall").expect(1, &["nothing was done"]);
    shop.run("cli incr a").expect(0, &["3"]);
    shop.run("restore saved --into-group --slots 8192-16383 --replace").expect(0, &["Restored 1 key"]);

    fs::remove_file(shop.file(2, "rekindle.conf")).unwrap();
    let on_machine = Running::start(shop.command("group").env("REKINDLE_GROUP", shop.file(2, "")), &shop.folder);
    on_machine.finish().expect(2, &["shard 1 is down", "found --empty-shard 1"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_single_server_moves_into_the_shards_under_a_writer() {
    let options = ["--repl-diskless-sync-delay", "0"];
    let old = redis(&options).unwrap_or_else(|| ours(&options));
    let mut shop = Shards::founded(3, "--shards 2");
    let mut client = old.client();
    client.call(&["FUNCTION", "LOAD", "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"]);
    for line in ["SELECT 3", "MSET a 1 b 2", "SELECT 0", "CONFIG SET requirepass secret"] {
        assert_eq!(text(&client.call(&line.split(' ').collect::<Vec<_>>())), "OK");
    }

    let writer = std::thread::spawn(move || {
        let mut acknowledged = 0;
        while client.try_call(&["SET", &format!("k{acknowledged}"), "v"]).is_ok_and(|reply| text(&reply) == "OK") {
            acknowledged += 1;
            // Leaves the other processes of a small machine some time.
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        acknowledged
    });
    let source = format!("127.0.0.1:{} --pass secret", old.port);
    shop.run(&format!("migrate {source} --no-switch")).expect(0, &[]);
    for key in ["a", "b"] {
        assert!(shop.run(&format!("cli hset {key} early 1")).printed.contains("migration-lock"));
    }
    shop.run(&format!("migrate {source} --yes")).expect(0, &["2 shards", "writers must stop for about", "Switched"]);

    assert_eq!(shop.run("cli dbsize").printed, format!("{}\n", writer.join().unwrap()));
    session(&shop, "fcall answer 1 a; fcall answer 1 b").expect(0, &["42\n42\n"]);
    old.client().logged_in("default", "secret").unwrap().ok(&["ACL", "SETUSER", "default", "allkeys"]);
    shop.run(&format!("diff {source}")).expect(0, &[]);
    session(&shop, "select 3; incr a; del b; set x 1").expect(0, &["2\n1\nOK"]);
    shop.run(&format!("diff {source}")).expect(1, &["value db3 \"a\"", "only-a db3 \"b\"", "only-b db3 \"x\""]);
}
