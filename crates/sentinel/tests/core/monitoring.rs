//! Watching: links, discovery, what is believed of others.

use crate::bench::{Bench, MONITOR, OTHER};
use sentinel::{Action, Event, Reply};

fn healthy(text: &str) -> Bench {
    let mut bench = Bench::new(text);
    bench.healthy = true;
    for (link, _) in bench.connects() {
        bench.give(Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() });
    }
    bench
}

#[test]
fn a_link_introduces_itself_and_asks() {
    let text = format!(
        "{MONITOR}sentinel auth-user mymaster me\nsentinel auth-pass mymaster pw\nsentinel rename-command mymaster INFO TELL\n"
    );
    let mut bench = Bench::new(&text);
    let connects = bench.connects();
    assert_eq!(connects.iter().map(|(_, to)| to.as_str()).collect::<Vec<_>>(), ["10.0.0.1:6379", "10.0.0.1:6379"]);
    for (link, _) in &connects {
        bench.give(Event::LinkOpened { link: *link, local: "10.0.0.9".parse().unwrap() });
    }
    let id = bench.sentinel.id()[..8].to_owned();
    let on =
        |i: usize| bench.sent().into_iter().filter(|(l, _)| *l == connects[i].0).map(|(_, c)| c).collect::<Vec<_>>();
    let hello = format!("PUBLISH __sentinel__:hello 10.0.0.9,26379,{},0,mymaster,10.0.0.1,6379,0", bench.sentinel.id());
    assert_eq!(on(0), ["AUTH me pw", &format!("CLIENT SETNAME sentinel-{id}-cmd"), "TELL", "PING", &hello]);
    assert_eq!(on(1), ["AUTH me pw", &format!("CLIENT SETNAME sentinel-{id}-pubsub"), "SUBSCRIBE __sentinel__:hello"]);
}

#[test]
fn after_a_reset_the_primary_is_not_asked_for_its_replicas_at_once() {
    let mut bench = healthy(MONITOR);
    bench.run_for(1000);
    let before = bench.connects().len();
    bench.ask("SENTINEL RESET mymaster");
    bench.run_for(90);
    assert_eq!(bench.connects().len(), before);
    bench.run_for(20);
    assert_eq!(bench.connects().len(), before + 2);
}

fn watched(down_after: u64) -> Bench {
    healthy(&format!("{MONITOR}sentinel down-after-milliseconds mymaster {down_after}\n"))
}

#[test]
fn instances_are_pinged_as_often_as_down_after_asks_for() {
    for (down_after, pings_in_10_s) in
        [(50, 200), (100, 100), (500, 100), (1000, 100), (3000, 33), (10_000, 10), (30_000, 10)]
    {
        let mut bench = watched(down_after);
        let pings = |bench: &Bench| bench.sent().iter().filter(|(_, command)| command == "PING").count() as i64;
        bench.run_for(1000);
        let before = pings(&bench);
        bench.run_for(10_000);
        let found = pings(&bench) - before;
        assert!((found - pings_in_10_s).abs() <= pings_in_10_s / 20 + 1, "{down_after} ms: {found} PINGs in 10 s");
    }
}

#[test]
fn a_silent_primary_is_down_after_that_time_and_a_tenth_of_it() {
    for (down_after, late) in [(100, 100), (1000, 100), (5000, 500), (30_000, 1000)] {
        // Whenever the silence begins.
        for moment in (0..2000).step_by(137) {
            let mut bench = watched(down_after);
            bench.run_for(5000 + moment);
            bench.healthy = false;
            let is_down = |bench: &Bench| bench.events().iter().any(|event| event.starts_with("+sdown master"));
            bench.run_for(down_after - 1);
            assert!(!is_down(&bench), "{down_after} ms: too early");
            bench.run_for(late + 5);
            assert!(is_down(&bench), "{down_after} ms, silent after {moment} ms: not found");
        }
    }
}

#[test]
fn pings_without_an_answer_do_not_pile_up() {
    let mut bench = watched(10_000);
    bench.run_for(5000);
    bench.healthy = false;
    let before = bench.sent().len();
    bench.run_for(5000);
    let pings = bench.sent()[before..].iter().filter(|(_, command)| command == "PING").count();
    assert!((5..=11).contains(&pings), "{pings}");
}

