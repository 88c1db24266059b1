//! The search: with kinds that fail in each way on purpose, and as the program `seeds`.

use sim::Violation;
use sim::explore::{Explored, Mode, Outcome, explore};
use sim::kinds::{KINDS, Kind};
use sim::search::{Limit, Schedule, Search, serve};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const TROUBLED: Kind = Kind { name: "troubled", run: troubled };
const LIGHT: Kind = Kind { name: "light", run: |seed, _| Ok(compute_for(1, seed)) };
const HEAVY: Kind = Kind { name: "heavy", run: |seed, _| Ok(compute_for(20, seed)) };

fn troubled(seed: u64, _: Mode) -> Result<u64, Violation> {
    match seed {
        2 => Err(Violation { at: 70, what: "a write\nis lost".into() }),
        3 => panic!("an invariant is broken"),
        4 => loop {
            std::hint::spin_loop();
        },
        5 => loop {
            std::thread::park();
        },
        6 => std::process::exit(9),
        _ => Ok(seed * 0x100),
    }
}

/// Uses so much CPU time.
fn compute_for(ms: u64, trace: u64) -> u64 {
    let cpu = || Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap();
    let end = cpu() + Duration::from_millis(ms);
    while cpu() < end {}
    trace
}

/// Searches on two cores, and returns the sorted lines. Each worker is this binary, running the calling test.
fn search(schedule: &mut Schedule, prints_traces: bool) -> Vec<String> {
    if std::env::var_os("IS_SEARCH_WORKER").is_some() {
        serve(&[TROUBLED, LIGHT, HEAVY]).unwrap();
        std::process::exit(0);
    }

    let test = std::thread::current().name().unwrap().to_owned();
    let worker = || {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", &test]).env("IS_SEARCH_WORKER", "1");
        command
    };

    let mut out = Vec::new();
    let search = Search { cores: 2, patience: Duration::from_secs(1), prints_traces, worker: &worker };
    search.run(schedule, &mut out).unwrap();

    let mut lines: Vec<_> = String::from_utf8(out).unwrap().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn a_search_reports_each_way_to_fail_in_one_line_and_continues() {
    let mut schedule = Schedule::new(&[TROUBLED], 1, Limit::Seeds(7));
    let mut lines = search(&mut schedule, true);

    let panic = lines.remove(1);
    assert!(panic.starts_with(&format!("FAILED troubled 3: a panic in {}:", file!())), "{panic}");
    assert!(panic.ends_with(": an invariant is broken | .ci/seeds --replay troubled 3"), "{panic}");

    let lost = |seed, why| format!("FAILED troubled {seed}: {why} | .ci/seeds --replay troubled {seed} --no-shrink");
    let others = [
        "FAILED troubled 2: at 70 ms: a write is lost | .ci/seeds --replay troubled 2",
        &lost(4, "the seed has not ended after 1s of CPU time"),
        &lost(5, "the seed has been blocked for 1s"),
        &lost(6, "the seed has ended its process with exit status: 9"),
        "troubled 1 0000000000000100",
        "troubled 7 0000000000000700",
    ];
    assert_eq!(lines, others);

    let tally = &schedule.tallies()[0];
    assert_eq!((tally.seeds, tally.findings, tally.traces), (7, 5, 0x800));
    assert!(tally.cpu >= Duration::from_secs(1), "{schedule}");
}

#[test]
fn each_kind_gets_the_same_cpu_time_and_runs_its_seeds_without_a_gap() {
    let mut schedule = Schedule::new(&[LIGHT, HEAVY], 7, Limit::Time(Duration::from_secs(1)));
    assert_eq!(search(&mut schedule, false), [""; 0]);

    // Each core may have begun one heavy seed too many, and each worker's start counts for its first seed.
    let [light, heavy] = schedule.tallies() else { panic!("{schedule}") };
    assert!(light.cpu.abs_diff(heavy.cpu) < Duration::from_millis(150), "{schedule}");

    for tally in [light, heavy] {
        assert!(tally.seeds > 0);
        assert_eq!(tally.traces, (7..7 + tally.seeds).sum::<u64>());
    }
}

/// A plan that fails with the faults 3 and 5 together.
#[derive(Clone, Debug)]
struct Pair(Vec<u64>);

static SHOWN: Mutex<Vec<Vec<u64>>> = Mutex::new(Vec::new());
static RUNS: AtomicU64 = AtomicU64::new(0);

impl Explored for Pair {
    const SIMPLER: &'static [fn(&mut Self)] = &[];

    fn from_seed(seed: u64) -> Self {
        Self((0..seed).collect())
    }

    /// The trace differs from run to run.
    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        if verbose {
            SHOWN.lock().unwrap().push(self.0.clone());
        }
        if self.0.contains(&3) && self.0.contains(&5) {
            return Err(Violation::untimed(format!("{} faults", self.0.len())));
        }
        Ok(Outcome { trace: RUNS.fetch_add(1, Ordering::Relaxed), steps: 0, agreed_after_ms: 0 })
    }

    fn faults(&self) -> usize {
        self.0.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.0.remove(fault);
    }
}

