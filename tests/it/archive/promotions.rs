//! The archive of a group whose far site is promoted while the old one keeps taking writes. The archiver reaches both.

use super::{Archive, now_ms, time};
use crate::support::archive::disaster::{Disaster, KEYS, assert_is_kept, assert_warns};
use crate::support::groups::sites::FAR;
use crate::support::{PATIENCE, wait_until};

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_follows_a_promoted_site_and_a_restore_warns_of_the_abandoned_one() {
    let mut archive = Archive::new();
    let mut disaster = Disaster::strike(&mut archive);
    // The log of writes would not show a key that is in the new base.
    wait_until(PATIENCE, || {
        FAR.iter().any(|far| archive.log().contains(&format!("Following {}", disaster.shop.host(*far))))
    });
    archive.store_key(&disaster.shop, 3, "later");
    let moment = time(now_ms());
    archive.stop();
    assert_eq!(archive.keys_among(&KEYS, &["--to", &moment]), ["shared", "real"]);
    assert_eq!(archive.keys_among(&KEYS, &[]), ["shared", "real"]);
    assert_is_kept(&archive, &["--to", &moment]);
    assert_warns(&archive, &time(disaster.cut_off_ms));

    // SOURCE is in the old site, which still leads its epoch.
    archive.restart();
    archive.store_key(&disaster.shop, 3, "after-restart");
    FAR.into_iter().for_each(|machine| disaster.shop.kill(machine));
    archive.restart();
    archive.expect_log("the group has abandoned its history");
    assert!(!archive.log().contains("Following"), "{}", archive.log());
    archive.start(&disaster.shop.host(0), &["--accept-new-history"]);
    archive.expect_log("Following");
}