#[test]
fn a_primary_that_refuses_is_tried_often_until_it_is_down_and_then_each_second() {
    let mut bench = watched(1000);
    bench.run_for(5000);
    bench.healthy = false;
    let mut refused = 0;
    let mut refuse_for = |bench: &mut Bench, ms: u64| {
        let before = bench.connects().len();
        for _ in 0..ms / 10 {
            // The first ones are the connections that there are.
            while let Some((link, _)) = bench.connects().into_iter().nth(refused) {
                refused += 1;
                bench.give(Event::LinkClosed { link, reason: "refused".into() });
            }
            bench.run_for(10);
        }
        // Each attempt is for both connections.
        (bench.connects().len() - before) / 2
    };
    let tries = refuse_for(&mut bench, 900);
    assert!((7..=10).contains(&tries), "{tries} tries in 900 ms");
    assert!(!bench.events().iter().any(|event| event.starts_with("+sdown")), "it may be back in time");
    refuse_for(&mut bench, 1000);
    let tries = refuse_for(&mut bench, 5000);
    assert!((4..=6).contains(&tries), "{tries} tries in 5 s");
}

#[test]
fn a_server_of_ours_is_told_who_watches_it_after_each_info() {
    let told = |info: &str| {
        let mut bench = Bench::new(MONITOR);
        bench.healthy = true;
        bench.info = format!("{}{info}", bench.info);
        for (link, _) in bench.connects() {
            bench.give(Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() });
        }
        bench.run_for(35_000);
        let hellos =
            bench.sent().into_iter().filter_map(|(_, c)| Some(c.strip_prefix("REPLCONF sentinel-hello ")?.to_owned()));
        hellos.collect::<Vec<_>>()
    };
    assert_eq!(told(""), [""; 0]);
    let hellos = told("rekindle_version:0.1.0\r\n");
    assert!(hellos.len() >= 3 && hellos.iter().all(|h| h.starts_with("10.0.0.9,26379,")), "{hellos:?}");
}

#[test]
fn a_reply_that_cannot_be_for_its_command_ends_the_connection() {
    let bulk = |text: &str| Reply::Bulk(text.as_bytes().to_vec());
    let status = || Reply::Status(b"OK".to_vec());
    for (command, wrong) in [
        ("INFO", vec![status(), Reply::Int(1), Reply::Array(Vec::new()), Reply::Null]),
        ("PING", vec![bulk("role:master\r\n"), Reply::Int(1), Reply::Array(Vec::new())]),
        ("PUBLISH", vec![bulk("role:master\r\n"), status(), Reply::Null]),
    ] {
        for reply in wrong {
            let mut bench = Bench::new(MONITOR);
            let link = bench.connects()[0].0;
            bench.give(Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() });
            // What was sent before has good answers.
            let closed = |bench: &Bench| bench.actions.contains(&Action::Close { link });
            let sent: Vec<String> = bench.sent().into_iter().filter(|(l, _)| *l == link).map(|(_, c)| c).collect();
            let at = sent.iter().position(|c| c.starts_with(command)).expect("it is among the first");
            for before in &sent[..at] {
                let good = match before.split(' ').next() {
                    Some("INFO") => bulk("role:master\r\n"),
                    Some("PUBLISH") => Reply::Int(1),
                    _ => status(),
                };
                bench.give(Event::Received { link, reply: good });
            }
            assert!(!closed(&bench), "{command}");
            bench.give(Event::Received { link, reply: reply.clone() });
            assert!(closed(&bench), "{reply:?} for {command}");
        }
    }
}

#[test]
fn a_server_that_refuses_the_subscription_counts_as_disconnected() {
    let mut bench = Bench::new(MONITOR);
    let connects = bench.connects();
    for (link, _) in &connects {
        bench.give(Event::LinkOpened { link: *link, local: "10.0.0.9".parse().unwrap() });
    }
    let refusal = || Reply::Error(b"NOAUTH Authentication required.".to_vec());
    bench.give(Event::Received { link: connects[1].0, reply: refusal() });
    bench.give(Event::Received { link: connects[1].0, reply: refusal() });
    assert!(bench.actions.contains(&Action::Close { link: connects[1].0 }));
    let master = bench.ask("SENTINEL MASTER mymaster");
    assert_eq!(Bench::field(&master, "flags").as_deref(), Some("master,disconnected"));
    // It is tried again, each second.
    bench.run_for(1100);
    assert_eq!(bench.connects().len(), 3);
}

