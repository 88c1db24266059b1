//! Scenarios by hand, in the same world as the random ones: what a user does, and what must come of it.

mod bad_timing;
mod first_day;
mod forgeries;
mod operators;
mod restarts;
mod service;

use sentinel::Reply;
use sim::replication::{DataFile, address};
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;
use sim::sentinel::{World, phases::agreement};

/// A world that has found itself.
fn settled(plan: Plan) -> World {
    let mut world = World::new(plan);
    let (sentinels, known) = (world.nodes.len() - 1, world.servers.len() - 1);
    let found = world.run_until_so(5000, |w| {
        (0..w.nodes.len()).all(|n| {
            let view = w.view(n).expect("it runs");
            view.sentinels == sentinels && view.replicas.len() == known
        })
    });
    assert!(found, "they did not find each other");
    world.run_for(2500);
    no_violations(&world);
    world
}

fn no_violations(world: &World) {
    assert!(world.checker.violations.is_empty(), "{:?}", world.checker.violations);
}

/// Waits until all agree on one primary, and says which.
fn agreed(world: &mut World, ms: u64) -> usize {
    let mut last = String::new();
    let so = world.run_until_so(ms, |w| agreement(w).map_err(|e| last = e).is_ok());
    no_violations(world);
    assert!(so, "no agreement in {ms} ms: {last}");
    agreement(world).expect("just seen")
}

/// A second later a server has the writes up to `number`; the last ones may not have been sent to a replica before.
fn keeps(world: &mut World, server: usize, number: u32, case: &str) {
    world.run_for(1000);
    let kept = world.writes_of(server).filter(|n| *n <= number).count();
    assert!(kept as u32 + 4 > number, "{case}: {kept} of {number} writes are left");
}

/// The names of the events of one sentinel since some time, of those that are asked for.
fn events(world: &World, sentinel: usize, since: u64, but: &[&str]) -> Vec<&'static str> {
    let of = world.emitted.iter().filter(|e| e.sentinel == sentinel && e.at >= since && !but.contains(&e.name));
    of.map(|e| e.name).collect()
}

/// When an event with this text came first, from any sentinel.
fn when(world: &World, name: &str, text: &str) -> Option<u64> {
    world.emitted.iter().find(|e| e.name == name && e.text.contains(text)).map(|e| e.at)
}

fn ok() -> Reply {
    Reply::Status(b"OK".to_vec())
}

/// What a command is answered, waiting for it.
fn ask(world: &mut World, sentinel: usize, words: &[&str]) -> Reply {
    let number = world.command(sentinel, words);
    assert!(world.run_until_so(20_000, |w| w.answer(number).is_some()), "no answer to {words:?}");
    world.answer(number).expect("just seen").clone()
}

#[test]
fn one_sentinel_finds_both_replicas_and_saves_them() {
    let mut world = settled(Plan::quiet(1, 3));
    world.run_for(1000);
    let file = &world.nodes[0].durable;
    let id = world.nodes[0].sentinel.as_ref().unwrap().id();
    for line in [
        format!("sentinel myid {id}"),
        "sentinel known-replica mymaster 10.0.0.2 6379".into(),
        "sentinel known-replica mymaster 10.0.0.3 6379".into(),
        "sentinel current-epoch 0".into(),
        "sentinel monitor mymaster 10.0.0.1 6379 1".into(),
    ] {
        assert!(file.lines().any(|l| l == line), "{line} is missing in\n{file}");
    }
    assert!(file.starts_with("port 26379\nsentinel monitor"), "{file}");
}

#[test]
fn a_replica_dies_and_comes_back() {
    let mut world = settled(Plan::quiet(1, 3));
    let died = world.now;
    world.crash_server(1, true);
    world.run_for(3000);
    let text = "slave 10.0.0.2:6379 10.0.0.2 6379 @ mymaster 10.0.0.1 6379";
    let at = when(&world, "+sdown", text).expect("it is down");
    // Since its last answer to a PING, which is sent each second.
    assert!((died..=died + 1010).contains(&at), "{at}");
    let back = world.now;
    world.start_server(1, Disk::Whole);
    world.run_for(2500);
    let names = events(&world, 0, back, &["-cmd-link-reconnection", "-pubsub-link-reconnection"]);
    assert_eq!(names, ["+reboot", "-sdown"]);
    assert!(world.emitted.iter().any(|e| e.name == "+reboot" && e.text == text));
    no_violations(&world);
}

