//! A second disaster on the way back, and two operators who recover two sites.

use super::{FAR, MAIN, Sites};
use crate::support::groups::shop::{Outcome, Running};
use crate::support::system::System;
use crate::support::{PATIENCE, ours, wait_until};
use std::fs;
use std::sync::atomic::Ordering::Relaxed;

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_old_site_is_recovered_with_its_data_if_the_promoted_one_is_lost_during_the_copy() {
    let mut sites = Sites::with_default_timers();
    sites.await_standbys(FAR);
    sites.link.state.is_cut.store(true, Relaxed);
    sites.shop.app(0).ok(&["SET", "only-in-main", "1"]);
    MAIN.into_iter().for_each(|machine| sites.shop.kill(machine));
    sites.shop.run(&["group", "recover", "--yes"]).expect(0, &["far is the active site now"]);
    // The copy does not end within this test.
    FAR.into_iter()
        .for_each(|machine| sites.shop.admin(machine).ok(&["CONFIG", "SET", "rdb-key-save-delay", "60000000"]));
    sites.link.state.is_cut.store(false, Relaxed);
    sites.start(&MAIN);
    wait_until(PATIENCE, || MAIN.iter().all(|machine| sites.shop.info(*machine, "quorum_can_stand") == "0"));
    wait_until(PATIENCE, || MAIN.iter().any(|machine| sites.shop.info(*machine, "master_sync_in_progress") == "1"));
    FAR.into_iter().for_each(|machine| sites.shop.kill(machine));

    let verdict = sites.shop.run_until(&["group"], 2, &["The group was recovered elsewhere"]);
    let survivor = verdict.split("rekindle group recover ").nth(1).unwrap().split_whitespace().next().unwrap();
    let outcome = sites.shop.run(&["group", "recover", survivor, "--yes"]).expect(0, &["Recovered shop"]);
    assert!(!outcome.printed.contains("ALL DATA") && !outcome.printed.contains("has no data"), "{}", outcome.printed);
    assert_eq!(sites.shop.app(0).text(&["GET", "only-in-main"]), "1");
}

/// Runs `recover` for an operator who does not reach these machines.
fn recover(sites: &Sites, survivor: usize, unseen: [usize; 3]) -> Outcome {
    let (system, ports) = (System::new(), unseen.map(|machine| sites.shop.port(machine).to_string()).join(" "));
    let mut command = sites.shop.command(&["group", "recover", &sites.shop.host(survivor), "--yes", "--timeout", "15"]);
    Running::start(command.envs(system.with("BLOCKED_PORTS", &ports)), &sites.shop.folder).finish()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_second_promotion_is_warned_of_and_the_writes_that_it_replaces_are_reported_until_they_are_deleted() {
    let mut sites = Sites::with_default_timers();
    sites.await_standbys(FAR);
    sites.link.state.is_cut.store(true, Relaxed);
    [1, 2].into_iter().for_each(|machine| sites.shop.kill(machine));
    recover(&sites, 3, MAIN).expect(0, &["far is the active site now"]);
    sites.shop.app(3).ok(&["SET", "only-in-far", "1"]);
    recover(&sites, 0, FAR).expect(0, &["Warning: no machine of the site far answers here", "Recovered shop"]);
    sites.shop.run_until(&["group"], 2, &["abandoned-primary"]);

    sites.link.state.is_cut.store(false, Relaxed);
    let reported = |machine: usize| {
        let printed = sites.shop.run(&["group"]).printed;
        printed.lines().any(|line| line.contains("replaced-data-kept") && line.contains(&sites.shop.host(machine)))
    };
    wait_until(PATIENCE, || FAR.iter().all(|machine| sites.shop.info(*machine, "kept_copies") == "1"));
    assert!(FAR.into_iter().all(reported));
    let copy =
        |machine: usize| sites.shop.file(machine, &format!("data/{}", sites.shop.info(machine, "kept_copy_newest")));
    sites.shop.run(&["restore", &copy(3), "--into", "opened", "--without-shared"]).expect(0, &[]);
    assert_eq!(ours(&["--dir", &sites.shop.folder.file("opened"), "--save", ""]).text(&["GET", "only-in-far"]), "1");
    fs::remove_file(copy(3)).unwrap();
    wait_until(PATIENCE, || !reported(3));
    assert!(reported(4));
    sites.shop.run(&["group", "remove", &sites.shop.host(4)]).expect(0, &["has a kept copy of replaced data"]);
}