#[test]
fn replicas_and_sentinels_are_found_and_saved() {
    let mut bench = healthy(MONITOR);
    bench.info += "slave0:ip=10.0.0.2,port=6379,state=online,offset=1,lag=0\r\nslave1:10.0.0.3,6379,online\r\n";
    bench.run_for(2000);
    assert_eq!(bench.hello(OTHER, "10.0.1.2", 0, "10.0.0.1,6379", 0), Reply::Int(1));
    let events = bench.events();
    for event in [
        "+monitor master mymaster 10.0.0.1 6379 quorum 2".into(),
        "+slave slave 10.0.0.2:6379 10.0.0.2 6379 @ mymaster 10.0.0.1 6379".into(),
        "+slave slave 10.0.0.3:6379 10.0.0.3 6379 @ mymaster 10.0.0.1 6379".into(),
        format!("+sentinel sentinel {OTHER} 10.0.1.2 26379 @ mymaster 10.0.0.1 6379"),
    ] {
        assert!(events.contains(&event), "{event}: {events:#?}");
    }
    let saved = bench.saved();
    assert!(saved.contains("sentinel known-replica mymaster 10.0.0.2 6379\n"));
    assert!(saved.contains(&format!("sentinel known-sentinel mymaster 10.0.1.2 26379 {OTHER}\n")));
}

/// What the old primary would acknowledge while the new one is being promoted would be lost.
#[test]
fn writers_wait_until_the_replica_is_promoted_or_the_primary_is_reset() {
    let mut bench = healthy(&format!(
        "{MONITOR}sentinel down-after-milliseconds mymaster 2000\nsentinel known-replica mymaster 10.0.0.2 6379\n"
    ));
    bench.info += "master_repl_offset:10\r\nslave0:ip=10.0.0.2,port=6379,state=online,offset=10,lag=0\r\n";
    bench.replica_infos.push(format!(
        "run_id:{}\r\nrole:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nmaster_link_status:up\r\nslave_priority:100\r\nslave_repl_offset:10\r\n",
        "2".repeat(40)
    ));
    bench.run_for(12_000);
    assert_eq!(Bench::word(&bench.ask("SENTINEL FAILOVER mymaster")), "OK");
    bench.run_for(3000);
    let sent: Vec<String> = bench.sent().into_iter().map(|(_, command)| command).collect();
    assert!(sent.iter().any(|command| command.eq_ignore_ascii_case("SLAVEOF NO ONE")), "{sent:#?}");
    assert!(sent.iter().filter(|command| *command == "CLIENT PAUSE 1000 WRITE").count() > 3, "{sent:#?}");
    assert!(!sent.iter().any(|command| command == "CLIENT UNPAUSE"));
    bench.ask("SENTINEL RESET mymaster");
    assert!(bench.sent().iter().any(|(_, command)| command == "CLIENT UNPAUSE"));
}

#[test]
fn a_primary_gets_time_to_hear_its_replicas_which_acknowledge_once_a_second() {
    for (down_after, limit) in [(1000, 1500), (6000, 3000), (60_000, 5000)] {
        let mut bench = healthy(&format!(
            "{}sentinel down-after-milliseconds mymaster {down_after}\nsentinel known-replica mymaster 10.0.0.2 6379\n",
            MONITOR.replace(" 2\n", " 1\n")
        ));
        bench.replica_infos.push("role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\n".into());
        bench.run_for(12_000);
        bench.send("SENTINEL FAILOVER mymaster COORDINATED");
        bench.run_for(1000);
        let expected = format!("FAILOVER TO 10.0.0.2 6379 TIMEOUT {limit}");
        assert!(bench.sent().iter().any(|(_, command)| *command == expected), "{expected}: {:#?}", bench.sent());
    }
}

