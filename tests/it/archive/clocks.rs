//! Time zones, and an archiver whose clock is set while it runs.

use super::{Archive, now_ms};
use crate::support::{PATIENCE, ours, wait_until};

#[test]
fn an_unknown_time_zone_is_refused_and_utc_and_durations_need_none() {
    let server = ours(&[]);
    let mut archive = Archive::of(&server, &["--keep", "6m"]);
    archive.wait_for_log("restorable for 6 minutes");
    let began_ms = now_ms();
    wait_until(PATIENCE, || now_ms() > began_ms + 10);
    server.ok(&["SET", "key", "1"]);
    archive.stop();
    archive.env = vec![("TZ", "Nowhere/Berlin".into())];
    let civil = super::time(archive.spans()[0].0).replace('T', " ").replace('Z', "");
    assert!(archive.fails("restore", &["--to", &civil, "--dry-run"]).contains("the time zone in TZ is unknown"));
    assert_eq!(archive.restored(&["--to", &format!("{civil} UTC")]).int(&["DBSIZE"]), 0);
    assert!(archive.ok("archive log", &["--from", "10 minutes ago"]).contains("\"key\""));
    assert_eq!(archive.ok("archive log", &["--to", "10 minutes ago"]), "");
}
