//! Real client libraries that write through HAProxy, with the code of docs/shards.md, and the check of what they wrote.

use super::page::examples;
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::Running;
use crate::support::languages::Language;
use crate::support::{PATIENCE, have, holds_within, wait_until};
use client::Pipeline;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ecosystem/failover");
/// Each program must work again within this time.
pub const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// BullMQ repeats a job whose worker has lost the reply only after its lock has ended.
const STALLED_JOB_WAIT: Duration = Duration::from_secs(100);

/// Whether this machine has HAProxy and the libraries.
pub fn can_run() -> bool {
    have("haproxy") && Language::Js.packages().is_some() && Language::Python.packages().is_some()
}

pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// HAProxy with the admin folder's file as it is now. It shares its port with an earlier one, as in a reload.
pub fn balancer(shop: &Shards) -> Running {
    let mut command = Command::new("haproxy");
    Running::start(command.args(["-db", "-f", &shop.folder.file("shop/admin/haproxy.cfg")]), &shop.folder)
}

/// Writes the keys `key:0` and following into a group without shards.
pub fn fill(shop: &Shards, keys: usize) {
    let mut session = shop.admin(shop.primary(1), 1).unwrap();
    for first in (0..keys).step_by(1000) {
        let pairs = (first..keys.min(first + 1000)).flat_map(|number| [format!("key:{number}"), number.to_string()]);
        let words: Vec<String> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
        assert_eq!(client::reply::text(&session.pipeline(&Pipeline::of([words])).unwrap()[0]), "OK");
    }
}

/// The keys of these shards. Asserts that none exists twice, and that each key `NAME:N` has the value N.
#[track_caller]
pub fn all_keys(shop: &Shards, shards: &[u16]) -> HashSet<String> {
    let mut all = HashSet::new();
    for &shard in shards {
        let mut session = shop.admin(shop.primary(shard), shard).unwrap();
        session.set_patience(client::Patience::EachReply(OUTAGE_MAX)).unwrap();
        let keys: Vec<String> =
            session.call(&["KEYS", "*"]).unwrap().elements().iter().map(client::reply::text).collect();

        let numbered: Vec<&str> = keys.iter().map(String::as_str).filter(|key| key.matches(':').count() == 1).collect();
        for batch in numbered.chunks(5000) {
            let values = session.pipeline(&Pipeline::of(batch.iter().map(|key| ["GET", key]))).unwrap();
            for (key, value) in batch.iter().zip(values) {
                assert_eq!(key.split_once(':').unwrap().1, client::reply::text(&value), "{key} in shard {shard}");
            }
        }

        for key in keys {
            assert_eq!(all.replace(key), None, "a key exists twice");
        }
    }
    all
}

/// The numbers that a program has reported under one name, each with its time.
type Series = Vec<(u64, u64)>;

/// Writers, and a BullMQ producer and worker with three queues.
pub struct Programs {
    writers: Vec<Running>,
    worker: Running,
    /// How many series the programs report.
    series: usize,
    /// The end of the last check.
    checked_ms: u64,
}

impl Programs {
    /// `mode` is `cluster`, or `plain` for clients that know no cluster.
    pub fn start(shop: &Shards, mode: &str) -> Self {
        for (name, code) in examples() {
            fs::write(shop.folder.file(name), code).unwrap();
        }
        let url = shop.read("app.url");
        wait_until(PATIENCE, || std::net::TcpStream::connect(url.trim().rsplit('@').next().unwrap()).is_ok());

        let start = |program: &str, file: &str, args: &[&str]| {
            let mut command = Command::new(program);
            command.arg(format!("{PROGRAMS}/{file}")).args(args).current_dir(shop.folder.path());
            command.env("NODE_PATH", Language::Js.packages().unwrap().join("node_modules"));
            command.env("PYTHONPATH", format!(".:{}", Language::Python.packages().unwrap().display()));
            command.env("REDIS_URL", url.trim()).env("REDIS_CA", "shop/admin/ca.crt");
            Running::start(&mut command, &shop.folder)
        };
        let node = |role: &str| start("node", "shards-programs.js", &[mode, role]);

        let mut load =
            Self { writers: vec![node("writer"), node("producer")], worker: node("worker"), series: 7, checked_ms: 0 };
        if mode == "cluster" {
            load.writers.push(start("python3", "shards_writer.py", &["python"]));
            load.series += 1;
        }
        load.await_work("the start");
        load
    }

