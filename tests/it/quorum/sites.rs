//! A standby site with real servers, 30 ms and 5 MB/s away. With `SWITCH_PAUSE_MS`, a switch may pause the writes for at most so long.

mod empty_site;
mod full_link;
mod promotions;
mod proxies;

use crate::support::client::{encoded, text};
use crate::support::data::Random;
use crate::support::groups::sites::{FAR, MAIN, Sites};
use crate::support::load::{Load, Pace, Reconnecting};
use crate::support::monitoring::get_with;
use crate::support::{Client, PATIENCE, free_port, ours, program, wait_until};
use resp::Value;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

impl Sites {
    fn number(&self, machine: usize, field: &str) -> u64 {
        self.shop.info(machine, field).parse().unwrap_or(0)
    }

    /// The full syncs that a server has given to the machines of the other site.
    fn copies_sent(&self, machine: usize) -> usize {
        let (log, others) = (self.shop.log(machine), if MAIN.contains(&machine) { FAR } else { MAIN });
        let count = |other| log.matches(&format!("Full resync requested by replica {}", self.shop.host(other))).count();
        others.map(count).iter().sum()
    }

    /// Waits until these standbys have all that the primary has now, and returns the one that follows the primary.
    fn await_standbys(&self, standbys: [usize; 3]) -> usize {
        let primary = self.shop.primary();
        let offset = self.number(primary, "master_repl_offset");
        let follows_primary =
            |machine: &usize| self.number(*machine, "master_port") == u64::from(self.shop.port(primary));
        let has_all = |machine: &usize| {
            self.number(*machine, "slave_repl_offset") >= offset && self.number(*machine, "site_complete_until_ms") > 0
        };
        wait_until(PATIENCE, || {
            standbys.iter().all(has_all) && standbys.into_iter().filter(follows_primary).count() == 1
        });
        standbys.into_iter().find(follows_primary).unwrap()
    }

    /// Runs `work` while an application writes about 600 kB/s that do not compress, through a machine.
    /// Returns the longest time between two of its acknowledged writes, none of which may be lost.
    fn under_load(&self, machine: usize, work: impl FnOnce()) -> Duration {
        let port = self.shop.port(machine) + 1;
        let password = self.shop.read("app.password");
        let mut client = Reconnecting::new(move |_| {
            let mut connection = Client::tcp(port).unwrap();
            connection.ok(&["AUTH", "app", &password]);
            Some(connection)
        });

        let mut random = Random::new(1);
        let mut highest = 0;
        let load = Load::start(Pace::PauseMs(20), move |_| {
            let value: Vec<u8> = (0..16_000).map(|_| random.below(256) as u8).collect();
            let reply = client.exchange(|connection| {
                connection.raw(&encoded(&[b"SET", b"filler", &value]))?;
                connection.try_reply()?;
                connection.try_call(&["INCR", "count"])
            })?;

            let Value::Int(count) = reply else { panic!("INCR gave {reply:?}") };
            assert!(count > highest, "an acknowledged write is lost");
            highest = count;
            Ok(1)
        });

        let record = load.during(|_| work());
        assert!(record.writes > 0, "no write was acknowledged");
        record.longest_pause()
    }

    /// The bytes that leave the site main while its stream grows by 1 MB, as a multiple of that stream.
    fn measure_copies(&self) -> f64 {
        let mark = || {
            self.await_standbys(FAR);
            (self.link.state.out_of[0].sent_bytes.load(Relaxed), self.number(0, "master_repl_offset"))
        };
        let before = mark();
        self.under_load(0, || wait_until(PATIENCE, || self.number(0, "master_repl_offset") > before.1 + 1_000_000));
        let after = mark();
        (after.0 - before.0) as f64 / (after.1 - before.1) as f64
    }
}

