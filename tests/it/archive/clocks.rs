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

#[test]
fn a_save_that_redis_began_earlier_is_not_offered_as_the_moment_of_its_arrival() {
    let Some(server) = crate::support::redis(&["--repl-diskless-sync", "no", "--rdb-key-save-delay", "500000"]) else {
        return;
    };
    (0..10).for_each(|number| server.ok(&["SET", &format!("old:{number}"), "1"]));
    // Another reader starts the save, and the archiver joins it.
    let mut reader = server.client();
    reader.ok(&["REPLCONF", "capa", "eof", "capa", "psync2"]);
    reader.send(&["PSYNC", "?", "-1"]);
    wait_until(PATIENCE, || server.info("rdb_bgsave_in_progress") == "1");
    server.ok(&["SET", "new", "1"]);
    let mut archive = Archive::of(&server, &[]);
    archive.wait_for_key("new");
    archive.stop();
    let first = super::time(archive.spans()[0].0);
    assert_eq!(archive.restored(&["--to", &first]).int(&["EXISTS", "new"]), 1, "{}", archive.ok("archive list", &[]));
}
