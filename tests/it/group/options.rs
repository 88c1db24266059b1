//! The verdict on the options and the clocks of a group from `rekindle init`, and whether its advice works.

use crate::support::groups::shop::Shop;
use crate::support::monitoring::get_with;
use crate::support::system::System;
use crate::support::{PATIENCE, wait_until};
use std::fs;

/// The machine that has the faults.
const ODD: usize = 2;

fn page(shop: &Shop, path: &str) -> (u16, String) {
    get_with(shop.port(ODD) + 2, path, &format!("Authorization: Bearer {}\r\n", shop.read("admin.token")))
}

fn write_local(shop: &Shop, machine: usize, lines: &str) {
    fs::write(shop.file(machine, "local.conf"), lines).unwrap();
}

fn set(shop: &Shop, machine: usize, option: &str, value: &str) {
    let port = shop.port(machine).to_string();
    shop.run(&["cli", "-h", "127.0.0.1", "-p", &port, "config", "set", option, value]).expect(0, &["OK"]);
}

#[track_caller]
fn wait_for_no_finding(shop: &Shop) {
    wait_until(PATIENCE, || !shop.run_until(&["group"], 0, &["shop is healthy"]).contains("Reason:"));
}

#[test]
fn odd_options_and_a_wrong_clock_are_reported_until_the_advice_is_followed() {
    let system = System::new();
    let mut shop = Shop::init(3, &["--no-tls"]);
    shop.start(&[0, 1]);
    write_local(&shop, ODD, "appendonly no\n");
    shop.env = system.with("CLOCK_ERROR", &shop.folder.file("clock"));
    shop.found();

    check_overrides(&shop);
    check_changes_that_do_not_last(&shop);
    check_clock(&mut shop);
}

fn check_overrides(shop: &Shop) {
    shop.run_until(&["group"], 1, &["with appendonly no, data can be lost", "config set appendonly yes, and put"]);
    wait_until(PATIENCE, || page(shop, "/metrics").1.contains("\nrekindle_group_unsafe_options 1\n"));
    assert!(!shop.run_until(&["doctor"], 1, &["no-persistence"]).contains("REWRITE"));

    set(shop, ODD, "appendonly", "yes");
    shop.admin(ODD).ok(&["CONFIG", "REWRITE"]);
    shop.run_until(&["group"], 1, &["a restart would set appendonly no"]);

    write_local(shop, ODD, "appendonly no\nappendonly yes\n");
    set(shop, ODD, "stop-writes-on-bgsave-error", "no");
    wait_for_no_finding(shop);

    set(shop, ODD, "appendfsync", "everysec");
    shop.run_until(&["group"], 0, &["loss of 1 machine. A power cut", "two seconds"]);
    set(shop, ODD, "appendfsync", "always");
}

fn check_changes_that_do_not_last(shop: &Shop) {
    shop.run(&["cli", "config", "set", "maxclients", "500", "maxmemory", "100mb"]).expect(0, &["OK"]);
    let differs = format!("500 on {}", shop.host(shop.primary()));
    shop.run_until(&["group"], 0, &[&differs, "put the line maxclients 500 at the end of local.conf"]);
    shop.run_until(&["doctor"], 1, &["warning: settings-differ", "setting-will-not-last"]);

    for (lines, status, finding) in [
        ("masterauth sesame\n", 0, "masterauth is SECRET"),
        ("\nrequirepas sesame\n", 1, "at line 2"),
        ("port 6379\ntls-port 6379\n", 1, "are the same"),
    ] {
        write_local(shop, ODD, lines);
        shop.run_until(&["group"], status, &[finding]);
        assert!(!shop.admin(ODD).text(&["INFO", "group"]).contains("sesame"));
    }

    for machine in 0..3 {
        set(shop, machine, "maxclients", "500");
        write_local(shop, machine, "maxclients 500\n");
    }
    wait_for_no_finding(shop);
}

fn check_clock(shop: &mut Shop) {
    shop.app(0).ok(&["SET", "lock", "held", "EX", "1800"]);
    wait_until(PATIENCE, || shop.info(ODD, "db0").starts_with("keys=1,"));
    shop.admin(ODD).call(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || shop.info(ODD, "aof_rewrite_in_progress") == "0");

    shop.kill(ODD);
    fs::write(shop.folder.file("clock"), "7200").unwrap();
    shop.start(&[ODD]);
    shop.run_until(&["group"], 1, &[&format!("clock-wrong {}\n", shop.host(ODD)), "s ahead of"]);
    wait_until(PATIENCE, || {
        let metrics = page(shop, "/metrics").1;
        (7199..=7201).any(|seconds| metrics.contains(&format!("\nrekindle_quorum_clock_offset_seconds {seconds}\n")))
    });
    wait_until(PATIENCE, || page(shop, "/readyz").0 == 200);
    shop.run(&["group", "failover", &shop.host(ODD)]).expect(1, &["its clock is wrong"]);

    fs::remove_file(shop.folder.file("clock")).unwrap();
    wait_until(PATIENCE, || shop.info(ODD, "quorum_unfit") == "no");
    assert_eq!(shop.admin(ODD).text(&["GET", "lock"]), "held", "the load has kept the key");
}

#[test]
fn a_rewrite_warns_of_each_value_that_the_local_file_will_undo() {
    let mut shop = Shop::init(3, &["--no-tls"]);
    for machine in 0..3 {
        write_local(&shop, machine, "maxclients 500\nadmin-token sesame-of-the-file\nhz 25\nmaxmemory 100mb\n");
    }
    shop.found();
    let primary = shop.primary();
    let file = fs::canonicalize(shop.file(primary, "local.conf")).unwrap();

    // `hz` keeps its value, the group's `maxmemory` outranks the files, and `local.conf` lacks `replica-priority`.
    let mut admin = shop.admin(primary);
    admin.ok(&["CONFIG", "SET", "maxclients", "600", "admin-token", "sesame-of-the-command"]);
    admin.ok(&["CONFIG", "SET", "maxmemory", "200mb", "replica-priority", "77"]);
    admin.ok(&["CONFIG", "REWRITE"]);

    let warning = |option| format!("CONFIG REWRITE has saved {option}, but {} overrides it", file.display());
    shop.expect_log(primary, &warning("maxclients"));
    let log = shop.expect_log(primary, &warning("admin-token"));
    assert!(log.matches("CONFIG REWRITE has saved").count() == 2 && !log.contains("sesame"), "{log}");

    shop.kill(primary);
    shop.start(&[primary]);
    wait_until(PATIENCE, || shop.info(primary, "maxmemory") == (200 << 20).to_string());
    assert_eq!(shop.info(primary, "maxclients"), "500");
}