#[test]
fn the_events_of_a_fail_over_come_in_order() {
    let mut world = settled(Plan::quiet(1, 3));
    let died = world.now;
    world.crash_server(0, true);
    agreed(&mut world, 10_000);
    world.run_for(2000);
    let names = events(
        &world,
        0,
        died,
        &["-cmd-link-reconnection", "-pubsub-link-reconnection", "-role-change", "+role-change"],
    );
    assert_eq!(
        names,
        [
            "+sdown",
            "+odown",
            "+new-epoch",
            "+try-failover",
            "+vote-for-leader",
            "+elected-leader",
            "+failover-state-select-slave",
            "+selected-slave",
            "+failover-state-send-slaveof-noone",
            "+failover-state-wait-promotion",
            "+promoted-slave",
            "+failover-state-reconf-slaves",
            "+slave-reconf-sent",
            "+slave-reconf-inprog",
            "+slave-reconf-done",
            "+failover-end",
            "+switch-master",
            "+slave",
            "+slave",
            "+sdown",
        ]
    );
    let text = |name: &str| world.emitted.iter().rfind(|e| e.name == name).map(|e| e.text.clone()).unwrap();
    let chosen = world.believed_primary();
    let other = 3 - chosen;
    assert_eq!(text("+odown"), "master mymaster 10.0.0.1 6379 #quorum 1/1");
    assert_eq!(text("+switch-master"), format!("mymaster 10.0.0.1 6379 {} 6379", address(chosen)));
    let promoted = format!("slave {0}:6379 {0} 6379 @ mymaster 10.0.0.1 6379", address(chosen));
    assert_eq!(text("+promoted-slave"), promoted);
    let left = format!("slave {0}:6379 {0} 6379 @ mymaster 10.0.0.1 6379", address(other));
    assert_eq!(text("+slave-reconf-done"), left);
    assert_eq!(text("+sdown"), format!("slave 10.0.0.1:6379 10.0.0.1 6379 @ mymaster {} 6379", address(chosen)));
    let id = world.nodes[0].sentinel.as_ref().unwrap().id();
    assert_eq!(text("+vote-for-leader"), format!("{id} 1"));
    let took = when(&world, "+switch-master", "").unwrap() - died;
    assert!(took < 1500, "it took {took} ms");
    assert_eq!(world.group.servers[other].full_syncs, 1, "the other replica goes on where it was");
}

#[test]
fn the_old_primary_comes_back_as_a_replica() {
    let mut world = settled(Plan::quiet(3, 3));
    world.crash_server(0, true);
    agreed(&mut world, 10_000);
    world.run_for(5000);
    let back = world.now;
    world.start_server(0, Disk::Whole);
    let followed = world.run_until_so(5000, |w| w.group.follows(0).is_some());
    assert!(followed && world.now - back < 2200, "{} ms", world.now - back);
    assert!(when(&world, "+convert-to-slave", "slave 10.0.0.1:6379 10.0.0.1 6379 @ mymaster").is_some());
    let heard = world.emitted.iter().find(|e| e.at >= back && e.name == "-role-change").map_or(back, |e| e.at);
    assert!(world.now - heard <= 1000, "told {} ms after it was heard of", world.now - heard);
    let primary = agreed(&mut world, 10_000);
    assert_eq!(world.group.servers[0].data, world.group.servers[primary].data);
}

#[test]
fn a_majority_fails_over_once_and_a_minority_does_not() {
    let mut world = settled(Plan::quiet(3, 3));
    world.crash_server(0, true);
    world.crash_sentinel(0, true);
    agreed(&mut world, 20_000);
    let switches = world.emitted.iter().filter(|e| e.name == "+switch-master").count();
    assert_eq!(switches, 2, "once for each sentinel that lives");
    assert_eq!(world.emitted.iter().filter(|e| e.name == "+elected-leader").count(), 1);

    let mut world = settled(Plan::quiet(3, 3));
    world.crash_server(0, true);
    world.crash_sentinel(0, true);
    world.crash_sentinel(1, true);
    world.run_for(60_000);
    no_violations(&world);
    assert!(when(&world, "+sdown", "master mymaster").is_some());
    assert_eq!(when(&world, "+switch-master", ""), None);
}

