//! An ill primary from `rekindle init` gives way, and a sound one does not (rules 55 and 58). All timers are those of `init`.

use crate::support::client::text;
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::shop::Shop;
use crate::support::{PATIENCE, holds_within, wait_until};
use std::time::{Duration, Instant};

const ALL: [usize; 3] = [0, 1, 2];
/// Writes are back at their usual speed this soon after a disk has become slow.
const RESUME: Duration = Duration::from_secs(45);
/// Several times as long as a primary needs to judge its disk.
const WATCH: Duration = Duration::from_secs(20);

fn healthy_on_faulty_disks() -> Shop {
    let mut shop = Shop::init(3, &[]);
    shop.disks = ALL.map(|_| FaultyDisk::new()).into();
    shop.use_default_timers();
    shop.found();
    shop.run_until(&["group"], 0, &[]);
    shop
}

/// How long a write through this machine takes, if it succeeds.
fn write(shop: &Shop, machine: usize) -> Option<Duration> {
    let mut client = shop.connect(shop.port(machine) + 1, "app").ok()?;
    let began = Instant::now();
    let reply = client.try_call(&["SET", "k", "v"]).ok()?;
    (text(&reply) == "OK").then(|| began.elapsed())
}

fn writes_fast(shop: &Shop, machine: usize) -> bool {
    write(shop, machine).is_some_and(|took| took < Duration::from_millis(300))
}

fn sum(shop: &Shop, field: &str) -> u64 {
    ALL.iter().map(|machine| shop.info(*machine, field).parse::<u64>().unwrap()).sum()
}

#[test]
#[ignore = "waits for slow disks, and compares times"]
fn a_preferred_primary_with_the_only_slow_disk_gives_way_once_and_returns_after_the_repair() {
    for steps_ms in [&[700][..], &[500, 500, 500, 2000, 2000, 6000], &[1500]] {
        let shop = healthy_on_faulty_disks();
        let ill = shop.primary();
        let other = (ill + 1) % 3;
        shop.admin(ill).ok(&["CONFIG", "SET", "replica-priority", "1"]);
        for machine in ALL {
            shop.admin(machine).ok(&["CONFIG", "SET", "quorum-return-after", "1000"]);
        }

        let began = Instant::now();
        for sync_ms in steps_ms {
            shop.disks[ill].slow_down(*sync_ms);
            write(&shop, other);
        }
        assert!(holds_within(RESUME - began.elapsed(), || writes_fast(&shop, other)), "{steps_ms:?}");
        println!("syncs of {steps_ms:?} ms: writes were fast again after {:.1?}", began.elapsed());

        assert!(!holds_within(WATCH, || write(&shop, other).is_none()));
        assert_eq!(sum(&shop, "quorum_elections_won"), 1);
        shop.run_until(&["group"], 1, &["disk-slow"]);

        shop.disks[ill].slow_down(0);
        wait_until(PATIENCE, || write(&shop, other).is_some() && shop.primary() == ill);
    }
}

#[test]
#[ignore = "waits for slow disks, and a busy machine causes failovers"]
fn equally_slow_disks_cause_no_failover() {
    let shop = healthy_on_faulty_disks();
    let primary = shop.primary();
    for disk in &shop.disks {
        disk.slow_down(700);
    }

    assert!(!holds_within(RESUME, || write(&shop, primary).is_none()));

    assert_eq!(sum(&shop, "quorum_elections"), 0);
    assert_eq!(ALL.map(|machine| shop.info(machine, "quorum_unfit")), ["no"; 3]);
}

#[test]
#[ignore = "takes both cores for five minutes"]
fn full_load_with_rewrites_causes_no_failover() {
    let shop = Shop::with_default_timers(3, &[]);
    let port = shop.port(shop.primary()).to_string();
    let login =
        ["--tls", "--cacert", &shop.admin_file("ca.crt"), "--user", "admin", "-a", &shop.read("admin.password")];
    let load = ["-t", "set", "-r", "1000000", "-d", "200", "-P", "16", "-n", "2000000000", "-q"];
    let mut writers = shop.spawn(&[&["benchmark", "-h", "127.0.0.1", "-p", &port][..], &login, &load].concat());

    let seconds = std::env::var("FULL_LOAD_SECONDS").map_or(300, |text| text.parse().unwrap());
    assert!(!holds_within(Duration::from_secs(seconds), || writers.has_ended()), "{}", writers.printed());

    let rewrites = sum(&shop, "aof_rewrites");
    println!("{rewrites} rewrites, {} commands", shop.info(shop.primary(), "total_commands_processed"));
    assert!(rewrites >= 6);
    assert_eq!(sum(&shop, "quorum_elections"), 0);
    assert!(ALL.iter().all(|machine| !shop.log(*machine).contains("unfit to lead")));
}

#[test]
fn a_primary_that_is_told_to_refuse_writes_after_a_failed_snapshot_hands_over() {
    let mut shop = Shop::init(3, &[]);
    shop.options = ["--stop-writes-on-bgsave-error", "yes", "--save", "3600 1"].map(String::from).into();
    shop.use_default_timers();
    shop.found();
    let ill = shop.primary();

    // No file can replace a directory.
    let snapshot = shop.file(ill, "data/dump.rdb");
    _ = std::fs::remove_file(&snapshot);
    std::fs::create_dir(&snapshot).unwrap();
    wait_until(PATIENCE, || {
        _ = shop.admin(ill).try_call(&["BGSAVE"]);
        shop.info(ill, "quorum_unfit") == "save-fails"
    });

    wait_until(PATIENCE, || write(&shop, ill).is_some());
    assert_ne!(shop.primary(), ill);

    shop.run_until(&["group"], 1, &["unfit to be the primary"]);
    shop.run(&["group", "failover", &shop.host(ill)]).expect(1, &["its disk fails", "Nothing was changed"]);
}
