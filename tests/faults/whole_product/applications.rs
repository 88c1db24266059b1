//! Published job queues and socket.io behind HAProxy or the proxy, through a planned failover, a restart, a kill, the loss of
//! machines and an outage.
//!
//! Each program (`tests/ecosystem/failover/`) has a producer, which pushes ten numbers a second and prints `pushed NUMBER UNIX_MS` for each
//! that was accepted, and a worker, which prints `done NUMBER`. Nothing restarts them.
//! The two programs of web requests count their errors instead.

use super::balancer::{self, BALANCER, Balancer};
use crate::support::hosts::net::ip;
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{CLIENT_HOSTS, Site, wait_for};
use crate::support::languages::Language;
use crate::support::{Killed, have, signals};
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ecosystem/failover");
/// A job that is pushed within this time after a loss may go to a worker that is gone.
const GRACE_MS: u64 = 5000;
/// Each program works again within this time.
const RECOVERY_MS: u64 = 30_000;
/// How long a job may take to be done. BullMQ needs up to a minute to find a job whose worker has lost the reply.
const DONE_MS: u64 = 75_000;

/// The whole group is away for so long, which is more than twice the time that a proxy waits for a primary.
const OUTAGE: Duration = Duration::from_secs(25);

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

/// Whether the condition comes to hold before this time. The pause is long, since each look reads all logs.
fn holds_by(deadline_ms: u64, mut condition: impl FnMut() -> bool) -> bool {
    while !condition() {
        if now_ms() > deadline_ms {
            return false;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    true
}

/// A process on the applications' host. It is killed at the end, with its children.
struct Process {
    child: Killed,
    output: String,
    errors: String,
}

impl Process {
    fn start(site: &Site, name: &str, words: &[&str], environment: &[(&str, String)]) -> Self {
        let [output, errors] = ["out", "err"].map(|kind| site.folder().file(&format!("{name}.{kind}")));
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &site.net.namespace(CLIENT_HOSTS[1])]).args(words);
        command.envs(environment.iter().cloned()).current_dir(PROGRAMS).process_group(0).stdin(Stdio::null());
        command.stdout(File::create(&output).unwrap()).stderr(File::create(&errors).unwrap());
        Self { child: Killed(command.spawn().unwrap()), output, errors }
    }

    /// The numbers in each complete line that begins with this word.
    fn lines(&self, word: &str) -> Vec<Vec<u64>> {
        let text = fs::read_to_string(&self.output).unwrap();
        let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.strip_prefix(word));
        lines.map(|rest| rest.split_whitespace().map(|number| number.parse().unwrap()).collect()).collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child.0), Signal::KILL);
        if std::thread::panicking() {
            for (path, count) in [(&self.output, 3), (&self.errors, 40)] {
                let text = fs::read_to_string(path).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                eprintln!("--- {path} ---\n{}", lines[lines.len().saturating_sub(count)..].join("\n"));
            }
        }
    }
}