/// A replica that is about to copy the primary may still tell the offset that it had in another history.
#[test]
fn replicas_are_compared_by_offset_only_within_one_history() {
    let [own, before, other] = ["a", "b", "c"].map(|digit| digit.repeat(40));
    // Of two replicas: the history, the one before and where it ends, the offset, for how long there has been no primary. The first is best.
    let same = (&own, (&other, 1), 5, 0);
    for (best, second) in [
        (same, (&other, (&other, 1), 900, 0)),
        (same, (&before, (&other, 1), 900, 0)),
        ((&before, (&other, 1), 5, 0), (&other, (&other, 1), 900, 0)),
        ((&own, (&other, 1), 6, 0), same),
        // One that goes on from the primary's, and one that left it long ago.
        ((&other, (&own, 11), 12, 0), same),
        (same, (&other, (&own, 4), 900, 0)),
        // It has only what it had saved.
        (same, (&own, (&other, 1), 900, -1)),
    ] {
        for (first, last) in [(best, second), (second, best)] {
            let mut bench = healthy(&format!(
                "{}sentinel known-replica mymaster 10.0.0.2 6379\nsentinel known-replica mymaster 10.0.0.3 6379\n",
                MONITOR.replace(" 2\n", " 1\n")
            ));
            bench.info += &format!(
                "master_replid:{own}\r\nmaster_replid2:{before}\r\nmaster_repl_offset:10\r\nsecond_repl_offset:3\r\n"
            );
            for (replid, (replid2, end), offset, down_s) in [first, last] {
                bench.replica_infos.push(format!(
                    "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nslave_repl_offset:{offset}\r\n\
                     master_replid:{replid}\r\nmaster_replid2:{replid2}\r\nsecond_repl_offset:{end}\r\n\
                     master_link_down_since_seconds:{down_s}\r\n"
                ));
            }
            bench.run_for(12_000);
            assert_eq!(Bench::word(&bench.ask("SENTINEL FAILOVER mymaster")), "OK");
            bench.run_for(1000);
            let events = bench.events();
            let chosen = events.iter().find_map(|event| event.strip_prefix("+selected-slave slave "));
            let expected = if first == best { "10.0.0.2" } else { "10.0.0.3" };
            assert!(chosen.is_some_and(|chosen| chosen.starts_with(expected)), "{first:?} {last:?} {events:#?}");
        }
    }
}