#[test]
fn several_primaries_are_handled_each_by_itself() {
    let mut world = settled(Plan::quiet(3, 3));
    for node in 0..3 {
        // The second server is watched as a primary of its own kind: it says that it is a replica, and that stays its matter.
        let reply = ask(&mut world, node, &["SENTINEL", "MONITOR", "other", "10.0.0.2", "6379", "2"]);
        assert_eq!(reply, ok());
        assert_eq!(ask(&mut world, node, &["SENTINEL", "SET", "other", "down-after-milliseconds", "600000"]), ok());
    }
    world.run_for(5000);
    let views = world.nodes[0].sentinel.as_ref().unwrap().views();
    assert_eq!(views.iter().map(|v| v.name.as_str()).collect::<Vec<_>>(), ["mymaster", "other"]);
    assert!(views.iter().all(|v| v.sentinels == 2 && !v.s_down), "{views:?}");
    let Reply::Array(sentinels) = ask(&mut world, 0, &["SENTINEL", "SENTINELS", "other"]) else { panic!("an array") };
    for sentinel in sentinels {
        let Reply::Map(fields) = sentinel else { panic!("fields") };
        let links = fields.iter().find(|(name, _)| *name == Reply::Bulk(b"link-refcount".to_vec()));
        assert_eq!(links.map(|(_, v)| v.clone()), Some(Reply::Bulk(b"2".to_vec())), "both share one link");
    }
    for node in 0..3 {
        assert_eq!(ask(&mut world, node, &["SENTINEL", "REMOVE", "other"]), ok());
    }
    world.crash_server(0, true);
    agreed(&mut world, 10_000);
}

#[test]
fn a_primary_in_the_minority_stops_and_follows_after_healing() {
    let mut plan = Plan::quiet(3, 3);
    (plan.write_ms, plan.min_replicas) = (20, (1, 2));
    let mut world = settled(plan);
    // The primary is alone with its client; the sentinels and replicas are on the other side.
    let mask = 1 << 3;
    let cut = world.now;
    world.partition(mask, false, false);
    world.run_for(15_000);
    let newest = world.writes_of(0).next().unwrap();
    let last = world.acknowledged.iter().find(|(n, _)| *n == newest).unwrap().1;
    assert!(last <= cut + 2100, "it went on for {} ms", last - cut);
    let healed = world.now;
    world.partition(mask, false, true);
    let followed = world.run_until_so(5000, |w| w.group.follows(0).is_some());
    assert!(followed);
    // A link may take a second to be tried again; from the first word on it must be at once.
    assert!(world.now - healed < 2200, "told after {} ms", world.now - healed);
    let primary = agreed(&mut world, 10_000);
    let lost = world.lost_on(primary);
    let limit = 2100 / 20 + 2;
    assert!(lost <= limit, "{lost} acknowledged writes are lost; the lag limit allows {limit}");
}

#[test]
fn a_plain_manual_fail_over_loses_nothing() {
    for seed in 1..20 {
        let mut plan = Plan::quiet(3, 3);
        (plan.seed, plan.write_ms) = (seed, 1);
        let mut world = settled(plan);
        let begin = world.now;
        assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
        assert_eq!(
            ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]),
            Reply::Error(b"INPROG Failover already in progress".to_vec())
        );
        let primary = agreed(&mut world, 10_000);
        assert_ne!(primary, 0);
        world.run_for(1000);
        assert_eq!(world.lost_on(primary), 0, "seed {seed}");
        // No longer than the hand-over takes.
        let times: Vec<u64> = world.acknowledged.iter().map(|(_, at)| *at).filter(|at| *at >= begin).collect();
        let longest = times.windows(2).map(|w| w[1] - w[0]).max().unwrap();
        assert!(longest <= 200, "seed {seed}: writers waited {longest} ms");
        assert_eq!(world.group.servers[0].full_syncs, 0, "the old primary goes on where it was");
        assert!(when(&world, "-failover-abort-slave-timeout", "").is_none());
    }
}