fn unix_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn one_copy_crosses_the_link_and_a_switch_under_load_loses_nothing() {
    let mut sites = Sites::found();
    let holder = sites.await_standbys(FAR);
    let crosses = |line: &&str| line.contains(&format!("port={},", sites.shop.port(holder)));
    let replicas = text(&sites.shop.admin(0).call(&["INFO", "replication"]));
    let compressed: Vec<&str> = replicas.lines().filter(|line| line.contains("compression=zstd")).collect();
    assert!(compressed.len() == 1 && crosses(&compressed[0]), "{replicas}");
    for machine in FAR {
        let mut app = sites.shop.app(machine);
        app.ok(&["SET", "from", &machine.to_string()]);
        assert_eq!(text(&app.call(&["GET", "from"])), machine.to_string());
    }
    let copies = sites.measure_copies();

    sites.shop.kill(holder);
    sites.shop.run(&["group", "switch", "moon"]).expect(1, &["no machine is in the site 'moon'", "far and main"]);
    wait_until(PATIENCE, || sites.shop.info(0, "site_standby0").contains("up=2"));
    assert!(text(&sites.shop.admin(0).call(&["FAILOVER", "SITE", "far"])).contains("needs 3 running members"));
    sites.start(&[holder]);
    let copies = copies.max(sites.measure_copies());
    assert!((0.9..=1.1).contains(&copies) && sites.copies_sent(0) == 1, "{copies}");
    sites.shop.run(&["group", "failover", &sites.shop.host(3)]).expect(1, &["rekindle group switch far"]);

    let mut pause = Duration::ZERO;
    for (site, standbys) in [("far", MAIN), ("main", FAR)] {
        pause = pause.max(sites.under_load(1, || {
            sites.shop.run(&["group", "switch", site]).expect(0, &[&format!("{site} is the active site now")]);
            let verdict = sites.shop.run(&["group"]).printed;
            assert!(!verdict.contains("critical"), "{verdict}");
            sites.await_standbys(standbys);
        }));
    }
    assert_eq!((0..6).map(|machine| sites.copies_sent(machine)).sum::<usize>(), 1);
    println!("{copies:.3} copies cross the link, and a switch pauses the writes for {pause:.0?}");
    if let Ok(limit) = std::env::var("SWITCH_PAUSE_MS") {
        assert!(pause <= Duration::from_millis(limit.parse().unwrap()), "{pause:?}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_disaster_and_the_way_back_take_two_commands_and_one_full_copy() {
    let mut sites = Sites::found();
    let metrics = |sites: &Sites, machine: usize| {
        let header = format!("Authorization: Bearer {}\r\n", sites.shop.read("admin.token"));
        get_with(sites.shop.port(machine) + 2, "/metrics", &header).1
    };
    wait_until(PATIENCE, || metrics(&sites, 0).contains("\nrekindle_site_lag_seconds{site=\"far\"} 0."));
    sites.shop.run(&["group", "recover", "--yes"]).expect(0, &["nothing to recover"]);
    sites.shop.run(&["group", "recover", &sites.shop.host(3), "--yes"]).expect(1, &["rekindle group switch far"]);
    sites.shop.app(0).ok(&["SET", "early", "1"]);
    let early_ms = unix_ms();
    wait_until(PATIENCE, || FAR.iter().any(|machine| sites.number(*machine, "site_complete_until_ms") > early_ms));

    // The old site keeps taking writes without its link.
    sites.link.state.is_cut.store(true, Relaxed);
    sites.shop.app(0).ok(&["SET", "late", "1"]);
    let late_ms = unix_ms();
    sites.shop.run(&["group", "failover", &sites.shop.host(1)]).expect(0, &[]);
    assert!(metrics(&sites, 1).contains("\nrekindle_site_lag_seconds{site=\"far\"} +Inf\n"));
    MAIN.into_iter().for_each(|machine| sites.shop.kill(machine));
    sites.shop.run_until(&["group"], 2, &["the active site does not answer", "all writes that are older than"]);
    let printed = sites
        .shop
        .run(&["group", "recover", "--yes"])
        .expect(0, &["far is the active site now", "group switch main"])
        .printed;
    let named = printed.split("acknowledged before ").nth(1).and_then(|rest| rest.split(',').next()).unwrap();
    let named_ms = named.parse::<jiff::Timestamp>().unwrap().as_millisecond() as u64;
    assert!((early_ms..=late_ms).contains(&named_ms), "{printed}");
    let mut app = sites.shop.app(3);
    assert_eq!(["early", "late"].map(|key| app.call(&["EXISTS", key])), [1, 0].map(Value::Int));
    app.ok(&["SET", "meanwhile", "1"]);

    sites.link.state.is_cut.store(false, Relaxed);
    sites.start(&MAIN);
    sites.await_standbys(MAIN);
    sites.shop.run(&["group", "switch", "main"]).expect(0, &["main is the active site now"]);
    assert_eq!(["meanwhile", "late"].map(|key| sites.shop.app(0).call(&["EXISTS", key])), [1, 0].map(Value::Int));
    assert_eq!(FAR.map(|machine| sites.copies_sent(machine)).iter().sum::<usize>(), 1);
    let kept = ours(&["--dir", &sites.shop.file(0, "data"), "--dbfilename", "dump.rdb.kept-1-1", "--save", ""]);
    assert!(sites.shop.info(0, "kept_copies") == "1" && kept.info("db0").starts_with("keys=3"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_link_that_flaps_or_carries_garbage_never_stops_the_active_site() {
    let sites = Sites::found();
    sites.under_load(0, || {
        for (flag, seconds) in [(&sites.link.state.is_garbling, 10), (&sites.link.state.is_cut, 3)].repeat(2) {
            flag.store(true, Relaxed);
            std::thread::sleep(Duration::from_secs(seconds));
            flag.store(false, Relaxed);
        }
    });
    sites.await_standbys(FAR);
    let digests: Vec<String> = (0..6).map(|machine| text(&sites.shop.admin(machine).call(&["GET", "count"]))).collect();
    assert!(digests.iter().all(|count| *count == digests[0]), "{digests:?}");
    assert!(MAIN.iter().all(|machine| sites.number(*machine, "quorum_promised_epoch") == 1));
}

#[test]
fn a_cluster_and_a_bad_name_refuse_the_option() {
    for (options, cause) in [("--site far --cluster-enabled yes", "archive"), ("--site a,b", "letters, digits")] {
        let folder = crate::support::Folder::new();
        let mut command = std::process::Command::new(program());
        command
            .args(["server", "--port", &free_port().to_string()])
            .args(options.split(' '))
            .current_dir(folder.path());
        crate::support::groups::shop::Running::start(&mut command, &folder).finish().expect(1, &[cause]);
    }
}

/// This is how a restore after a total loss begins. The servers' own choice would be five, as with a `group` line of five machines.
#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_that_is_founded_with_its_standby_has_the_voters_of_one_site() {
    let mut sites = Sites::found();
    (0..6).for_each(|machine| sites.shop.lose_disk(machine));
    let line = |machine| std::fs::read_to_string(sites.shop.file(machine, "rekindle.conf")).unwrap();
    let all = line(3).lines().find(|line| line.starts_with("group ")).unwrap().to_owned();
    for machine in MAIN {
        let text: Vec<String> = line(machine)
            .lines()
            .map(|line| if line.starts_with("group ") { all.clone() } else { line.into() })
            .collect();
        std::fs::write(sites.shop.file(machine, "rekindle.conf"), text.join("\n")).unwrap();
    }
    sites.start(&[MAIN, FAR].concat());
    sites.shop.run(&["group", "found"]).expect(0, &["Founded"]);
    assert_eq!(text(&sites.shop.admin(0).call(&["CONFIG", "GET", "quorum-voters"]).elements()[1]), "3");
    sites.await_standbys(FAR);
    sites.shop.run(&["group", "switch", "far"]).expect(0, &["far is the active site now"]);
    sites.shop.app(3).ok(&["SET", "after", "1"]);
}