#[test]
fn a_replay_shows_the_smallest_plan_or_the_whole_one() {
    for mode in [Mode::Check, Mode::Shrink, Mode::Show] {
        assert_eq!(explore(7, Pair::from_seed(7), mode).unwrap_err().what, "7 faults");
    }
    assert_eq!(*SHOWN.lock().unwrap(), [vec![3, 5], Pair::from_seed(7).0]);
}

#[test]
fn a_plan_that_runs_in_two_ways_is_a_finding() {
    let violation = explore(16, Pair::from_seed(2), Mode::Check).unwrap_err();
    assert!(violation.what.contains("runs in two ways"), "{violation}");
}

/// The program's exit status, and all that it prints.
fn seeds(arguments: &str) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_seeds")).args(arguments.split(' ')).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn the_program_lists_the_kinds_and_runs_one_seed_of_each_without_any_time() {
    let (_, list) = seeds("--list");
    assert_eq!(list.lines().count(), KINDS.len());

    let (status, printed) = seeds("0 --traces");
    assert_eq!(status, 0, "{printed}");
    for name in list.lines() {
        assert_eq!(printed.lines().filter(|line| line.starts_with(&format!("{name} 1 "))).count(), 1, "{printed}");
    }
}

#[test]
fn a_seed_has_the_same_trace_in_a_search_in_a_replay_and_in_a_test() {
    let trace = Kind::named("replication").unwrap().check(6).unwrap();

    let (status, printed) = seeds("--count 2 5 replication --cores 1 --traces");
    assert!(status == 0 && printed.contains(&format!("\nreplication 6 {trace:016x}\nkind ")), "{printed}");

    let (status, printed) = seeds("--replay replication 6");
    assert!(status == 0 && printed.contains(&format!("holds, with the trace {trace:016x}")), "{printed}");
    assert!(printed.contains("seed: 6,"), "{printed}");
}

#[test]
fn the_program_names_what_is_wrong_with_its_arguments() {
    for (arguments, cause) in [
        ("zones", "SECONDS must be a whole number, not 'zones'"),
        ("--traces", "needs SECONDS or --count"),
        ("1 2x", "FIRST must be a whole number, not '2x'"),
        ("1 1 zone", "no kind is named 'zone'; the kinds are sentinels "),
        ("1 --cores 0", "invalid value '0' for '--cores"),
        ("--replay zones x", "SEED must be a whole number, not 'x'"),
        ("--replay zones", "2 values required"),
        ("1 --no-shrink", "--no-shrink"),
    ] {
        let (status, printed) = seeds(arguments);
        assert!(status == 2 && printed.contains(cause), "{arguments}: {printed}");
    }
}