#[test]
fn a_newer_configuration_is_taken_and_an_older_one_is_not() {
    let mut bench = healthy(&format!(
        "{MONITOR}sentinel known-replica mymaster 10.0.0.2 6379\nsentinel client-reconfig-script mymaster /s\n"
    ));
    bench.hello(OTHER, "10.0.1.2", 3, "10.0.0.2,6379", 3);
    assert_eq!(Bench::words(&bench.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")), ["10.0.0.2", "6379"]);
    let events = bench.events();
    let at = |e: &str| events.iter().position(|x| x == e).unwrap_or_else(|| panic!("{e}: {events:#?}"));
    let update = at(&format!("+config-update-from sentinel {OTHER} 10.0.1.2 26379 @ mymaster 10.0.0.1 6379"));
    assert!(at("+new-epoch 3") < update);
    assert!(update < at("+switch-master mymaster 10.0.0.1 6379 10.0.0.2 6379"));
    at("+slave slave 10.0.0.1:6379 10.0.0.1 6379 @ mymaster 10.0.0.2 6379");
    let script = bench
        .actions
        .iter()
        .find_map(|a| if let Action::RunScript { argv, .. } = a { Some(argv.join(" ")) } else { None });
    assert_eq!(script.as_deref(), Some("/s mymaster observer start 10.0.0.1 6379 10.0.0.2 6379"));
    bench.hello(OTHER, "10.0.1.2", 3, "10.0.0.1,6379", 2);
    assert_eq!(Bench::words(&bench.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")), ["10.0.0.2", "6379"]);
    let saved = bench.saved();
    for line in [
        "sentinel monitor mymaster 10.0.0.2 6379 2",
        "sentinel config-epoch mymaster 3",
        "sentinel known-replica mymaster 10.0.0.1 6379",
    ] {
        assert!(saved.lines().any(|l| l == line), "{line}: {saved}");
    }
}

#[test]
fn invented_sentinels_count_no_longer_than_they_are_heard() {
    let known = format!("{MONITOR}sentinel known-sentinel mymaster 10.0.1.2 26379 {OTHER}\n");
    let mut bench = Bench::new(&known);
    bench.healthy = true;
    bench.run_for(1000);
    for n in 1..=6 {
        let run_id = n.to_string().repeat(40);
        bench.ask(&format!("PUBLISH __sentinel__:hello 10.9.0.{n},26379,{run_id},0,mymaster,10.0.0.1,6379,0"));
    }
    let real = "b".repeat(40);
    bench.hello(&real, "10.0.1.3", 0, "10.0.0.1,6379", 0);
    assert_eq!(bench.sentinel.views()[0].sentinels, 8);
    bench.run_for(10_500);
    assert_eq!(bench.sentinel.views()[0].sentinels, 2, "the one from the file and the one that was reached are left");
    let saved = bench.saved();
    assert!(saved.contains(&format!("10.0.1.3 26379 {real}\n")) && !saved.contains("10.9.0."), "{saved}");
}

#[test]
fn a_sentinel_that_cannot_be_reached_counts_once_it_was_heard_for_long() {
    let mut bench = healthy(MONITOR);
    let hello = |host: &str, run_id: &str| {
        format!("PUBLISH __sentinel__:hello {host},26379,{run_id},0,mymaster,10.0.0.1,6379,0")
    };
    let peers = ["a", "b"].map(|digit| digit.repeat(40));
    for _ in 0..17 {
        for (n, run_id) in peers.iter().enumerate() {
            _ = bench.ask(&hello(&format!("10.0.1.{n}"), run_id));
        }
        bench.run_for(2000);
    }
    let sentinels = |bench: &Bench| bench.sentinel.views()[0].sentinels;
    bench.run_for(60_000);
    assert_eq!(sentinels(&bench), 2, "a minority does not take itself for all");
    // Nor does a message about one that is silent change that: another one at its address, itself at another.
    bench.ask(&hello("10.0.1.0", &"c".repeat(40)));
    bench.ask(&hello("10.0.9.9", &peers[1]));
    bench.run_for(60_000);
    assert_eq!(sentinels(&bench), 2);
}

#[test]
fn a_forged_epoch_ends_no_election() {
    let ask = |bench: &mut Bench, epoch: u64| {
        Bench::words(&bench.ask(&format!("SENTINEL IS-MASTER-DOWN-BY-ADDR 10.0.0.1 6379 {epoch} {OTHER}"))).join(" ")
    };
    for forged in [1 << 32, 1 << 40, 1 << 48, (1 << 62) - 1, 1 << 62, 1 << 63, u64::MAX] {
        let mut bench = healthy(MONITOR);
        for _ in 0..100 {
            bench.hello(OTHER, "10.0.1.2", forged, "10.0.0.1,6379", forged);
        }
        let next = bench.sentinel.current_epoch() + 1;
        assert!(next < 1 << 50, "no message takes us near the end of the range: {next}");
        assert_eq!(ask(&mut bench, next), format!("0 {OTHER} {next}"));
        // It starts again with what it has saved.
        let mut again = Bench::new(&bench.saved());
        assert_eq!(again.sentinel.current_epoch(), next);
        assert_eq!(ask(&mut again, next + 1), format!("0 {OTHER} {}", next + 1));
    }
}

#[test]
fn a_new_sentinel_comes_up_to_forged_epochs_in_leaps() {
    let mut bench = healthy(MONITOR);
    let far = 5 << 40;
    for leaps in 1..=5 {
        bench.hello(OTHER, "10.0.1.2", far, "10.0.0.2,6379", far);
        assert_eq!(bench.sentinel.current_epoch(), leaps << 40);
        bench.now += 1000;
    }
    bench.hello(OTHER, "10.0.1.2", far, "10.0.0.2,6379", far);
    assert_eq!(bench.sentinel.views()[0].host, "10.0.0.2", "and then takes the group's configuration");
}

#[test]
fn an_impossible_hello_is_refused_and_logged() {
    let mut bench = healthy(MONITOR);
    let before = bench.sentinel.views();
    bench.hello(OTHER, "10.0.1.2", u64::MAX, "10.0.0.2,6379", 1);
    assert!(
        bench.events().iter().any(|e| e.starts_with("-refused hello with an impossible epoch")),
        "{:?}",
        bench.events()
    );
    bench.now += 1500;
    bench.hello(OTHER, "local host".replace(' ', "\u{1}").as_str(), 1, "10.0.0.2,6379", 1);
    assert!(bench.events().iter().any(|e| e.starts_with("-refused hello with an impossible address")));
    bench.now += 1500;
    // Names are not resolved unless the user wants it.
    bench.hello(OTHER, "somewhere", 1, "10.0.0.2,6379", 1);
    assert_eq!(bench.sentinel.views()[0].sentinels, before[0].sentinels);
    assert_eq!(bench.sentinel.views()[0].host, "10.0.0.1");
    // Of a flood of refusals one line a second is logged.
    let logged = bench.events().len();
    for _ in 0..100 {
        bench.hello(OTHER, "10.0.1.2", u64::MAX, "10.0.0.2,6379", 1);
    }
    assert!(bench.events().len() <= logged + 1);
}

#[test]
fn a_sentinel_that_moves_or_is_replaced_is_counted_once() {
    let mut bench = healthy(MONITOR);
    bench.hello(OTHER, "10.0.1.2", 0, "10.0.0.1,6379", 0);
    bench.hello(OTHER, "10.0.1.3", 0, "10.0.0.1,6379", 0);
    assert_eq!(bench.sentinel.views()[0].sentinels, 1);
    assert!(bench.events().contains(&format!(
        "+sentinel-address-switch master mymaster 10.0.0.1 6379 ip 10.0.1.3 port 26379 for {OTHER}"
    )));
    // Another run id at the same place: the old one is gone.
    bench.hello(&"c".repeat(40), "10.0.1.3", 0, "10.0.0.1,6379", 0);
    assert_eq!(bench.sentinel.views()[0].sentinels, 1);
    assert!(
        bench
            .events()
            .contains(&format!("+sentinel-invalid-addr sentinel {OTHER} 10.0.1.3 26379 @ mymaster 10.0.0.1 6379"))
    );
}

#[test]
fn a_restarted_primary_that_loads_for_too_long_is_down() {
    let mut bench = healthy(&format!(
        "{MONITOR}sentinel master-reboot-down-after-period mymaster 2000\nsentinel down-after-milliseconds mymaster 1000\n"
    ));
    bench.run_for(1000);
    bench.info = bench.info.replace(&"1".repeat(40), &"2".repeat(40));
    // It answers, but it loads.
    bench.pong = Reply::Error(b"LOADING Redis is loading the dataset in memory".to_vec());
    bench.run_for(1900);
    assert!(bench.events().contains(&"+reboot master mymaster 10.0.0.1 6379".into()), "{:?}", bench.events());
    assert!(!bench.sentinel.views()[0].s_down);
    bench.run_for(2500);
    let master = bench.ask("SENTINEL MASTER mymaster");
    let flags = Bench::field(&master, "flags").unwrap();
    assert!(flags.starts_with("s_down,master") && flags.ends_with("master_reboot"), "{flags}");
}

#[test]
fn a_primary_that_says_it_is_a_replica_is_down_in_the_end() {
    let mut bench = healthy(&format!("{MONITOR}sentinel down-after-milliseconds mymaster 1000\n"));
    bench.ask("SENTINEL DEBUG info-period 1000");
    bench.run_for(2000);
    bench.info = bench.info.replace("role:master", "role:slave\r\nmaster_host:10.0.0.7\r\nmaster_port:6379");
    bench.run_for(3500);
    assert!(!bench.sentinel.views()[0].s_down);
    bench.run_for(1500);
    assert!(bench.sentinel.views()[0].s_down, "{:?}", bench.events());
    assert!(bench.events().contains(&"-role-change master mymaster 10.0.0.1 6379 new reported role is slave".into()));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_hundred_primaries_cost_what_their_periods_say() {
    let mut text = String::new();
    for i in 1..=100 {
        text += &format!("sentinel monitor p{i} 10.1.{i}.1 6379 2\n");
        for replica in 2..=3 {
            text += &format!("sentinel known-replica p{i} 10.1.{i}.{replica} 6379\n");
        }
        for (n, id) in ["a", "b"].iter().enumerate() {
            text += &format!("sentinel known-sentinel p{i} 10.0.1.{n} 26379 {}\n", id.repeat(40));
        }
    }
    let mut bench = healthy(&text);
    assert_eq!(bench.connects().len(), 100 * 3 * 2 + 2, "two links for each server, one for each sentinel");
    bench.run_for(10_000);
    bench.actions.clear();
    let begin = std::time::Instant::now();
    bench.run_for(20_000);
    let took = begin.elapsed();
    let sent = bench.sent();
    let per_second = |name: &str| sent.iter().filter(|(_, c)| c.starts_with(name)).count() as f64 / 20.0;
    // All answer at once here, so a period is a period; each replica says that it is a primary, so it is asked each second.
    for (name, expected) in [("PING", 302.0), ("PUBLISH", 250.0)] {
        let found = per_second(name);
        assert!((found / expected - 1.0).abs() < 0.05, "{name}: {found} a second, {expected} expected");
    }
    eprintln!("{} commands in 20 s of simulated time took {took:?}", sent.len());
}