    fn programs(&self) -> impl Iterator<Item = &Running> {
        self.writers.iter().chain([&self.worker])
    }

    /// What the programs have reported, by the kind of event and the name of the writer or queue.
    fn reports(&self) -> BTreeMap<(String, String), Series> {
        let mut all: BTreeMap<_, Series> = BTreeMap::new();
        for printed in self.programs().map(Running::printed) {
            for line in printed.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
                if let [kind @ ("acknowledged" | "pushed" | "done"), name, number, ms] =
                    line.split(' ').collect::<Vec<_>>()[..]
                {
                    all.entry((kind.to_owned(), name.to_owned()))
                        .or_default()
                        .push((number.parse().unwrap(), ms.parse().unwrap()));
                }
            }
        }
        all
    }

    /// Sends each program a signal such as `STOP`.
    pub fn signal(&self, name: &str) {
        for program in self.programs() {
            program.signal(name);
        }
    }

    /// Waits until each program works on each shard.
    #[track_caller]
    pub fn await_work(&mut self, step: &str) {
        let began_ms = now_ms();
        let mut idle = Vec::new();
        let works = holds_within(OUTAGE_MAX, || {
            // The reports are long, and reading them without a pause would slow the servers down.
            std::thread::sleep(Duration::from_millis(300));
            let mut reports = self.reports();
            let is_complete = reports.len() == self.series;
            reports.retain(|_, series| series.iter().filter(|(_, ms)| *ms > began_ms).count() < 10);
            idle = reports.into_keys().collect();
            is_complete && idle.is_empty()
        });
        assert!(works, "after {step}, these do not work: {idle:?}");
        self.checked_ms = now_ms();
    }

    /// Waits for work after a step, and asserts the longest pause of a writer since the step before.
    #[track_caller]
    pub fn check(&mut self, step: &str, pause_max: Duration) {
        let since_ms = self.checked_ms;
        self.await_work(step);

        let mut longest = BTreeMap::new();
        for ((kind, name), series) in self.reports() {
            let pauses =
                series.windows(2).filter(|pair| pair[1].1 > since_ms).map(|pair| pair[1].1.saturating_sub(pair[0].1));
            longest.insert(format!("{kind} {name}"), Duration::from_millis(pauses.max().unwrap()));
        }

        println!("{step} took {} s, with these pauses: {longest:?}", (self.checked_ms - since_ms) / 1000);
        for (series, pause) in longest {
            assert!(
                pause <= if series.starts_with("done") { OUTAGE_MAX } else { pause_max },
                "{series} in {step}: {pause:?}"
            );
        }
    }

    /// Stops the writers, and waits until each job is done. Returns the keys that were acknowledged.
    #[track_caller]
    pub fn finish(self) -> Vec<String> {
        for writer in &self.writers {
            writer.signal("KILL");
        }

        let all_of = |wanted: &str| -> BTreeSet<String> {
            let own = self.reports().into_iter().filter(|((kind, _), _)| kind == wanted);
            own.flat_map(|((_, name), series)| series.into_iter().map(move |(number, _)| format!("{name}:{number}")))
                .collect()
        };
        let pushed = all_of("pushed");
        holds_within(STALLED_JOB_WAIT, || all_of("done").is_superset(&pushed));
        assert_eq!(Vec::from_iter(pushed.difference(&all_of("done"))), [""; 0], "jobs are lost");

        let written = Vec::from_iter(all_of("acknowledged"));
        println!("{} writes were acknowledged, and {} jobs are done", written.len(), pushed.len());
        written
    }
}

impl Drop for Programs {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for printed in self.programs().map(Running::printed) {
            let is_report =
                |line: &&str| ["acknowledged ", "pushed ", "done "].iter().any(|word| line.starts_with(word));
            let errors: Vec<&str> = printed.lines().filter(|line| !is_report(line)).collect();
            eprintln!("--- a program's last errors ---\n{}", errors[errors.len().saturating_sub(15)..].join("\n"));
        }
    }
}

#[track_caller]
pub fn assert_present(keys: &HashSet<String>, written: impl IntoIterator<Item = String>) {
    let lost: Vec<String> = written.into_iter().filter(|key| !keys.contains(key)).collect();
    assert!(lost.is_empty(), "{} writes are lost, such as {}", lost.len(), lost[0]);
}
