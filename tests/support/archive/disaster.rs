//! A group whose far site is promoted while the old one keeps taking writes. Its archiver reaches both.

use super::{Archive, set_key};
use crate::support::groups::shop::Shop;
use crate::support::groups::sites::{FAR, Sites};
use crate::support::long_link::LongLink;
use crate::support::{PATIENCE, wait_until};
use std::sync::atomic::Ordering::Relaxed;

/// Written before the link is cut, then in the old site before and after the promotion, and in the promoted site.
pub const KEYS: [&str; 4] = ["shared", "cut-off", "discarded", "real"];

pub struct Disaster {
    pub shop: Shop,
    _link: LongLink,
    /// A moment of the old site with the key `cut-off`.
    pub cut_off_ms: i64,
}

impl Disaster {
    /// Writes all [`KEYS`] while the archiver runs. The link stays cut.
    pub fn strike(archive: &mut Archive) -> Self {
        let Sites { shop, link, .. } = Sites::found();
        archive.follow(&shop);
        let shared_ms = archive.store_key(&shop, 0, "shared");
        let has_it = |machine| shop.info(machine, "site_complete_until_ms").parse().is_ok_and(|ms: i64| ms > shared_ms);
        wait_until(PATIENCE, || FAR.into_iter().all(has_it));

        link.state.is_cut.store(true, Relaxed);
        let cut_off_ms = archive.store_key(&shop, 0, "cut-off");
        // `rekindle group recover` would reach the old voters from here, and refuse.
        wait_until(PATIENCE, || {
            std::thread::sleep(std::time::Duration::from_millis(200));
            let is_promoted = shop.info(3, "site_active") == "far";
            if !is_promoted {
                shop.admin(3).call(&["REPLICAOF", "NO", "ONE", "FORCE", "ANYWAY"]);
            }
            is_promoted
        });
        set_key(&shop, 3, "real");
        set_key(&shop, 0, "discarded");
        Self { shop, _link: link, cut_off_ms }
    }
}

const FROM_ENDED_CHAIN: &str = "without a continuation. This data is from that chain";

/// Checks that a moment of the old site is restored with a warning.
#[track_caller]
pub fn assert_warns(archive: &Archive, moment: &str) {
    let plan = archive.ok("restore", &["--to", moment, "--dry-run"]);
    assert!(plan.contains(FROM_ENDED_CHAIN), "{plan}");
}

/// Checks that a restore lists the old site's chain, and takes no data from it.
#[track_caller]
pub fn assert_is_kept(archive: &Archive, moment: &[&str]) {
    let plan = archive.ok("restore", &[moment, &["--dry-run"]].concat());
    assert!(plan.contains("without a continuation") && !plan.contains(FROM_ENDED_CHAIN), "{plan}");
}
