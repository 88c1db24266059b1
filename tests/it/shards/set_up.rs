//! `init --shards` and `group found`.

use crate::support::groups::shards::Shards;
use std::fs;

#[test]
fn bad_input_is_refused_with_its_cause_before_anything_is_written() {
    let mut shop = Shards::new();
    for (words, cause) in [
        ("a b --shards 2", "sets of three, and not 2"),
        ("a b c d e --shards 2", "sets of three, and not 5"),
        ("a b c d e f --shards 1", "Use --shards 2 or more"),
        ("a b c --shards 0", "from 1 to 32"),
        ("a b c --shards 33", "from 1 to 32"),
        ("a b c_0123456789.0123456789.0123456789.example.com --shards 2", "no underscore"),
        ("a b a --shards 2", "named twice"),
        ("a:7000 a:7010 c --shards 2", "both need the port 7010"),
        ("a:7000 a:7012 c --shards 2", "both need the port 7012"),
        ("a:7000 a:17000 c --shards 1", "both need the port 17000"),
        ("a:55530 b c --shards 2", "too high for shard 2"),
        ("a b c --shards 2 --site far", "has no standby site"),
        ("a b c --shards 2 --zones x,y", "2 zones for 3 hosts"),
    ] {
        shop.run(&format!("init shop {words}")).expect(1, &[cause]);
        assert!(!shop.folder.path().join("shop").exists(), "{words}");
    }
}

#[test]
fn each_machine_gets_the_files_of_its_own_shards() {
    let shop = Shards::new();
    let printed =
        shop.init(6, "--shards 3 --address localhost --no-tls").expect(0, &["the cluster bus has no login"]).printed;
    assert!(!printed.contains("no more memory"), "{printed}");

    for (machine, shards) in [(1, &[1, 3][..]), (3, &[1, 3]), (4, &[2]), (6, &[2])] {
        for (shard, name) in [(1, "rekindle.conf"), (2, "shard-2.conf"), (3, "shard-3.conf")] {
            let has_it = shards.contains(&shard);
            let port = shop.port(shard);
            assert_eq!(fs::exists(shop.file(machine, name)).unwrap(), has_it);
            assert_eq!(shop.read("prometheus.yml").contains(&format!("127.0.0.{machine}:{}", port + 2)), has_it);
            assert_eq!(
                shop.read("haproxy.cfg").contains(&format!("127.0.0.{machine}:{port} port {}", port + 2)),
                has_it
            );
        }
    }
    Shards::new().init(3, "--shards 2").expect(0, &["more cores but no more memory"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn found_continues_after_a_kill_and_replaces_a_lost_shard_only_when_asked() {
    let mut shop = Shards::new();
    shop.init(3, "--shards 2").expect(0, &[]);
    let unfounded = shop.read("group.conf");

    shop.start_all();
    shop.kill((3, 2));
    shop.run("group found --timeout 1").expect(1, &["cannot be founded yet", "Nothing was changed"]);
    assert_eq!(shop.info((1, 1), "quorum_state"), "founding");

    shop.start_all();
    shop.spawn("group found").wait_for("The voters of shard 1");
    shop.found();
    assert_eq!([shop.primary(1), shop.primary(2)], [1, 2]);
    shop.run("group found").expect(1, &["founded already"]);
    shop.run("group found --empty-shard 2").expect(1, &["still has shard 2"]);

    // Redis puts `b` into the slot 3300, and `a` into 15495.
    assert_eq!([shop.call(1, 1, "SET b kept"), shop.call(2, 2, "SET a lost")], ["OK"; 2]);
    assert_eq!(shop.call(1, 1, "ACL DELUSER monitor"), "1");
    shop.lose_shard(2, [1, 2, 3]);
    shop.run_until(
        "group found --timeout 1",
        1,
        &["unknown whether shard 2 still has its data", "Nothing was changed"],
    );
    shop.start_all();

    // A copy of the admin directory from before the founding must not take the lost shard for a new one.
    for copy in [unfounded, shop.read("group.conf")] {
        fs::write(shop.folder.file("shop/admin/group.conf"), copy).unwrap();
        shop.run("group found").expect(1, &["no running server has the data of shard 2", "--empty-shard 2"]);
        assert_eq!(shop.info((2, 2), "quorum_state"), "founding");
    }

    shop.run("group found --empty-shard 2").expect(0, &["restore --slots 8192-16383"]);
    assert_eq!([shop.call(1, 1, "GET b"), shop.call(2, 2, "EXISTS a")], ["kept", "0"]);
    let users = shop.call(2, 2, "ACL USERS");
    assert!(users.contains("app") && !users.contains("monitor"), "{users}");
    shop.run_until("group", 0, &["shop is healthy"]);
}