#[test]
fn a_manual_fail_over_to_a_replica_that_lags_is_given_up_and_writes_go_on() {
    let mut plan = Plan::quiet(3, 2);
    (plan.write_ms, plan.down_after_ms) = (10, 2000);
    let mut world = settled(plan);
    // The replica answers, but takes nothing over.
    world.group.net.partition(1 << 1, false, false);
    world.run_for(100);
    let before = world.now;
    assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
    world.run_for(4000);
    assert!(when(&world, "-failover-abort-slave-timeout", "master mymaster 10.0.0.1 6379").is_some());
    assert_eq!(world.group.follows(0), None, "it stays the primary");
    assert!(world.acknowledged.iter().any(|(_, at)| *at > before + 2000), "writes go on");
    no_violations(&world);
}

#[test]
fn a_coordinated_fail_over_is_done_by_the_primary() {
    for seed in 1..20 {
        let mut plan = Plan::quiet(3, 3);
        (plan.seed, plan.write_ms) = (seed, 1);
        let mut world = settled(plan);
        assert_eq!(ask(&mut world, 1, &["SENTINEL", "FAILOVER", "mymaster", "COORDINATED"]), ok());
        let primary = agreed(&mut world, 10_000);
        assert_ne!(primary, 0);
        world.run_for(1000);
        assert_eq!(world.lost_on(primary), 0, "seed {seed}");
        assert!(when(&world, "+promoted-slave", "").is_some());
    }
}

/// A primary that hands over to the second server, though by the rules the third would be chosen.
fn handing_over(down_after_ms: u64) -> World {
    let mut plan = Plan::quiet(3, 3);
    (plan.down_after_ms, plan.write_ms) = (down_after_ms, 10);
    let mut world = settled(plan);
    world.servers[2].priority = 1;
    world.run_for(11_000);
    world.hand_over(0, 1, 5000);
    assert!(world.run_until_so(100, |w| w.group.follows(1).is_none()));
    world
}

#[test]
fn a_primary_that_has_handed_over_by_itself_is_followed_at_once() {
    for down_after_ms in [1000, 30_000] {
        let mut world = handing_over(down_after_ms);
        let handed_over = world.now;
        assert!(world.run_until_so(1000, |w| (0..3).all(|n| w.view(n).is_some_and(|v| v.host == address(1)))));
        assert!(world.now - handed_over < 200, "after {} ms", world.now - handed_over);
        assert_eq!(agreed(&mut world, 20_000), 1);
        world.run_for(1000);
        assert_eq!(world.lost_on(1), 0);
        assert_eq!(when(&world, "+convert-to-slave", ""), None);
    }
}

#[test]
fn who_has_taken_over_from_a_primary_that_stops_stays_the_primary() {
    // It is gone before any sentinel has heard of it, or only before all have.
    for (n, stays_ms) in [0, 1, 2, 3, 4, 5, 8, 300].into_iter().enumerate() {
        let mut world = handing_over(if n % 2 == 0 { 1000 } else { 30_000 });
        world.run_for(stays_ms);
        world.servers[0].dead_for_good = true;
        world.crash_server(0, true);
        assert_eq!(agreed(&mut world, 40_000), 1, "{stays_ms} ms");
        world.run_for(1000);
        assert_eq!(world.lost_on(1), 0, "{stays_ms} ms");
        let switches = world.emitted.iter().filter(|e| e.name == "+switch-master").count();
        assert_eq!(switches, 3, "{stays_ms} ms: once for each sentinel");
        assert_eq!(when(&world, "+convert-to-slave", "10.0.0.2"), None, "{stays_ms} ms");
    }
}

#[test]
fn a_primary_that_cannot_hand_over_says_so() {
    let mut plan = Plan::quiet(3, 3);
    plan.old_servers = true;
    let mut world = settled(plan);
    let reply = ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster", "COORDINATED"]);
    let Reply::Error(text) = &reply else { panic!("{reply:?}") };
    let text = String::from_utf8_lossy(text);
    assert!(text.contains("the primary cannot hand over: ERR unknown command 'FAILOVER'"), "{text}");
    world.run_for(3000);
    assert_eq!(world.believed_primary(), 0, "nothing has changed");
    // A plain one works there, too.
    assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
    assert_ne!(agreed(&mut world, 10_000), 0);
    let wrong = ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster", "SOMEHOW"]);
    assert_eq!(wrong, Reply::Error(b"ERR Unknown failover option specified: SOMEHOW".to_vec()));
}