type Environment = [(&'static str, String); 4];

fn environment(site: &Site, url: String) -> Option<Environment> {
    let (node, python) = (Language::Js.packages()?, Language::Python.packages()?);
    Some([
        ("REDIS_URL", url),
        ("REDIS_CA", site.folder().file("shop/admin/ca.crt")),
        ("NODE_PATH", node.join("node_modules").display().to_string()),
        ("PYTHONPATH", python.display().to_string()),
    ])
}

/// A program's name, whether it is a queue, and the commands of its worker and its producer.
type Recipe = (&'static str, bool, &'static str, &'static str);

const RECIPES: [Recipe; 4] = [
    ("Sidekiq", true, "sidekiq -r ./sidekiq_jobs.rb", "ruby sidekiq_jobs.rb"),
    ("Celery", true, "python3 -B -m celery -A celery_jobs worker -c 2", "python3 -B celery_jobs.py"),
    ("BullMQ", true, "node bullmq-jobs.js worker", "node bullmq-jobs.js producer"),
    ("socket.io", false, "node socket-io-jobs.js worker", "node socket-io-jobs.js producer"),
];
/// These use ioredis 5, and exit if a login gets an error.
const LOGINS: [Recipe; 2] = [
    ("Bull", true, "node bull-jobs.js worker", "node bull-jobs.js producer"),
    ("socket.io-5", false, "node socket-io-jobs.js worker ioredis-5", "node socket-io-jobs.js producer ioredis-5"),
];
/// Its worker exits if it loses its connection during a job, as behind a load balancer it does.
const RQ: Recipe = ("RQ", true, "python3 -B rq_jobs.py worker", "python3 -B rq_jobs.py producer");

struct Program {
    name: &'static str,
    /// Pub/Sub keeps no message for a subscriber that is reconnecting.
    is_queue: bool,
    worker: Process,
    producer: Process,
}

impl Program {
    fn start(site: &Site, (name, is_queue, worker, producer): Recipe, environment: &Environment) -> Self {
        let [worker, producer] = [("worker", worker), ("producer", producer)].map(|(role, line)| {
            Process::start(site, &format!("{name}-{role}"), &line.split(' ').collect::<Vec<_>>(), environment)
        });
        Self { name, is_queue, worker, producer }
    }

    fn start_all(site: &Site, environment: &Environment) -> Option<Vec<Self>> {
        have("sidekiq").then(|| RECIPES.map(|recipe| Self::start(site, recipe, environment)).into())
    }

    fn assert_running(&mut self) {
        for (role, process) in [("worker", &mut self.worker), ("producer", &mut self.producer)] {
            assert_eq!(process.child.0.try_wait().unwrap(), None, "the {role} of {} has ended", self.name);
        }
    }

    /// The jobs whose push began in this time: those that are done, and the others.
    fn jobs(&self, pushed_ms: &Range<u64>) -> (Vec<u64>, Vec<u64>) {
        let pushed = self.producer.lines("pushed ");
        let done: BTreeSet<u64> = self.worker.lines("done ").iter().map(|line| line[0]).collect();
        pushed
            .iter()
            .filter(|line| pushed_ms.contains(&line[1]))
            .map(|line| line[0])
            .partition(|job| done.contains(job))
    }

    fn has_worked_since(&self, time_ms: u64) -> bool {
        !self.jobs(&(time_ms..u64::MAX)).0.is_empty()
    }
}

/// Asserts that each program does a job that was pushed after `since_ms`, before the deadline.
fn assert_work(programs: &[Program], event: &str, since_ms: u64, deadline_ms: u64) {
    let mut idle: Vec<&Program> = programs.iter().collect();
    let do_all_work = holds_by(deadline_ms, || {
        idle.retain(|program| !program.has_worked_since(since_ms));
        idle.is_empty()
    });
    assert!(do_all_work, "after {event}, these do not work: {:?}", idle.iter().map(|it| it.name).collect::<Vec<_>>());
}

/// Asserts that all jobs which were pushed in this time get done.
fn assert_nothing_lost(program: &Program, event: &str, pushed_ms: &Range<u64>) {
    holds_by(now_ms() + DONE_MS, || program.jobs(pushed_ms).1.is_empty());
    let (done, lost) = program.jobs(pushed_ms);
    assert!(lost.is_empty(), "after {event}, {} has lost the jobs {lost:?}", program.name);
    println!("  {}: {} jobs, none lost", program.name, done.len());
}

/// Runs a fault that breaks connections, and checks the programs. `strike` returns when the last connection has broken.
fn survive(site: &Site, programs: &[Program], event: &str, strike: impl FnOnce()) {
    strike();
    let struck_ms = now_ms();
    assert_work(programs, event, struck_ms + GRACE_MS, struck_ms + RECOVERY_MS);
    println!("{event}: all work within {} ms", now_ms() - struck_ms);
    // A machine that returned at once would reset the connections that the others should drop by themselves.
    assert_work(programs, event, struck_ms + RECOVERY_MS, struck_ms + 2 * RECOVERY_MS);
    site.net.heal();
    for host in site.machines() {
        site.switch_on(host);
    }
    site.settle();
    let whole_ms = now_ms();
    assert_work(programs, event, whole_ms, whole_ms + RECOVERY_MS);
    for program in programs {
        let since_ms = struck_ms + if program.is_queue { GRACE_MS } else { RECOVERY_MS };
        assert_nothing_lost(program, event, &(since_ms..whole_ms));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn job_queues_and_socket_io_survive_each_kind_of_failover_behind_haproxy() {
    let Some(site) = balancer::found() else { return };
    // At first HAProxy reaches only one replica, so all clients connect through it.
    let replica = (site.settle() + 1) % 3;
    let others = [(replica + 1) % 3, (replica + 2) % 3];
    site.net.cut(&[BALANCER], &others);
    let haproxy = Balancer::start(&site);
    wait_for("HAProxy's checks", || others.iter().all(|host| !haproxy.uses(*host)).then_some(()));
    let Some(environment) = environment(&site, site.secret("app.url")) else { return };
    let Some(mut programs) = Program::start_all(&site, &environment) else { return };
    assert_work(&programs, "the start", now_ms(), now_ms() + 2 * RECOVERY_MS);
    site.net.heal();
    wait_for("HAProxy's checks", || others.iter().all(|host| haproxy.uses(*host)).then_some(()));

    let hand_over = |programs: &[Program], successor: usize| {
        let (event, began_ms) = ("a planned failover", now_ms());
        site.run(&["group", "failover", &ip(successor).to_string()]).unwrap();
        let ended_ms = now_ms() + GRACE_MS;
        assert_work(programs, event, ended_ms, began_ms + RECOVERY_MS);
        println!("{event}");
        for program in programs {
            assert_nothing_lost(program, event, &(began_ms..ended_ms));
        }
    };
    hand_over(&programs, others[0]);
    assert_ne!(site.settle(), replica);
    survive(&site, &programs, "the loss of the clients' replica", || site.lose(replica));
    survive(&site, &programs, "a restart", || site.run(&["group", "restart"]).unwrap());
    survive(&site, &programs, "a kill of the primary", || site.switch_off(site.settle()));
    // By now the clients are spread over the machines.
    hand_over(&programs, (site.settle() + 1) % 3);
    survive(&site, &programs, "the loss of the primary", || site.lose(site.settle()));
    for host in site.machines() {
        let log = fs::read_to_string(site.folder().file(&format!("server-{host}.log"))).unwrap();
        assert!(
            !log.contains("BUG REPORT"),
            "the server on {} has crashed, and its supervisor has hidden that",
            ip(host)
        );
    }
    for program in &mut programs {
        program.assert_running();
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_worker_exits_behind_the_proxy_in_failovers_or_in_an_outage_of_the_whole_group() {
    let Some(site) = Site::found() else { return };
    let _proxy = Proxy::start(&site, CLIENT_HOSTS[1]);
    let url = fs::read_to_string(site.folder().file("shop/app/url")).unwrap();
    let Some(environment) = environment(&site, url.trim().into()) else { return };
    let Some(mut programs) = Program::start_all(&site, &environment) else { return };
    programs.extend(LOGINS.map(|recipe| Program::start(&site, recipe, &environment)));
    programs.push(Program::start(&site, RQ, &environment));
    assert_work(&programs, "the start", now_ms(), now_ms() + 2 * RECOVERY_MS);

    let recover = |programs: &[Program], event: &str| {
        site.net.heal();
        for host in site.machines() {
            site.switch_on(host);
        }
        site.settle();
        assert_work(programs, event, now_ms(), now_ms() + 2 * RECOVERY_MS);
        println!("{event}");
    };

    let began_ms = now_ms();
    site.run(&["group", "restart"]).unwrap();
    recover(&programs, "a restart");
    for (event, strike) in [("a kill", Site::switch_off as fn(&Site, usize)), ("the loss of a machine", Site::lose)] {
        strike(&site, site.settle());
        assert_work(&programs, event, now_ms() + GRACE_MS, now_ms() + RECOVERY_MS);
        recover(&programs, event);
    }
    for program in programs.iter().filter(|program| program.is_queue) {
        assert_nothing_lost(program, "the failovers", &(began_ms..now_ms()));
    }

    let outages = [
        ("an outage", Site::switch_off as fn(&Site, usize), false),
        ("a silent outage", Site::lose, false),
        ("the loss of both replicas", Site::switch_off, true),
    ];
    for (event, strike, spares_primary) in outages {
        let survivor = spares_primary.then(|| site.settle());

        // With any server, RQ outlasts an outage only between two jobs.
        let rq = programs.last().unwrap();
        signals::send(rq.producer.child.0.id(), "STOP");
        wait_for("an idle RQ", || is_rq_idle(&site).then_some(()));

        for host in site.machines().into_iter().filter(|host| Some(*host) != survivor) {
            strike(&site, host);
        }
        signals::send(rq.producer.child.0.id(), "CONT");
        std::thread::sleep(OUTAGE);

        for program in &mut programs {
            program.assert_running();
        }
        recover(&programs, event);
    }
    for program in &mut programs {
        program.assert_running();
    }
}

/// Whether the worker of RQ has waited for a job for a second. Only RQ uses `BLMOVE` here.
fn is_rq_idle(site: &Site) -> bool {
    let clients = site.admin(site.settle()).text(&["CLIENT", "LIST"]);
    clients.lines().any(|line| line.contains(" cmd=blmove ") && line.contains(" flags=b") && !line.contains(" idle=0 "))
}

/// Waits until each of the nine threads of each program has finished a further request.
fn await_requests(programs: &[Process]) {
    for program in programs {
        let before = program.lines("done ").len();
        let have_all_finished = || program.lines("done ")[before..].iter().collect::<BTreeSet<_>>().len() == 9;
        assert!(holds_by(now_ms() + RECOVERY_MS, have_all_finished), "a thread of {} hangs", program.output);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn planned_failovers_cause_no_error_and_restarts_fail_no_new_connection_and_double_no_write() {
    let Some(site) = balancer::found() else { return };
    let Some(environment) = environment(&site, site.secret("app.url")) else { return };
    let haproxy = Balancer::start(&site);
    let await_balancer = || wait_for("HAProxy's checks", || (0..3).all(|host| haproxy.uses(host)).then_some(()));
    await_balancer();

    let programs = [
        Process::start(&site, "redis-py", &["python3", "-B", "web_requests.py"], &environment),
        Process::start(&site, "ioredis", &["node", "web-requests.js"], &environment),
    ];
    let counts = |outcome: &str| programs.each_ref().map(|program| program.lines(outcome).len());
    await_requests(&programs);

    for _ in 0..10 {
        site.run(&["group", "failover", &ip((site.settle() + 1) % 3).to_string()]).unwrap();
        await_requests(&programs);
    }
    assert_eq!(["failed ", "refused ", "wrong "].map(counts), [[0; 2]; 3], "in planned failovers");

    for _ in 0..5 {
        site.run(&["group", "restart"]).unwrap();
        await_balancer();
        await_requests(&programs);
    }
    assert_eq!(["refused ", "wrong "].map(counts), [[0; 2]; 2], "in restarts");

    for program in &programs {
        let by_thread = |outcome: &str| {
            let threads = program.lines(outcome).concat();
            (0..9).map(|thread| threads.iter().filter(|other| **other == thread).count()).collect::<Vec<_>>()
        };
        println!(
            "{}: {:?} done, {:?} failed on open connections",
            program.output,
            by_thread("done "),
            by_thread("failed ")
        );
    }
}
