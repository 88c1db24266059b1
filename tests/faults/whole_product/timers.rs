//! The short `quorum-failover-after` of a new group causes no more elections than a second does.
//!
//! Groups with different timers run side by side at full load, and each gets the same disturbances at the same moments.
//! `TIMERS_SECONDS` says for how long. `TIMERS_MS` adds further timers, whose elections are only printed.

use crate::support::groups::deployment::INIT_FAILOVER_AFTER_MS;
use crate::support::groups::shop::Running;
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{CLIENT_HOSTS, Site};
use resp::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REFERENCE_MS: u64 = 1000;
const CUT: Duration = Duration::from_millis(300);
const SYNC_MS: u64 = 500;
/// An election that a disturbance causes has begun after this time.
const AFTERMATH: Duration = Duration::from_millis(1500);

/// What no group should answer with an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disturbance {
    CutOfPrimary,
    CutOfReplica,
    SlowSyncOfPrimary,
    SlowSyncOfReplica,
    SlowSyncOfAll,
    Rewrites,
    FullSync,
}

impl Disturbance {
    /// The short ones come more often, also while the rewrites run.
    fn cycle() -> impl Iterator<Item = Self> {
        let short = [
            Self::CutOfPrimary,
            Self::SlowSyncOfPrimary,
            Self::CutOfReplica,
            Self::SlowSyncOfReplica,
            Self::CutOfPrimary,
            Self::SlowSyncOfAll,
        ];
        [&short[..], &[Self::Rewrites], &short, &short, &[Self::FullSync]].concat().into_iter().cycle()
    }
}

struct Contender<'a> {
    site: &'a Site,
    timer_ms: u64,
    load: Running,
    proxy: Proxy<'a>,
    /// For each cut of the primary, the time from its start to the reply to a write that was sent in it.
    pauses: Vec<Duration>,
    /// How often each machine had been a candidate at the last count.
    counted: [u64; 3],
    elections: BTreeMap<Disturbance, u64>,
}

impl<'a> Contender<'a> {
    fn start(site: &'a Site, timer_ms: u64) -> Self {
        site.settle();
        site.set_patience(Duration::from_millis(timer_ms));
        for host in site.machines() {
            site.disk(host).set("no-mirror", true);
        }
        let proxy = Proxy::start(site, CLIENT_HOSTS[0]);

        let words = format!(
            "benchmark -p {} -a {} -t set -r 300000 -d 200 -P 16 -n 2000000000 -q",
            base::machine::PROXY_PORT,
            site.secret("app.password")
        );
        let words: Vec<&str> = words.split(' ').collect();
        let load = Running::start(&mut site.command(CLIENT_HOSTS[0], &words), site.folder());

        let mut contender =
            Self { site, timer_ms, load, proxy, pauses: Vec::new(), counted: [0; 3], elections: BTreeMap::new() };
        contender.count_new_elections();
        contender
    }

    fn count_new_elections(&mut self) -> u64 {
        let before: u64 = self.counted.iter().sum();
        for (host, counted) in self.counted.iter_mut().enumerate() {
            let info = self.site.admin(host).text(&["INFO", "replication"]);
            *counted = info.lines().find_map(|line| line.strip_prefix("quorum_elections:")).unwrap().parse().unwrap();
        }
        self.counted.iter().sum::<u64>() - before
    }

    fn suffer(&mut self, disturbance: Disturbance) {
        let site = self.site;
        let primary = site.settle();
        let replica = (primary + 1) % 3;

        match disturbance {
            Disturbance::CutOfPrimary => {
                let mut session = self.proxy.session();
                let began = Instant::now();
                std::thread::scope(|scope| {
                    scope.spawn(|| site.net.interrupt(primary, CUT));
                    std::thread::sleep(CUT / 2);
                    session.call(&["INCR", "cuts"]);
                    self.pauses.push(began.elapsed());
                });
            }
            Disturbance::CutOfReplica => site.net.interrupt(replica, CUT),
            Disturbance::SlowSyncOfPrimary => site.disk(primary).delay_next_sync(SYNC_MS),
            Disturbance::SlowSyncOfReplica => site.disk(replica).delay_next_sync(SYNC_MS),
            Disturbance::SlowSyncOfAll => {
                for host in site.machines() {
                    site.disk(host).delay_next_sync(SYNC_MS);
                }
            }
            Disturbance::Rewrites => {
                for host in site.machines() {
                    site.admin(host).call(&["BGREWRITEAOF"]);
                }
            }
            Disturbance::FullSync => {
                site.switch_off(replica);
                std::fs::remove_dir_all(site.data_of(replica)).unwrap();
                site.switch_on(replica);
                self.counted[replica] = 0;
                site.settle();
                site.set_patience(Duration::from_millis(self.timer_ms));
            }
        }

        std::thread::sleep(AFTERMATH);
        site.settle();
        *self.elections.entry(disturbance).or_default() += self.count_new_elections();
        assert!(!self.load.has_ended(), "{}", self.load.printed());
    }

    fn total(&self) -> u64 {
        self.elections.values().sum()
    }
}

#[test]
#[ignore = "takes both cores for minutes"]
fn the_timer_of_a_new_group_causes_no_more_elections_than_a_second() {
    let seconds = std::env::var("TIMERS_SECONDS").map_or(300, |text| text.parse().unwrap());
    let further = std::env::var("TIMERS_MS").unwrap_or_default();
    let mut timers_ms = vec![INIT_FAILOVER_AFTER_MS, REFERENCE_MS];
    timers_ms.extend(further.split_whitespace().map(|ms| ms.parse::<u64>().unwrap()));

    let sites: Option<Vec<Site>> = timers_ms.iter().map(|_| Some(Site::init()?.with_faulty_disks().start())).collect();
    let Some(sites) = sites else { return };
    let mut contenders: Vec<Contender> =
        sites.iter().zip(timers_ms).map(|(site, timer_ms)| Contender::start(site, timer_ms)).collect();

    let began = Instant::now();
    let mut disturbances: BTreeMap<Disturbance, u64> = BTreeMap::new();
    for disturbance in Disturbance::cycle().take_while(|_| began.elapsed().as_secs() < seconds) {
        std::thread::scope(|scope| {
            for contender in &mut contenders {
                scope.spawn(move || contender.suffer(disturbance));
            }
        });
        *disturbances.entry(disturbance).or_default() += 1;
    }

    println!("disturbances: {disturbances:?}");
    for contender in &mut contenders {
        let keys = contender.proxy.session().call(&["DBSIZE"]);
        assert!(matches!(keys, Value::Int(10_000..)), "the load has written only {keys:?} keys");

        contender.pauses.sort();
        let pause = contender.pauses[contender.pauses.len() / 2];
        assert!(pause >= CUT, "the cuts delay no write");

        println!("{} ms: {} elections, {:?}", contender.timer_ms, contender.total(), contender.elections);
        println!("  a cut has usually paused the writes for {pause:.2?}");
    }
    assert!(contenders[0].total() <= contenders[1].total());
}