#[test]
fn replicas_are_chosen_by_priority_then_offset_then_run_id() {
    let mut plan = Plan::quiet(1, 4);
    plan.priorities = vec![100, 100, 10, 50];
    let mut world = settled(plan);
    world.crash_server(0, true);
    assert_eq!(agreed(&mut world, 10_000), 2, "the lowest priority first");

    let mut plan = Plan::quiet(1, 4);
    plan.write_ms = 50;
    let mut world = settled(plan);
    // Two of them are behind.
    world.group.net.partition(0b110, false, false);
    world.run_for(500);
    world.crash_server(0, true);
    world.group.net.heal();
    assert_eq!(agreed(&mut world, 10_000), 3, "then the greatest offset");

    let mut world = settled(Plan::quiet(1, 4));
    let first = (1..4).min_by_key(|i| world.servers[*i].run_id.clone()).unwrap();
    world.crash_server(0, true);
    assert_eq!(agreed(&mut world, 10_000), first, "then the smallest run id");
}

#[test]
fn a_replica_with_priority_0_is_never_promoted() {
    let mut plan = Plan::quiet(3, 3);
    plan.priorities = vec![100, 0, 0];
    let mut world = settled(plan);
    let reply = ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]);
    assert_eq!(reply, Reply::Error(b"NOGOODSLAVE No suitable replica to promote".to_vec()));
    world.crash_server(0, true);
    world.run_for(20_000);
    no_violations(&world);
    assert!(when(&world, "-failover-abort-no-good-slave", "").is_some());
    assert_eq!(when(&world, "+promoted-slave", ""), None);
}

#[test]
fn epochs_that_differ_are_made_one_and_the_newer_configuration_wins() {
    let mut world = settled(Plan::quiet(3, 3));
    // One of them misses a fail-over.
    world.partition(1, false, false);
    world.run_for(3000);
    world.crash_server(0, true);
    let switched = world.run_until_so(20_000, |w| (1..3).all(|n| w.view(n).unwrap().host != address(0)));
    assert!(switched);
    assert_eq!(world.view(0).unwrap().host, address(0));
    let epoch = world.nodes[1].sentinel.as_ref().unwrap().current_epoch();
    world.heal_network();
    let healed = world.now;
    assert!(world.run_until_so(5000, |w| w.view(0).unwrap().host == w.view(1).unwrap().host));
    assert!(world.nodes[0].sentinel.as_ref().unwrap().current_epoch() >= epoch);
    let names = events(&world, 0, healed, &[]);
    let of = |name: &str| names.iter().position(|n| *n == name);
    assert!(of("+config-update-from") < of("+switch-master") && of("+config-update-from").is_some(), "{names:?}");
    agreed(&mut world, 20_000);
}

#[test]
fn in_tilt_it_watches_and_does_not_act() {
    let mut plan = Plan::quiet(1, 3);
    plan.tilt_ms = 10_000;
    let mut world = settled(plan);
    world.nodes[0].hung_until = world.now + 3000;
    world.run_for(3100);
    assert!(world.emitted.iter().any(|e| e.name == "+tilt" && e.text == "#tilt mode entered"));
    assert!(world.nodes[0].sentinel.as_ref().unwrap().status().tilt_ms.is_some());
    world.crash_server(0, true);
    world.run_for(8000);
    assert_eq!(when(&world, "+sdown", "master"), None, "it does not act");
    let left = world.now;
    agreed(&mut world, 10_000);
    assert!(when(&world, "-tilt", "#tilt mode exited").unwrap() > left);
}

#[test]
fn who_sets_the_time_of_day_neither_stops_sentinels_nor_makes_them_act() {
    for by_ms in [-3_600_000, 3_600_000] {
        let mut world = settled(Plan::quiet(3, 3));
        let set = world.now;
        world.nodes.iter_mut().for_each(|node| node.wall_offset += by_ms);
        world.run_for(15_000);
        assert_eq!(events(&world, 0, set, &[]), [""; 0]);
        world.crash_server(0, true);
        agreed(&mut world, 3000);
    }
}

#[test]
fn a_chain_is_kept_and_its_middle_may_be_promoted() {
    let mut plan = Plan::quiet(3, 3);
    plan.follows = vec![None, Some(0), Some(1)];
    let mut world = World::new(plan);
    world.run_for(8000);
    assert_eq!(world.view(0).unwrap().replicas.len(), 1, "only what the primary lists");
    world.crash_server(0, true);
    assert_eq!(agreed(&mut world, 10_000), 1);
    assert_eq!(world.group.follows(2), Some(1));
}

