//! A chain from a group of `rekindle init` through Redis to two of our servers (rule 2).

use crate::support::groups::shop::Shop;
use crate::support::groups::voters::state;
use crate::support::{PATIENCE, ours, redis, wait_until};

#[test]
fn the_servers_behind_redis_stay_plain_replicas_through_failovers() {
    let Some(other) = redis(&["--repl-diskless-sync-delay", "0"]) else { return };
    let shop = Shop::founded(3, &["--no-tls"]);
    other.ok(&["CONFIG", "SET", "masteruser", "admin", "masterauth", &shop.read("admin.password")]);
    other.ok(&["REPLICAOF", "127.0.0.1", &shop.port(0).to_string()]);
    other.wait_for_link();
    let (middle, last) = (ours(&[]), ours(&[]));
    // The last server connects before the middle one knows what it follows.
    last.follow(&middle);
    last.wait_for_link();
    middle.follow(&other);
    wait_until(PATIENCE, || last.info("master_replid") == other.info("master_replid"));
    for round in ["1", "2"] {
        shop.run(&["group", "failover", &shop.host((shop.primary() + 1) % 3)]).expect(0, &[]);
        shop.app(0).ok(&["SET", round, "v"]);
        wait_until(PATIENCE, || last.int(&["EXISTS", round]) == 1);
        assert_eq!([&middle, &last].map(state), ["off", "off"]);
    }
}
