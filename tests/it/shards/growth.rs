//! `convert`, `add-shard` and `remove-shard`.

use super::load::{self, OUTAGE_MAX, Programs};
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::Running;
use crate::support::{PATIENCE, free_port, wait_until};
use std::fs;
use std::time::Duration;

fn filled(keys: usize) -> impl Iterator<Item = String> {
    (0..keys).map(|number| format!("key:{number}"))
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn slots_move_only_to_a_shard_that_has_the_users_the_functions_an_archiver_and_room() {
    const KEYS: usize = 2000;
    const ADD: &str = "group add-shard db1 db2 db3";
    let mut shop = Shards::founded(3, "--no-tls --archive backups");
    load::fill(&shop, KEYS);
    let library = "#!lua name=old\nredis.register_function('answer', function() return 42 end)";
    shop.admin(1, 1).unwrap().call(&["FUNCTION", "LOAD", library]).unwrap();
    assert_eq!(shop.call(1, 1, "ACL SETUSER ada on >secret +@read ~*"), "OK");

    shop.run(ADD).expect(1, &["rekindle group convert"]);
    let before = [shop.read("group.conf"), fs::read_to_string(shop.file(1, "rekindle.conf")).unwrap()];
    let port = format!("Port {} of the machines closes", shop.port(1) + 1);
    shop.run("group convert").expect(1, &["CROSSSLOT", "undeclared keys", &port, "not confirmed"]);
    assert_eq!([shop.read("group.conf"), fs::read_to_string(shop.file(1, "rekindle.conf")).unwrap()], before);
    shop.run("group convert --yes").expect(0, &["shop is converted"]);
    assert_eq!(shop.info((shop.primary(1), 1), "sync_full"), "0");

    let mut running = shop.spawn(ADD);
    assert!(shop.await_output(&mut running, "has no archiver"), "{}", running.printed());
    drop(running);
    assert_eq!(shop.call(shop.primary(2), 2, "DBSIZE"), "0");
    shop.run("group add-shard db4 db5 db6").expect(1, &["shard 2 is being added"]);

    let _archiver = shop.archiver();
    shop.run(ADD).expect(0, &["Moved 8192 of 8192 slots", "shop has 2 shards"]);
    let second = shop.primary(2);
    assert_ne!(shop.primary(1), second);
    assert_eq!([shop.call(second, 2, "FCALL answer 0"), shop.call(second, 2, "AUTH ada secret")], ["42", "OK"]);
    shop.run("group convert --undo --yes").expect(1, &["has further shards"]);
    shop.run("group remove-shard 1").expect(1, &["cannot be removed"]);

    // Each shard has one of these keys, and room for only one.
    for key in ["a", "b"] {
        let script = "return(redis.call('append',KEYS[1],string.rep('x',6e6)))";
        shop.run(&format!("cli eval {script} 1 {key}")).expect(0, &["6000000"]);
    }
    assert_eq!(shop.call(second, 2, "CONFIG SET maxmemory 11900000"), "OK");
    wait_until(PATIENCE, || shop.info((shop.primary(1), 1), "maxmemory") == "11900000");
    shop.run("group remove-shard 2").expect(1, &["would not fit", "maxmemory", "has moved no slot"]);

    assert_eq!(shop.call(second, 2, "CONFIG SET maxmemory 0"), "OK");
    shop.run("group remove-shard 2").expect(0, &["shop has 1 shard."]);
    shop.run("group remove-shard 2").expect(0, &["has no shard 2"]);
    assert_eq!(shop.call(1, 1, "CLUSTER NODES").lines().count(), 3);
    load::assert_present(&load::all_keys(&shop, &[1]), filled(KEYS));
    shop.run_until("group", 0, &["shop is healthy"]);
}

/// A group on its way to three shards and back to two.
struct Journey {
    balancer: Running,
    shop: Shards,
    has_kills: bool,
}

impl Journey {
    /// Kills a shard's primary, and starts it again when another has taken over.
    fn kill_primary(&mut self, shard: u16) {
        let machine = self.shop.primary(shard);
        self.shop.kill((machine, shard));
        self.shop.supervise();
        // In a conversion, the tool may have just stopped a second voter.
        wait_until(3 * PATIENCE, || {
            self.shop.supervise();
            (1..=6).any(|other| self.shop.info((other, shard), "quorum_state") == "leading")
        });
        self.shop.start_all();
    }

    /// Runs a command. With kills, each of the `stages` ends the tool at a text, and a shard's primary with it. The last
    /// run must outlast the loss of the primaries in `survived`, each in another job.
    fn run(&mut self, line: &str, stages: &[(&str, u16)], survived: &[u16]) {
        for &(text, shard) in if self.has_kills { stages } else { &[] } {
            let mut running = self.shop.spawn(line);
            assert!(self.shop.await_output(&mut running, text), "no '{text}' in:\n{}", running.printed());
            drop(running);
            self.kill_primary(shard);
        }

        let mut running = self.shop.spawn(line);
        for &shard in if self.has_kills { survived } else { &[] } {
            self.await_job(&mut running, shard);
            self.kill_primary(shard);
        }
        self.shop.finish(running).expect(0, &[]);
    }

    fn await_job(&mut self, running: &mut Running, shard: u16) {
        let is_running =
            |job: &resp::Value| !["success", "failed"].contains(&client::reply::field(job, "state").as_str());
        let mut sessions: Vec<_> = (1..=6).filter_map(|machine| self.shop.admin(machine, shard).ok()).collect();
        wait_until(6 * PATIENCE, || {
            assert!(!running.has_ended(), "{}", running.printed());
            let mut replies =
                sessions.iter_mut().filter_map(|session| session.call(&["CLUSTER", "GETSLOTMIGRATIONS"]).ok());
            replies.any(|jobs| jobs.elements().iter().any(is_running))
        });
    }

    /// Lets `convert` write its files, reloads HAProxy, and only then gives the machines theirs, as the manual says.
    fn prepare_conversion(&mut self) {
        // The command finds no machine's directory beside a renamed admin directory.
        let admin = self.shop.folder.file("shop/admin");
        let apart = self.shop.folder.file("apart");
        fs::rename(&admin, &apart).unwrap();
        let mut command = self.shop.command("group convert --yes");
        Running::start(command.env("REKINDLE_GROUP", &apart), &self.shop.folder)
            .wait_for("lacks the line `group-shard 1`");
        fs::rename(&apart, &admin).unwrap();

        let reloaded = load::balancer(&self.shop);
        wait_until(PATIENCE, || {
            (1..=3).filter(|machine| reloaded.printed().contains(&format!("127.0.0.{machine}-"))).count() == 2
        });
        self.balancer = reloaded;
    }
}

fn grow_and_shrink(has_kills: bool) {
    const KEYS: usize = 1_000_000;
    if !load::can_run() {
        return;
    }
    let pause_max = if has_kills { OUTAGE_MAX } else { Duration::from_secs(2) };

    let mut shop = Shards::new();
    shop.use_default_timers();
    shop.init(3, &format!("--address 127.0.0.1:{} --archive backups", free_port())).expect(0, &[]);
    shop.found();
    load::fill(&shop, KEYS);

    let _archiver = shop.archiver();
    shop.run_until("group", 0, &["shop is healthy"]);

    let mut journey = Journey { balancer: load::balancer(&shop), shop, has_kills };
    let mut plain = Programs::start(&journey.shop, "plain");
    journey.prepare_conversion();
    journey.run("group convert --yes", &[("Restarting", 1), ("Restarting", 1)], &[]);
    plain.check("convert", pause_max);
    let mut load = Programs::start(&journey.shop, "cluster");
    let mut written = plain.finish();

    let stages = [("This command waits", 1), ("The list of machines", 1), ("The voters of shard 2", 2), ("Moved", 2)];
    journey.run("group add-shard db4 db5 db6", &stages, &[1]);
    load.check("the second shard", pause_max);
    journey.run("group add-shard db1 db2 db3", &[("Moved", 1)], &[3]);
    load.check("the third shard", pause_max);
    journey.run("group remove-shard 2", &[("Moved", 2), ("Taking the servers", 3)], &[]);
    load.check("remove-shard", pause_max);

    written.extend(load.finish());
    journey.shop.run("cli config set quorum-return-after 0").expect(0, &["OK"]);
    journey.shop.run_until("group", 0, &["shop is healthy"]);
    load::assert_present(&load::all_keys(&journey.shop, &[1, 3]), filled(KEYS).chain(written));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_grows_and_shrinks_with_short_pauses() {
    grow_and_shrink(false);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_grows_and_shrinks_although_the_tool_and_primaries_are_killed() {
    grow_and_shrink(true);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_conversion_is_finished_or_undone_after_a_kill_of_the_tool_and_the_primary_at_any_stage() {
    let mut shop = Shards::with_default_timers(3, "--no-tls");
    load::fill(&shop, 1000);
    for ending in ["", "--undo"] {
        for (text, times) in [("Restarting", 1), ("Restarting", 2), ("Restarting", 3), ("Handing over", 1)] {
            let running = shop.spawn("group convert --yes");
            wait_until(3 * PATIENCE, || {
                shop.supervise();
                running.printed().matches(text).count() >= times
            });
            drop(running);
            shop.kill((shop.primary(1), 1));
            shop.start_all();

            shop.run(&format!("group convert --yes {ending}")).expect(0, &[]);
            load::assert_present(&load::all_keys(&shop, &[1]), filled(1000));
            shop.run("group convert --yes --undo").expect(0, &[]);
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_removed_machine_stays_out_through_a_conversion_and_the_way_back() {
    let mut shop = Shards::founded(3, "--no-tls");
    shop.run("group add db4").expect(0, &[]);
    shop.kill((3, 1));
    shop.run("group remove db3").expect(0, &[]);
    let own_file = fs::read(shop.file(3, "rekindle.conf")).unwrap();

    for (command, refusal) in [("group convert --yes", "NOMEMBER"), ("group convert --undo --yes", "removed")] {
        shop.run(command).expect(0, &[]);
        shop.run("cli set later secret").expect(0, &["OK"]);

        let logged = shop.log((3, 1)).len();
        fs::write(shop.file(3, "rekindle.conf"), &own_file).unwrap();
        shop.start_all();
        wait_until(PATIENCE, || shop.log((3, 1))[logged..].contains(refusal));
        assert_eq!([shop.info((3, 1), "db0"), shop.info((shop.primary(1), 1), "connected_slaves")], ["", "2"]);
        shop.kill((3, 1));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_running_servers_of_a_removed_shard_get_their_files_again() {
    let mut shop = Shards::founded(3, "--no-tls --shards 2");
    shop.run("cli set a kept").expect(0, &["OK"]);
    shop.run("group remove-shard 2").expect(0, &[]);
    assert!(!fs::exists(shop.file(1, "shard-2.conf")).unwrap());

    shop.run("group add-shard db1 db2 db3").expect(0, &["Prepared", "shop has 2 shards"]);
    shop.run("group restart").expect(0, &[]);
    shop.run("cli get a").expect(0, &["kept"]);
}
