//! A site that returns without its data after a promotion (rule 48).

use super::{FAR, MAIN, Sites};
use std::fs;

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_old_site_that_returns_empty_with_its_first_configuration_becomes_the_standby() {
    let mut sites = Sites::with_default_timers();
    sites.await_standbys(FAR);
    for machine in MAIN {
        sites.shop.lose_disk(machine);
        // `group add` has put the far machines into the folders, but not onto the machines that were running.
        let path = sites.shop.file(machine, "rekindle.conf");
        let without = |text: String, far: usize| text.replace(&format!(" {}", sites.shop.host(far)), "");
        fs::write(&path, FAR.into_iter().fold(fs::read_to_string(&path).unwrap(), without)).unwrap();
    }
    sites.shop.run(&["group", "recover", "--yes"]).expect(0, &["far is the active site now"]);
    sites.start(&MAIN);
    sites.await_standbys(MAIN);
    assert!(MAIN.iter().all(|machine| sites.shop.admin(*machine).text(&["GET", "first"]) == "1"));
}
