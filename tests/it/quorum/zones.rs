//! Zones and priorities with real servers. The simulator has the delays between zones.

use crate::support::groups::shop::Shop;
use crate::support::groups::voters::{Voters, state};
use crate::support::{PATIENCE, wait_until};

#[test]
fn a_machine_that_is_added_in_a_third_zone_replaces_a_voter() {
    let mut shop = Shop::founded(3, &["--no-tls", "--zones", "east,east,west"]);
    shop.run(&["group"]).expect(1, &["zone-critical", "2 of its 3 voters are there"]);
    let (new, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host, "--zones", "north"]);
    adding.wait_for("Prepared");
    shop.start(&[new]);
    adding.finish().expect(0, &[]);
    wait_until(PATIENCE, || {
        shop.info(shop.primary(), "quorum_voters_up") == "3" && shop.info(new, "quorum_is_voter") == "1"
    });
    wait_until(PATIENCE, || shop.info(shop.primary(), "quorum_survives_zone_loss") == "1");
    assert_eq!(shop.info(2, "quorum_is_voter"), "1");
    shop.admin(new).ok(&["CONFIG", "SET", "replica-priority", "10"]);
    shop.admin(shop.primary()).ok(&["CONFIG", "SET", "quorum-return-after", "3600000"]);
    shop.run(&["group", "failover", &shop.host(2)]).expect(0, &["it will hand over again after 3600000 ms"]);
    shop.run(&["group", "add", &host, "--zones", "south"]).expect(1, &["is not in the zone south"]);
}

#[test]
fn the_primary_follows_the_best_priority_with_every_write() {
    let group = Voters::start(&["--quorum-return-after", "200", "--repl-compression", "yes"]);
    for (count, (old, preferred)) in [(0, 2), (2, 1)].into_iter().enumerate() {
        assert_eq!(group.0[old].int(&["INCR", "n"]), count as i64 + 1);
        group.0[old].ok(&["CONFIG", "SET", "replica-priority", "100"]);
        group.0[preferred].ok(&["CONFIG", "SET", "replica-priority", "10"]);
        group.wait_for(preferred, "leading");
        assert_ne!(state(&group.0[old]), "leading");
    }
    assert_eq!(group.0[1].int(&["INCR", "n"]), 3);
}

#[test]
fn a_primary_learns_that_a_priority_is_the_default_again() {
    let group = Voters::start(&["--replica-priority", "0"]);
    assert!(group.0[0].text(&["FAILOVER"]).contains("replica-priority is not 0"));
    group.0[2].ok(&["CONFIG", "SET", "replica-priority", "100"]);
    group.wait(|| group.0[0].text(&["FAILOVER"]) == "OK");
    group.wait_for(2, "leading");
}