#[test]
fn a_vote_waits_for_the_disk() {
    let mut world = settled(Plan::quiet(3, 3));
    world.nodes[0].slow_disk_ms = Some(700);
    let id = world.nodes[1].sentinel.as_ref().unwrap().id().to_owned();
    let words = ["SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.0.0.1", "6379", "99", &id];
    let asked = world.now;
    let reply = ask(&mut world, 0, &words);
    assert!(world.now - asked >= 700, "answered after {} ms", world.now - asked);
    assert_eq!(reply, Reply::Array(vec![Reply::Int(0), Reply::Bulk(id.clone().into_bytes()), Reply::Int(99)]));
    assert!(world.nodes[0].durable.contains("sentinel leader-epoch mymaster 99\n"));
    // A failed save ends the wait too.
    world.nodes[0].disk_fails = true;
    let words = ["SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.0.0.1", "6379", "100", &id];
    let reply = ask(&mut world, 0, &words);
    assert_eq!(reply, Reply::Array(vec![Reply::Int(0), Reply::Bulk(id.into_bytes()), Reply::Int(100)]));
    no_violations(&world);
}

/// Servers as ours are: replicas keep what they have for a while when the primary comes back empty.
fn written(sentinels: usize) -> World {
    let mut plan = Plan::quiet(sentinels, 3);
    (plan.write_ms, plan.watched) = (5, true);
    let mut world = settled(plan);
    world.run_for(3000);
    world
}

#[test]
fn primaries_that_are_back_in_time_stay_and_lose_nothing() {
    // Whenever it stops and however long it is away.
    for (n, away) in (0..900).step_by(50).enumerate() {
        let mut world = written(3);
        world.run_for(n as u64 * 37);
        let stopped = world.now;
        for server in [1, 2, 0] {
            world.crash_server(server, true);
            world.run_for(away);
            world.start_server(server, Disk::Whole);
            world.run_for(1500);
        }
        world.run_for(5000);
        let down = events(&world, 0, stopped, &[]).contains(&"+odown");
        assert!(!down && world.believed_primary() == 0, "away for {away} ms: it was replaced");
        assert_eq!((agreed(&mut world, 1000), world.lost_on(0)), (0, 0), "away for {away} ms");
    }
}

#[test]
fn a_primary_that_answers_before_another_was_promoted_stays() {
    let mut stayed = 0;
    for away in (850..1150).step_by(10) {
        let mut world = written(3);
        world.crash_server(0, true);
        world.run_for(away);
        world.start_server(0, Disk::Whole);
        let back = world.now;
        world.run_for(4000);
        let promoted = world.emitted.iter().find(|e| e.name == "+failover-state-wait-promotion").map(|e| e.at);
        let seen_up: Vec<u64> = world.emitted.iter().filter(|e| e.name == "-odown").map(|e| e.at).collect();
        match promoted {
            None => {
                stayed += 1;
                assert_eq!((agreed(&mut world, 20_000), world.lost_on(0)), (0, 0), "away for {away} ms");
            }
            // A connection is tried each second once it is down.
            Some(at) => {
                assert!(at < back + 1100 && seen_up.iter().all(|up| *up >= at), "away for {away} ms: {at} {seen_up:?}")
            }
        }
    }
    assert!(stayed > 3, "{stayed}");
}

#[test]
fn a_primary_that_comes_back_empty_is_replaced_by_one_with_the_data() {
    // Before it is found down, while votes are asked for, and after it was replaced.
    for away in [50, 300, 700, 1000, 1080, 1100, 1120, 1200, 3000] {
        let mut world = written(3);
        let (number, _) = *world.acknowledged.last().unwrap();
        world.crash_server(0, true);
        world.run_for(away);
        world.start_server(0, Disk::Lost);
        let back = world.now;
        let replaced = world.run_until_so(1500, |w| (1..3).any(|s| w.group.follows(s).is_none()));
        assert!(replaced, "away for {away} ms: nobody was promoted within 1.5 s of {back}");
        let primary = agreed(&mut world, 20_000);
        assert_ne!(primary, 0);
        keeps(&mut world, 0, number, &format!("away for {away} ms"));
    }
}

