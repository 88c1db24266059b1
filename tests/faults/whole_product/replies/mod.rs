//! Each reply reaches its own request, through resets, cuts and failovers of a group from `rekindle init`.
//!
//! `KNOWN_REPLIES` says how many replies each test checks. With `--nocapture` the tests print their figures.

mod conversation;

use crate::support::Client;
use crate::support::client::{bulk, is_closing};
use crate::support::hosts::net::ip;
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{APP_PORT, CLIENT_HOSTS, Site, wait_for};
use crate::support::waiting::{SILENCE_LIMIT, StopAtEnd};
use base::rng::Rng;
use conversation::{Conversation, End};
use resp::Value;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::sleep;
use std::time::{Duration, Instant};

const PROXY_HOST: usize = CLIENT_HOSTS[0];
/// How many clients use the proxy. One more uses the `primary-port` of each machine.
const PROXY_CLIENTS: usize = 6;
/// Each test causes each fault at least once.
const FAULTS: [Fault; 12] = {
    use Fault::*;
    [
        ResetProxy,
        ResetReplica,
        ResetProxy,
        KillPrimary,
        ResetProxy,
        CutProxyOff,
        ResetProxy,
        PlannedFailover,
        ResetProxy,
        ResetReplica,
        ResetProxy,
        CutPrimaryOff,
    ]
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The connections between the proxy and the primary are reset.
    ResetProxy,
    ResetReplica,
    CutProxyOff,
    CutPrimaryOff,
    KillPrimary,
    PlannedFailover,
}

/// What the clients have seen.
#[derive(Debug, Default)]
struct Tally {
    replies: AtomicU64,
    conversations: AtomicU64,
    wrong: Mutex<Vec<String>>,
}

struct Run<'a> {
    site: &'a Site,
    proxy: Proxy<'a>,
    tally: Tally,
    is_over: AtomicBool,
}

impl Run<'_> {
    /// Connects to the `primary-port` of a machine, or else to the proxy.
    fn connect(&self, machine: Option<usize>) -> io::Result<Client> {
        let password = self.site.secret("app.password");
        let client = match machine {
            Some(host) => self.site.log_in(host, APP_PORT, ("app", &password))?,
            None => self.proxy.try_session()?,
        };
        client.set_limit(SILENCE_LIMIT);
        Ok(client)
    }

    /// A client whose connection is closed cannot know its data, so it begins another conversation.
    fn converse(&self, machine: Option<usize>) {
        while !self.is_over.load(Relaxed) {
            let begin = |client| Conversation::begin(client, self.tally.conversations.fetch_add(1, Relaxed));
            match self.connect(machine).and_then(begin) {
                Ok(conversation) => self.follow(conversation),
                Err(_) => sleep(Duration::from_millis(50)),
            }
        }
    }

    fn follow(&self, mut conversation: Conversation) {
        while !self.is_over.load(Relaxed) {
            let wrong = match conversation.exchange() {
                Ok(count) => {
                    self.tally.replies.fetch_add(count, Relaxed);
                    continue;
                }
                Err(End::Closed(error)) if is_closing(error.kind()) => return,
                Err(End::Closed(error)) => format!("no reply: {error}"),
                // A relay that finds no primary says so, and closes the connection.
                Err(End::Wrong(_, _, Value::Error(error)))
                    if error.starts_with(b"MASTERDOWN") && conversation.is_over() =>
                {
                    return;
                }
                Err(End::Wrong(request, expected, reply)) => {
                    format!("{request} gets {} for {}", shown(&reply), shown(&expected))
                }
            };
            return self.tally.wrong.lock().unwrap().push(wrong);
        }
    }

    /// A client may wait for a job until its last pipeline has ended.
    fn feed(&self, is_done: &AtomicBool) {
        let mut feeder = None;
        while !is_done.load(Relaxed) {
            feeder = feeder.or_else(|| self.connect(None).ok());
            feeder.take_if(|client| conversation::feed(client).is_err());
            sleep(Duration::from_millis(10));
        }
    }

    /// Waits until the clients have had more replies than could be on their way. Fails if any was wrong.
    fn await_replies(&self) {
        let before = self.tally.replies.load(Relaxed);
        wait_for("replies", || {
            let wrong = self.tally.wrong.lock().unwrap().clone();
            assert!(wrong.is_empty(), "after {before} right replies: {wrong:#?}");
            (self.tally.replies.load(Relaxed) > before + 10_000).then_some(())
        });
    }

    /// Returns how many big reads the primary has cancelled meanwhile.
    fn reset(&self, host: usize, primary: usize, rng: &mut Rng) -> i64 {
        let mut admin = self.site.admin(primary);
        let before = number(&mut admin, "big_reads_cancelled");

        // A reset is most dangerous while a worker reads.
        wait_for("a big read", || (number(&mut admin, "big_read_clients") > 0).then_some(()));
        if rng.below(2) == 0 {
            self.site.net.reset_flows(host, primary);
        } else {
            self.site.net.reset_flows(primary, host);
        }
        self.await_replies();

        // A busy machine can cause a failover, which closes the connection.
        let after = admin.try_call(&["PING"]).map(|_| number(&mut admin, "big_reads_cancelled"));
        after.map_or(0, |after| after - before)
    }

    /// Returns how many big reads a reset has cancelled.
    fn strike(&self, fault: Fault, rng: &mut Rng) -> i64 {
        let site = self.site;
        let primary = site.settle();
        let replicas: Vec<usize> = site.machines().into_iter().filter(|host| *host != primary).collect();
        let await_successor = || wait_for("a successor", || site.leader_among(&replicas));

        match fault {
            Fault::ResetProxy => return self.reset(PROXY_HOST, primary, rng),
            Fault::ResetReplica => return self.reset(replicas[rng.below(2) as usize], primary, rng),
            Fault::CutProxyOff => {
                site.isolate(PROXY_HOST);
                sleep(Duration::from_millis(rng.below(4000)));
                site.net.heal();
            }
            Fault::CutPrimaryOff => {
                site.isolate(primary);
                await_successor();
                site.net.heal();
            }
            Fault::KillPrimary => {
                site.switch_off(primary);
                await_successor();
                site.switch_on(primary);
            }
            Fault::PlannedFailover => site.run(&["group", "failover"]).unwrap(),
        }
        self.await_replies();
        0
    }
}

