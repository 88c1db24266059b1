//! `rekindle group` shows how far a member has got that loads or copies.

use crate::support::groups::shop::Shop;
use crate::support::{PATIENCE, wait_until};
use serde_json::Value;
use std::fs;

const KEYS: u64 = 4000;
/// With this delay for each key, no load ends during a test.
const KEY_DELAY_MS: u64 = 100;

/// A filled group, and a replica of it that will load slowly after its next start.
fn group_with_slow_replica() -> (Shop, usize) {
    let shop = Shop::founded(3, &["--no-tls"]);
    let replica = (shop.primary() + 1) % 3;

    let mut primary = shop.admin(shop.primary());
    let fill = "for i = 1, ARGV[1] do redis.call('SET', 'key:' .. i, string.rep('v', 200)) end return {ok = 'OK'}";
    primary.ok(&["EVAL", fill, "0", &KEYS.to_string()]);
    wait_until(PATIENCE, || shop.info(replica, "db0").starts_with(&format!("keys={KEYS},")));

    fs::write(shop.file(replica, "local.conf"), format!("key-load-delay {}\n", KEY_DELAY_MS * 1000)).unwrap();
    (shop, replica)
}

/// Waits until a machine has done one percent and has an estimate, checks its row, and returns its progress as JSON.
fn await_progress(shop: &Shop, machine: usize, role: &str) -> Value {
    let host = shop.host(machine);
    let mut progress = Value::Null;
    wait_until(PATIENCE, || {
        let report: Value = serde_json::from_str(&shop.run(&["group", "--json"]).printed).unwrap_or_default();
        let mut machines = report["machines"].as_array().into_iter().flatten();
        let Some(own) = machines.find(|own| own["machine"] == host && own["role"] == role) else { return false };
        progress = own["progress"].clone();
        progress["percent"].as_u64() >= Some(1)
            && progress["step"] == "loading"
            && progress["remaining_seconds"].is_u64()
    });

    let printed = shop.run_until(&["group"], 1, &["PROGRESS"]);
    let row = printed.lines().find(|line| line.starts_with(&host)).unwrap();
    assert!(row.contains(" % loaded, about ") && row.ends_with(" left"), "{printed}");
    progress
}

#[test]
fn a_member_that_loads_its_files_shows_its_share_and_the_time_that_remains() {
    let (mut shop, replica) = group_with_slow_replica();
    assert!(!shop.run_until(&["group"], 0, &["healthy"]).contains("PROGRESS"));

    // The delay applies to each key of a base. The loader reads 64 kB at once, which is 8 % of this one.
    shop.admin(replica).ok(&["CONFIG", "SET", "rdbcompression", "no"]);
    shop.admin(replica).text(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || shop.info(replica, "aof_rewrite_in_progress") == "0");
    shop.kill(replica);
    shop.launch(replica);

    let progress = await_progress(&shop, replica, "loading");
    assert!(progress["percent"].as_u64() >= Some(5), "{progress}");
}

#[test]
fn a_member_in_a_diskless_full_sync_shows_its_share_and_the_time_that_remains() {
    let (mut shop, replica) = group_with_slow_replica();
    shop.lose_disk(replica);
    shop.launch(replica);

    let progress = await_progress(&shop, replica, "syncing");
    assert_eq!(shop.info(replica, "master_sync_total_bytes"), "0");
    assert_eq!(shop.info(replica, "master_sync_announced_keys"), KEYS.to_string());

    // A busy machine is slower than the delay, but none is faster.
    let keys_left = KEYS * (99 - progress["percent"].as_u64().unwrap()) / 100;
    let least_s = keys_left * KEY_DELAY_MS / 1000 * 9 / 10;
    assert!(progress["remaining_seconds"].as_u64().unwrap() >= least_s, "{progress}");
}