#[test]
fn an_elected_sentinel_that_dies_is_not_waited_for() {
    let mut world = written(3);
    let leader = |w: &World| w.emitted.iter().find(|e| e.name == "+elected-leader").map(|e| e.sentinel);
    (0..3).for_each(|node| _ = world.command(node, &["SENTINEL", "SIMULATE-FAILURE", "crash-after-election"]));
    world.crash_server(0, true);
    assert!(world.run_until_so(10_000, |w| leader(w).is_some()));
    let dead = leader(&world).unwrap();
    let others = (0..3).filter(|node| *node != dead);
    others.for_each(|node| _ = world.command(node, &["SENTINEL", "SIMULATE-FAILURE", "help"]));
    // Their votes for it would hold the others back for twice the time limit of a fail-over. It is back itself after a second.
    assert!(world.run_until_so(1500, |w| (1..3).any(|s| w.group.follows(s).is_none())), "nobody was promoted");
}

#[test]
fn a_primary_that_comes_back_with_an_old_file_is_replaced_by_one_with_the_data() {
    for away in [50, 300, 700, 1000, 1100, 1200, 3000] {
        let mut world = written(3);
        let (number, _) = *world.acknowledged.last().unwrap();
        world.crash_server(0, true);
        world.run_for(away);
        world.start_server(0, Disk::Old);
        let replaced = world.run_until_so(1500, |w| (1..3).any(|s| w.group.follows(s).is_none()));
        assert!(replaced, "away for {away} ms: nobody was promoted within 1.5 s");
        let primary = agreed(&mut world, 20_000);
        keeps(&mut world, primary, number, &format!("away for {away} ms"));
    }
}

#[test]
fn a_primary_with_a_file_older_than_its_history_is_replaced_by_one_with_the_data() {
    // Since the file was written the history has got a new name: by restarts, or by fail-overs.
    for (renamings, by_restart) in [(1, true), (2, true), (1, false), (2, false)] {
        let mut plan = Plan::quiet(3, 3);
        (plan.write_ms, plan.watched, plan.save_every_ms) = (5, true, 1_000_000);
        let mut world = settled(plan);
        let file = |world: &World, server: usize| {
            let server = &world.group.servers[server];
            let position = server.member().and_then(|member| member.position());
            DataFile { data: server.data, table: server.table, position }
        };
        let files = [0, 1, 2].map(|server| file(&world, server));
        for _ in 0..renamings {
            let primary = world.believed_primary();
            if by_restart {
                world.crash_server(primary, true);
                world.start_server(primary, Disk::Whole);
            } else {
                assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
            }
            world.run_for(5000);
            assert_eq!(agreed(&mut world, 10_000) == primary, by_restart);
        }
        let primary = world.believed_primary();
        let (number, _) = *world.acknowledged.last().unwrap();
        world.crash_server(primary, true);
        world.group.servers[primary].file = Some(files[primary]);
        world.run_for(100);
        world.start_server(primary, Disk::Old);
        let case = format!("{renamings} times, by restart: {by_restart}");
        let replaced = world.run_until_so(1500, |w| (0..3).any(|s| s != primary && w.group.follows(s).is_none()));
        assert!(replaced, "{case}: nobody was promoted within 1.5 s");
        let new = agreed(&mut world, 20_000);
        assert_ne!(new, primary, "{case}");
        keeps(&mut world, new, number, &case);
    }
}

#[test]
fn after_a_power_cut_a_replica_is_promoted_though_it_has_not_seen_the_primary_since() {
    let mut world = written(3);
    for server in 0..3 {
        world.crash_server(server, true);
    }
    world.servers[0].dead_for_good = true;
    world.run_for(300);
    for server in [1, 2] {
        world.start_server(server, Disk::Whole);
    }
    let new = agreed(&mut world, 5000);
    let (number, _) = *world.acknowledged.last().unwrap();
    assert!(world.writes_of(new).count() as u32 + 4 > number, "its file has everything");
}

