//! The archive of a group that gets, loses and rebuilds shards.

use crate::support::groups::shards::Shards;
use crate::support::groups::shop::{Outcome, Running};
use crate::support::waiting::SILENCE_LIMIT;
use crate::support::{Folder, PATIENCE, holds_within};
use std::collections::BTreeSet;
use std::fs;

/// Starts the archiver from a copy of its folder that no command updates.
fn archiver(shop: &Shards) -> Running {
    let copy = shop.folder.path().join("old-copy");
    if fs::create_dir(&copy).is_ok() {
        for entry in fs::read_dir(shop.folder.file("shop/archiver")).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), copy.join(entry.file_name())).unwrap();
        }
    }
    Running::start(shop.command("archive run --spool spool").env("REKINDLE_GROUP", copy), &shop.folder)
}

/// Adds two keys. Of two shards, each gets one.
fn write(shop: &mut Shards, name: &str) {
    for tag in ["a", "b"] {
        shop.run_until(&format!("cli -e set {{{tag}}}{name} 1"), 0, &["OK"]);
    }
}

fn latest_moment(shop: &mut Shards) -> Option<String> {
    let list = shop.run("archive list").printed;
    list.lines().find_map(|line| line.strip_prefix("The latest data is from ")).map(String::from)
}

fn restore(shop: &mut Shards, moment: &str) -> Outcome {
    let folder = Folder::new();
    shop.run(&format!("restore --to {moment} --without-shared --into {}", folder.file("restored")))
}

/// Waits until the latest moment has so many keys, and returns it.
#[track_caller]
fn await_keys(shop: &mut Shards, archiver: &Running, keys: usize) -> String {
    let mut moment = String::new();
    let mut printed = String::new();
    let is_there = holds_within(PATIENCE, || {
        // An archive offers no later moment than that of its last write.
        shop.run("cli incr {a}first");
        moment = latest_moment(shop).unwrap_or_default();
        printed = restore(shop, &moment).printed;
        printed.contains(&format!(" {keys} keys"))
    });
    assert!(is_there, "{printed}\n{}", archiver.printed());
    moment
}

/// Runs a command, and checks that each moment that was the latest meanwhile has all keys.
#[track_caller]
fn run_archived(shop: &mut Shards, line: &str, keys: usize) {
    let mut running = shop.spawn(line);
    let mut moments = BTreeSet::new();
    let mut seen_lines = None;
    holds_within(SILENCE_LIMIT, || {
        shop.supervise();
        // One look for each line of progress leaves the servers of a small machine some time.
        let lines = running.printed().lines().count();
        if seen_lines.replace(lines) != Some(lines) {
            moments.extend(latest_moment(shop));
        }
        running.has_ended()
    });
    running.finish().expect(0, &[]);

    let mut outcomes: Vec<Outcome> = moments.iter().map(|moment| restore(shop, moment)).collect();
    // On a busy machine the archiver may fall behind for a moment.
    outcomes.retain(|outcome| !outcome.printed.contains("does not have the moment"));
    assert!(!outcomes.is_empty());
    for outcome in outcomes {
        outcome.expect(0, &[&format!(" {keys} keys")]);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_running_archiver_follows_the_conversion_and_a_new_shard() {
    let store = Folder::new();
    let mut shop = Shards::founded(3, &format!("--archive {}", store.file("archive")));
    let running = archiver(&shop);
    write(&mut shop, "first");
    let before = await_keys(&mut shop, &running, 2);

    shop.run("group convert --yes").expect(0, &[]);
    write(&mut shop, "converted");
    await_keys(&mut shop, &running, 4);

    run_archived(&mut shop, "group add-shard db1 db2 db3", 4);
    write(&mut shop, "split");
    await_keys(&mut shop, &running, 6);

    restore(&mut shop, &before).expect(0, &[" 2 keys"]);
    shop.run("archive verify").expect(0, &["no damage"]);
    shop.run_until("group", 0, &["shop is healthy", "The archive is"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archive_outlasts_the_way_back_and_restarts_of_the_archiver() {
    let store = Folder::new();
    let mut shop = Shards::founded(3, &format!("--archive {}", store.file("archive")));
    let mut running = archiver(&shop);
    write(&mut shop, "first");
    let mut moments = vec![await_keys(&mut shop, &running, 2)];

    for (line, is_stopped) in [
        ("group convert --yes", true),
        ("group convert --undo --yes", false),
        ("group convert --yes", false),
        ("group convert --undo --yes", true),
        ("group convert --yes", false),
        ("group add-shard db4 db5 db6", false),
        ("group failover --shard 2", true),
        ("group remove-shard 2", false),
    ] {
        if is_stopped {
            running.signal("KILL");
        }
        run_archived(&mut shop, line, 2 * moments.len());
        write(&mut shop, &moments.len().to_string());
        if is_stopped {
            running = archiver(&shop);
        }
        moments.push(await_keys(&mut shop, &running, 2 * moments.len() + 2));
    }

    running.wait_for("has left the cluster");
    for (at, moment) in moments.iter().enumerate() {
        restore(&mut shop, moment).expect(0, &[&format!(" {} keys", 2 * at + 2)]);
    }
    shop.run("archive verify").expect(0, &["no damage"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_lost_shard_is_restored_and_archived_again_on_nine_machines() {
    let store = Folder::new();
    let mut shop = Shards::founded(9, &format!("--shards 3 --archive {}", store.file("archive")));
    let running = archiver(&shop);
    write(&mut shop, "first");
    await_keys(&mut shop, &running, 2);

    // While the second shard is down, the archive has no moment of all slots.
    for machine in 4..=6 {
        shop.kill((machine, 2));
    }
    let await_restore = |shop: &mut Shards, options: &str, text: &str| {
        let mut printed = String::new();
        let is_there = holds_within(PATIENCE, || {
            shop.call(shop.primary(1), 1, "INCR {b}first");
            let folder = Folder::new();
            printed = shop.run(&format!("restore {options} --into {}", folder.file("restored"))).printed;
            printed.contains(text)
        });
        assert!(is_there, "{printed}");
    };
    await_restore(&mut shop, "--dry-run", "did not follow all shards");
    assert_eq!(shop.call(shop.primary(1), 1, "SET {b}late 1"), "OK");
    await_restore(&mut shop, "--slots 0-5000 --without-shared", " 2 keys");

    for machine in 1..=3 {
        shop.lose_disk(machine);
    }
    shop.start_all();
    shop.run_until("group", 2, &["shard 1 is down", "rekindle group found --empty-shard 1"]);
    shop.run("group found --empty-shard 1").expect(0, &[]);

    const CURE: &str = " restores the data before that";
    shop.run_until("restore --into-group --slots 0-5000 --dry-run", 0, &[CURE]);
    let plan = shop.run("restore --into-group --slots 0-5000 --dry-run").printed;
    let (_, advice) = plan.split_once(CURE).unwrap().0.rsplit_once(". ").unwrap();
    shop.run(&format!("restore --into-group {advice}")).expect(0, &["Restored 2 keys"]);
    let other = shop.run("restore --into-group --slots 15000-16000 --replace --dry-run").printed;
    assert!(other.contains("the base of") && !other.contains("This data is from that chain"), "{other}");

    write(&mut shop, "second");
    await_keys(&mut shop, &running, 5);
    shop.run_until("doctor", 0, &["shop is healthy"]);
}
