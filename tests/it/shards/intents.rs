//! What a joining or leaving shard stores, and what its servers and other commands then refuse.

use crate::support::groups::shards::Shards;
use crate::support::groups::shop::Running;
use crate::support::{PATIENCE, wait_until};
use resp::Value;
use std::{fs, thread};

const ADD: &str = "group add-shard db1 db2 db3";

/// Starts a command, and freezes it once it has moved some slots.
fn stall(shop: &mut Shards, line: &str) -> Running {
    let mut running = shop.spawn(line);
    assert!(shop.await_output(&mut running, "Moved"), "{}", running.printed());
    running.freeze();
    running
}

fn on_primary(shop: &Shards, shard: u16, line: &str) -> String {
    shop.call(shop.primary(shard), shard, line)
}

fn intent(shop: &Shards, shard: u16) -> String {
    shop.info((shop.primary(shard), shard), "group_shard_intent")
}

/// Orders the move of one slot, and waits until it has ended. Returns the source's jobs.
fn move_by_hand(shop: &Shards, slot: u16, from: u16, to: u16) -> String {
    let target = on_primary(shop, to, "CLUSTER MYID");
    assert_eq!(on_primary(shop, from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}")), "OK");

    let jobs = || on_primary(shop, from, "CLUSTER GETSLOTMIGRATIONS");
    wait_until(PATIENCE, || jobs().split(" state ").nth(1).is_some_and(|job| job.starts_with("failed")));
    jobs()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_shard_changes_its_intent_only_on_its_own_primary_and_from_the_named_one() {
    let mut shop = Shards::founded(3, "--no-tls --shards 2");
    let id = on_primary(&shop, 2, "CLUSTER MYID");
    let replica = shop.primary(2) % 3 + 1;
    let replica_id = shop.call(replica, 2, "CLUSTER MYID");
    assert!(shop.call(replica, 2, &format!("CLUSTER INTENT {replica_id} staying leaving")).contains("does not lead"));

    for (words, reply) in [
        (format!("INTENT {replica_id} staying leaving"), "does not have the ID"),
        (format!("RESET HARD ID {replica_id}"), "does not have the ID"),
        (format!("INTENT {id} staying gone"), "Unknown intent gone"),
        (format!("INTENT {id} staying left"), "cannot go from staying to left"),
        (format!("INTENT {id} joining leaving"), "is staying, and not joining"),
        (format!("INTENT {id} STAYING JOINING"), "OK"),
        (format!("MIGRATESLOTS SLOTSRANGE 9000 9000 NODE {replica_id}"), "gives no slot away"),
        (format!("INTENT {id} joining leaving"), "OK"),
        (format!("INTENT {id} joining leaving"), "OK"),
        (format!("INTENT {id} leaving left"), "still has slots"),
        (format!("SETSLOT 1 NODE {id}"), "accepts no slot"),
        (format!("SETSLOT 1 IMPORTING {}", on_primary(&shop, 1, "CLUSTER MYID")), "accepts no slot"),
        ("DELSLOTS 9000".into(), "OK"),
        ("ADDSLOTS 9000".into(), "accepts no slot"),
    ] {
        let answer = on_primary(&shop, 2, &format!("CLUSTER {words}"));
        assert!(answer.contains(reply), "{words}: {answer}");
    }

    shop.run(&format!("group failover db{replica} --shard 2")).expect(0, &[]);
    assert_eq!(intent(&shop, 2), "leaving");
    assert!(move_by_hand(&shop, 1, 1, 2).contains("accepts no slot"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_primary_shows_no_intent_that_a_failover_could_undo() {
    let shop = Shards::founded(3, "--no-tls --shards 2");
    let primary = shop.primary(2);
    let id = on_primary(&shop, 2, "CLUSTER MYID");
    let mut admin = shop.admin(primary, 2).unwrap();
    (1..=3).filter(|machine| *machine != primary).for_each(|machine| shop.freeze((machine, 2)));

    thread::scope(|scope| {
        let order = scope.spawn(|| admin.call(&["CLUSTER", "INTENT", &id, "staying", "leaving"]));
        shop.expect_log((primary, 2), "changes from staying to leaving");
        assert_eq!(shop.info((primary, 2), "group_shard_intent"), "staying");
        assert!(!matches!(order.join().unwrap(), Ok(Value::Simple(_))));
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn of_two_removals_at_once_one_refuses_unless_they_are_the_same() {
    let mut shop = Shards::founded(3, "--no-tls --shards 3");
    shop.run("cli set a kept").expect(0, &["OK"]);

    let both = [2, 3].map(|shard| shop.spawn(&format!("group remove-shard {shard}")));
    let printed = both.map(|running| shop.finish(running).printed);
    let loser = printed.iter().position(|text| text.contains("is being removed")).expect("one has refused");
    assert!(printed[1 - loser].contains("shop has 2 shards") && !printed[loser].contains("Moved"), "{printed:?}");

    let left = loser as u16 + 2;
    assert_eq!(intent(&shop, left), "staying");
    for running in [(); 2].map(|()| shop.spawn(&format!("group remove-shard {left}"))) {
        shop.finish(running).expect(0, &["shop has 1 shard"]);
    }
    shop.run("cli get a").expect(0, &["kept"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_colleague_sees_an_interrupted_command_and_finishes_it_or_calls_it_off() {
    let mut shop = Shards::founded(3, "--no-tls --shards 2");
    shop.run("cli set b kept").expect(0, &["OK"]);
    let old = shop.read("group.conf");
    let as_colleague = |shop: &mut Shards, line: &str| {
        fs::write(shop.admin_file("group.conf"), &old).unwrap();
        shop.run(line)
    };

    drop(stall(&mut shop, ADD));
    let hosts = [1, 2, 3].map(|machine| shop.host(machine));
    let verdict = as_colleague(&mut shop, "group").expect(1, &["shard 3 is being added", "of 5461 slots", "--undo"]);
    assert!(hosts.iter().all(|host| verdict.printed.split("add-shard").nth(1).unwrap().contains(host)));
    for line in
        ["group remove-shard 3", "group remove-shard 3 --undo", "group remove-shard 2", "group add-shard db4 db5 db6"]
    {
        as_colleague(&mut shop, line).expect(1, &["shard 3 is being added", "--undo"]);
    }
    as_colleague(&mut shop, ADD).expect(0, &["Added shard 3", "shop has 3 shards"]);
    assert_eq!(intent(&shop, 3), "staying");
    shop.run(&format!("{ADD} --undo")).expect(1, &["no shard is being added"]);

    let removal = stall(&mut shop, "group remove-shard 3");
    as_colleague(&mut shop, "group").expect(1, &["shard 3 is being removed", "slots left", "remove-shard 3 --undo"]);
    as_colleague(&mut shop, ADD).expect(1, &["shard 3 is being removed"]);
    as_colleague(&mut shop, "group remove-shard 3 --undo").expect(0, &["Shard 3 stays"]);
    removal.thaw();
    shop.finish(removal).expect(1, &["has called this off"]);
    shop.run_until("group", 0, &["shop is healthy"]);

    let addition = stall(&mut shop, "group add-shard db4 db5 db6");
    as_colleague(&mut shop, "group add-shard db4 db5 db6 --undo").expect(0, &["Removed shard 4"]);
    addition.thaw();
    shop.finish(addition).expect(1, &["has called this off"]);
    shop.run("cli get b").expect(0, &["kept"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn slots_that_are_granted_to_a_forgotten_shard_are_critical() {
    let mut shop = Shards::new();
    shop.options.extend(["--enable-debug-command".into(), "yes".into()]);
    shop.init(3, "--no-tls --shards 2").expect(0, &[]);
    shop.found();

    // The target does not confirm the grant, so the source forgets it in the middle of the move.
    assert_eq!(on_primary(&shop, 2, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1"), "OK");
    let target = on_primary(&shop, 2, "CLUSTER MYID");
    assert_eq!(on_primary(&shop, 1, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 383 NODE {target}")), "OK");
    shop.run_until("group", 2, &["slots without service", "384 slots"]);

    for machine in 1..=3 {
        let id = shop.call(machine, 2, "CLUSTER MYID");
        assert_eq!(on_primary(&shop, 1, &format!("CLUSTER FORGET {id}")), "OK");
    }
    let verdict = shop.run("group").expect(2, &["384 slots", "Keep the servers of that shard running"]).printed;
    assert!(!verdict.contains("disable") && !verdict.contains("stop its servers"), "{verdict}");
}