fn shown(value: &Value) -> String {
    let text = match value.as_bytes() {
        Some(bytes) => bytes.escape_ascii().to_string(),
        None => format!("{value:?}"),
    };
    text.chars().take(120).collect()
}

fn number(admin: &mut Client, field: &str) -> i64 {
    let info = admin.text(&["INFO", "clients", "stats"]);
    info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap().parse().unwrap()
}

fn check_replies(io_threads: usize) {
    let wanted: u64 = std::env::var("KNOWN_REPLIES").map_or(200_000, |count| count.parse().expect("KNOWN_REPLIES"));
    let Some(site) = Site::init() else { return };
    for host in site.machines() {
        let local = site.folder().file(&format!("shop/{}/local.conf", ip(host)));
        std::fs::write(local, format!("io-threads {io_threads}\n")).unwrap();
    }

    let site = &site.start();
    let mut admin = site.admin(site.settle());
    assert_eq!(admin.call(&["CONFIG", "GET", "io-threads"]).elements()[1], bulk(&io_threads.to_string()));
    conversation::fill(&mut admin);

    let run = &Run { site, proxy: Proxy::start(site, PROXY_HOST), tally: Tally::default(), is_over: false.into() };
    let is_done = AtomicBool::new(false);
    let began = Instant::now();
    let mut faults = 0;
    let mut cancelled_reads = 0;

    std::thread::scope(|scope| {
        let _stop_feeder = StopAtEnd(&is_done);
        scope.spawn(|| run.feed(&is_done));

        std::thread::scope(|scope| {
            let _stop_clients = StopAtEnd(&run.is_over);
            for machine in [None; PROXY_CLIENTS].into_iter().chain(site.machines().into_iter().map(Some)) {
                scope.spawn(move || run.converse(machine));
            }
            run.await_replies();

            // A run in which no reset has met a big read would prove too little.
            let mut rng = Rng::new(io_threads as u64);
            while faults < FAULTS.len() || run.tally.replies.load(Relaxed) < wanted || cancelled_reads == 0 {
                cancelled_reads += run.strike(FAULTS[faults % FAULTS.len()], &mut rng);
                faults += 1;
                sleep(Duration::from_millis(rng.below(2000)));
            }
        });
    });

    let Tally { replies, conversations, wrong } = &run.tally;
    assert_eq!(*wrong.lock().unwrap(), [""; 0]);

    let metrics = run.proxy.get("/metrics").unwrap();
    let is_of_sessions = |line: &&str| line.starts_with("rekindle_relay_c") && line.contains("_clients_total");
    let counters: Vec<&str> = metrics.lines().filter(is_of_sessions).filter(|line| !line.ends_with(" 0")).collect();
    println!("{replies:?} replies in {:.0?} and {conversations:?} conversations", began.elapsed());
    println!("{faults} faults, which have reset {cancelled_reads} big reads; the proxy counts {counters:#?}");

    // Closing every session would pass all other checks.
    assert!(counters.iter().any(|line| line.starts_with("rekindle_relay_continued_clients_total")));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_reply_reaches_its_own_request_through_resets_cuts_and_failovers() {
    check_replies(1);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_reply_reaches_its_own_request_with_io_threads() {
    check_replies(3);
}
