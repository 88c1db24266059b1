//! A group from `rekindle init` whose archiver has had a wrong clock for one run, and moments that are typed with a zone.

use super::{Archive, now_ms, time};
use crate::support::groups::shop::Shop;
use crate::support::system::System;

const HOUR_MS: i64 = 3_600_000;
const KEYS: [&str; 3] = ["ahead", "right", "last"];

#[test]
fn moments_after_a_run_with_a_clock_that_was_ahead_are_restored_also_by_a_time_with_a_zone() {
    let (system, shop, mut archive) = (System::new(), Shop::founded(3, &["--no-tls"]), Archive::new());
    let clock = archive.folder.file("clock");
    std::fs::write(&clock, "7200").unwrap();
    archive.env = system.with("CLOCK_ERROR", &clock);
    archive.follow(&shop);
    archive.store_key(&shop, 0, "ahead");
    archive.stop();
    let misdated = time(archive.spans().last().unwrap().1);

    archive.env.clear();
    archive.follow(&shop);
    let moment_ms = archive.store_key(&shop, 0, "right");
    archive.store_key(&shop, 0, "last");
    archive.stop();
    assert_eq!(archive.keys_among(&KEYS, &["--to", &time(moment_ms - 1)]), ["ahead", "right"]);
    assert!(!archive.ok("restore", &["--to", &time(moment_ms), "--dry-run"]).contains("Warning"));
    assert!(archive.ok("restore", &["--to", &misdated, "--dry-run"]).contains("an archiver's clock was wrong"));
    assert_eq!(archive.keys_among(&KEYS, &[]), KEYS);
    let plan = archive.ok("restore", &["--dry-run"]);
    let latest = plan.split("the latest moment, ").nth(1).and_then(|rest| super::parse_time(rest.split(',').next()?));
    assert!((moment_ms..=now_ms()).contains(&latest.unwrap()), "{plan}");

    let in_tokyo = |zone: &str| time(moment_ms + 9 * HOUR_MS).replace('Z', zone);
    let named = jiff::tz::TimeZone::get("Asia/Tokyo").is_ok().then_some("[Asia/Tokyo]");
    for zone in named.into_iter().chain(["[+09:00]"]) {
        let plan = archive.ok("restore", &["--to", &in_tokyo(zone), "--dry-run"]);
        assert!(plan.contains(&format!("the moment {}", time(moment_ms))), "{plan}");
    }
    let (status, refusal) = archive.tool("restore", &["--to", &in_tokyo("[Asia/Edo]"), "--dry-run"]);
    assert!(status != 0 && refusal.contains("the time zone in brackets is unknown"), "{refusal}");
}