#[test]
fn the_last_replica_is_promoted_when_the_new_primary_dies_at_once() {
    for later in [0, 5, 50, 500] {
        let mut world = written(3);
        world.crash_server(0, true);
        assert!(world.run_until_so(5000, |w| (1..3).any(|s| w.group.follows(s).is_none())));
        let first = world.group.follows(1).map_or(1, |_| 2);
        world.run_for(later);
        world.crash_server(first, true);
        assert_eq!(agreed(&mut world, 40_000), 3 - first, "{later} ms after its promotion");
    }
}

#[test]
fn an_empty_primary_is_accepted_where_no_replica_has_the_data() {
    let mut world = written(3);
    for server in 0..3 {
        world.crash_server(server, true);
    }
    world.run_for(350);
    for server in 0..3 {
        world.start_server(server, Disk::Lost);
    }
    world.run_for(30_000);
    assert_eq!(agreed(&mut world, 10_000), 0);
}

#[test]
fn an_old_primary_that_restarted_with_its_data_is_told_at_once() {
    let mut world = written(3);
    world.crash_server(0, true);
    let new = agreed(&mut world, 10_000);
    world.run_for(2000);
    world.start_server(0, Disk::Whole);
    assert!(world.run_until_so(1500, |w| w.group.follows(0) == Some(new)), "it still is a primary");
}

/// Processes stand still at random for up to 700 ms: one, those of a machine, all sentinels, or everything. None does so again at once.
fn stall_for(world: &mut World, rng: &mut base::rng::Rng, ms: u64) {
    let end = world.now + ms;
    while world.now < end {
        world.run_for(rng.below(1000));
        let (now, until) = (world.now, world.now + 100 + rng.below(601));
        let (machine, part) = (rng.below(3) as usize, rng.below(5));
        let stall = |stalls: bool, hung_until: &mut u64| {
            if stalls && *hung_until + 100 < now {
                *hung_until = until;
            }
        };
        for (i, server) in world.group.servers.iter_mut().enumerate() {
            stall(part == 4 || i == machine && part < 2, &mut server.hung_until);
        }
        for (i, sentinel) in world.nodes.iter_mut().enumerate() {
            stall(part >= 3 || i == machine && part > 0, &mut sentinel.hung_until);
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_hour_of_stalled_processes_leads_to_no_fail_over_and_hides_no_failure() {
    let mut world = settled(Plan::quiet(3, 3));
    let mut rng = base::rng::Rng::new(7);
    stall_for(&mut world, &mut rng, 3_600_000);
    no_violations(&world);
    let down: Vec<_> = world.emitted.iter().filter(|e| e.name == "+odown").collect();
    assert!(down.is_empty(), "{} times, first {:?}", down.len(), down.first());
    for _ in 0..20 {
        let mut world = settled(Plan::quiet(3, 3));
        stall_for(&mut world, &mut rng, 5000);
        let died = world.now;
        world.crash_server(0, false);
        stall_for(&mut world, &mut rng, 4000);
        no_violations(&world);
        let found = when(&world, "+odown", "master mymaster").expect("it is found down");
        // Two sentinels have to be awake for long enough.
        assert!(found < died + 3000, "after {} ms", found - died);
    }
}

#[test]
fn after_a_power_cut_the_data_of_replicas_outlives_an_empty_primary() {
    for disk in [Disk::Lost, Disk::Old] {
        for away in [100, 600, 3000] {
            let mut world = written(3);
            let (number, _) = *world.acknowledged.last().unwrap();
            (0..3).for_each(|server| world.crash_server(server, true));
            world.run_for(away);
            world.start_server(0, disk);
            for server in [1, 2] {
                world.start_server(server, Disk::Whole);
            }
            let primary = agreed(&mut world, 20_000);
            keeps(&mut world, primary, number, &format!("{disk:?}, away for {away} ms"));
        }
    }
}

#[test]
fn a_chosen_replica_that_dies_is_not_waited_for() {
    let mut world = written(3);
    world.crash_server(0, true);
    let chosen = |w: &World| {
        let event = w.emitted.iter().find(|e| e.name == "+failover-state-wait-promotion")?;
        (1..3).find(|server| event.text.contains(&format!("10.0.0.{}:", server + 1)))
    };
    assert!(world.run_until_so(10_000, |w| chosen(w).is_some()));
    let dead = chosen(&world).unwrap();
    world.crash_server(dead, true);
    let other = 3 - dead;
    assert!(world.run_until_so(3000, |w| w.group.follows(other).is_none()), "nobody was promoted in its place");
}
