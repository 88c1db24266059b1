//! Nothing waits for ever: neither a test nor a step of the scripts in `.ci`. The scripts run here with stubs in place of all tools.

use crate::support::{Folder, PATIENCE, ours, wait_until};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Whether a command succeeds, and all that it prints.
fn outcome(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Waits for the end of the `sleep` whose id is in this file.
#[track_caller]
fn wait_for_end_of_sleep(file: &str) {
    let command_line = format!("/proc/{}/cmdline", fs::read_to_string(file).unwrap().trim());
    wait_until(PATIENCE, || !fs::read(&command_line).is_ok_and(|line| line.starts_with(b"sleep")));
}

#[test]
fn a_test_that_hangs_is_named_and_leaves_no_process() {
    const NAME: &str = "deadlines::a_test_that_hangs_is_named_and_leaves_no_process";
    if let Ok(file) = std::env::var("HANG_AND_NOTE_IN") {
        crate::support::watchdog::watch();
        outcome(Command::new("sh").args(["-c", "sleep 100 & echo $! >\"$0\"; wait", &file]));
        // The watchdog kills the processes before it ends the binary.
        return std::thread::sleep(PATIENCE);
    }
    let folder = Folder::new();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", NAME]).env("HANG_AND_NOTE_IN", folder.file("pid")).env("TEST_SECONDS", "3");
    let (has_passed, printed) = outcome(&mut command);
    assert!(!has_passed && printed.contains(&format!("Still running:\n  {NAME}, for ")), "{printed}");
    wait_for_end_of_sleep(&folder.file("pid"));
}

#[test]
fn a_failed_test_keeps_its_logs_and_says_where() {
    const NAME: &str = "deadlines::a_failed_test_keeps_its_logs_and_says_where";
    if let Ok(ending) = std::env::var("END_WITH") {
        let server = ours(&[]);
        fs::create_dir(server.folder.file("data")).unwrap();
        fs::write(server.folder.file("data/tool.log"), "a cause").unwrap();
        fs::write(server.folder.file("data/dump.rdb"), "no log").unwrap();

        server.expect_log("Ready to accept");
        assert_eq!(ending, "success");
        return;
    }

    let kept_after = |ending| {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let (_, printed) = outcome(command.args(["--exact", NAME, "--nocapture"]).env("END_WITH", ending));
        printed.lines().find_map(|line| line.strip_prefix("Logs are kept in ")).map(PathBuf::from)
    };
    assert_eq!(kept_after("success"), None);

    let kept = kept_after("failure").unwrap();
    assert!(fs::read_to_string(kept.join("log")).unwrap().contains("Ready to accept"));
    assert_eq!(fs::read_to_string(kept.join("data/tool.log")).unwrap(), "a cause");
    assert!(!kept.join("data/dump.rdb").exists());
    fs::remove_dir_all(kept).unwrap();
}

/// A tree with the scripts under test. The tools that they call are `fixtures/stub`.
struct Stubbed(Folder);

impl Stubbed {
    fn new() -> Self {
        let folder = Folder::new();
        for name in [".ci", "bin", "fuzz/fuzz_targets", "fuzz/target/release", "target/debug"] {
            fs::create_dir_all(folder.file(name)).unwrap();
        }
        for name in ["nightly", "steps", "prepare", "tests", "fuzz", "seeds"] {
            // A link, not a copy: a file that was just written can't be run while a process that is being started has it open.
            symlink(format!("{ROOT}/.ci/{name}"), folder.file(&format!(".ci/{name}"))).unwrap();
        }
        for name in ["glob", "resp"] {
            fs::write(folder.file(&format!("fuzz/fuzz_targets/{name}.rs")), "").unwrap();
        }
        let tools = ".ci/install .ci/peers bin/cargo bin/rustc bin/c++ bin/python3 fuzz/target/release/glob fuzz/target/release/resp \
            target/debug/seeds";
        for name in tools.split(' ') {
            symlink(format!("{ROOT}/tests/fixtures/stub"), folder.file(name)).unwrap();
        }
        Self(folder)
    }

    /// Runs lines of bash in the tree.
    fn run(&self, lines: &str) -> (bool, String) {
        let mut command = Command::new("bash");
        command.args(["-c", lines]).current_dir(self.0.path()).env_clear().env("CALLS", self.0.file("calls"));
        outcome(command.env("PATH", format!("{}:{}", self.0.file("bin"), std::env::var("PATH").unwrap())))
    }

    fn calls(&self) -> String {
        fs::read_to_string(self.0.file("calls")).unwrap_or_default()
    }
}

#[test]
fn a_step_that_runs_out_of_time_is_named_and_leaves_no_process() {
    let tree = Stubbed::new();
    let (has_passed, printed) = tree.run("source .ci/steps; step 3s dozing sh -c 'sleep 100 & echo $! >pid; wait'");
    assert!(!has_passed && printed.contains("ci: dozing ran out of time after 3s"), "{printed}");
    wait_for_end_of_sleep(&tree.0.file("pid"));
}

#[test]
fn a_step_passes_on_its_output_and_its_status() {
    let (_, printed) = Stubbed::new().run("source .ci/steps; step 1m failing sh -c 'echo said; exit 7'; echo $?");
    assert_eq!(printed, "said\n7\n");
}

#[test]
fn a_script_that_is_stopped_stops_its_step() {
    let tree = Stubbed::new();
    let script = "source .ci/steps; step 5m dozing sh -c 'sleep 100 & echo $! >pid; kill $0; wait' $$; echo went on";
    let (has_passed, printed) = tree.run(&format!("exec >printed 2>&1; {script}"));
    assert!(!has_passed, "{printed}");
    wait_for_end_of_sleep(&tree.0.file("pid"));
}

#[test]
fn nightly_lists_its_parts_without_building_or_installing() {
    let tree = Stubbed::new();
    let (has_passed, printed) = tree.run(".ci/nightly --list");
    assert!(has_passed && tree.calls().is_empty(), "{printed}{}", tree.calls());
    let names: Vec<_> =
        printed.lines().map(|line| line.split_once("  ").expect("a name and a description").0).collect();
    assert!(names.len() <= 90, "nobody runs so many parts:\n{printed}");
    assert_eq!(BTreeSet::from_iter(&names).len(), names.len(), "a name is used twice:\n{printed}");
    assert!(
        ["io-threads-io_uring-1", "io-threads-epoll-1", "fuzz"].iter().all(|name| names.contains(name)),
        "{printed}"
    );
}

#[test]
fn nightly_refuses_an_unknown_name_before_it_runs_anything() {
    let tree = Stubbed::new();
    for wrong in ["no-such-part", "--no-such-option", "fuzz-0", "--share 3/2", "''"] {
        let (has_passed, printed) = tree.run(&format!(".ci/nightly kills {wrong}"));
        assert!(!has_passed && printed.contains("--list") && tree.calls().is_empty(), "{wrong}: {printed}");
    }
}

#[test]
fn nightly_goes_on_after_a_failed_part_and_names_it_at_the_end() {
    let tree = Stubbed::new();
    let (has_passed, printed) = tree.run("FAILING='of io_uring' .ci/nightly io-threads-io_uring-1 io-threads-epoll-1");
    assert!(!has_passed && tree.calls().contains("on 3 threads of epoll"), "{printed}");
    let verdicts: Vec<_> = printed.lines().filter_map(|line| line.strip_prefix("  ")?.rsplit_once(" (")).collect();
    let verdicts: Vec<_> = verdicts.into_iter().map(|(verdict, _time)| verdict).collect();
    assert_eq!(verdicts, ["passed  io-threads-epoll-1", "FAILED  io-threads-io_uring-1"], "{printed}");
}

#[test]
fn nightly_deals_each_part_to_a_share() {
    let tree = Stubbed::new();
    let names = |arguments: &str| -> BTreeSet<String> {
        let (has_passed, printed) = tree.run(&format!(".ci/nightly --list {arguments}"));
        assert!(has_passed, "{printed}");
        printed.lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect()
    };
    let shares = ["--share 1/3", "--share 2/3", "--share 3/3"].map(names);
    assert_eq!(shares.iter().flatten().cloned().collect::<BTreeSet<_>>(), names(""));
    assert_eq!(shares.iter().filter(|share| share.contains("kills")).count(), 1);
}

#[test]
fn the_quick_run_has_each_kind_of_check_or_names_it_as_left_out() {
    let tree = Stubbed::new();
    let (all, quick) = (tree.run(".ci/nightly --list").1, tree.run(".ci/nightly --list --quick").1);
    let left_out = quick.lines().find_map(|line| line.strip_prefix("nightly: left out")).unwrap();
    let first_word = |line: &str| line.split(' ').next().unwrap().to_owned();
    let kinds: Vec<String> = quick.lines().map(first_word).chain(left_out.split(' ').map(String::from)).collect();
    for name in all.lines().map(first_word) {
        assert!(kinds.iter().any(|kind| name == *kind || name.starts_with(&format!("{kind}-"))), "{name}:\n{quick}");
    }
}

#[test]
fn the_shares_of_a_part_run_each_test_once() {
    let tree = Stubbed::new();
    assert!(tree.run(".ci/nightly cut-streams").0);
    let calls = tree.calls();
    let shares: Vec<_> = calls.lines().filter_map(|line| Some(line.split_once(" --partition ")?.1)).collect();
    assert_eq!(shares, ["slice:1/3", "slice:2/3", "slice:3/3"]);
}

/// The part `others` runs the ignored tests that are in no group, so only a group without a part could hide a test.
#[test]
fn each_group_of_ignored_tests_has_a_part() {
    let read = |name: &str| fs::read_to_string(format!("{ROOT}/{name}")).unwrap();
    let config = read(".config/nextest.toml");
    let scripts = read(".ci/nightly") + &read(".ci/arm64");

    let groups = config.lines().filter_map(|line| Some(line.split_once(".max-threads")?.0)).chain(["@global"]);
    let without_part: Vec<_> = groups.filter(|group| !scripts.contains(&format!("'group({group})'"))).collect();
    // .ci/packages runs all container tests on the release builds, and the recorders of fixtures are no checks.
    assert_eq!(without_part, ["packages", "recorders"]);
}

#[test]
fn a_part_fails_unrun_if_its_build_fails() {
    let tree = Stubbed::new();
    let (has_passed, printed) = tree.run("FAILING='fuzz build' .ci/nightly 60 fuzz");
    assert!(
        !has_passed && printed.contains("FAILED  fuzz (not run") && !tree.calls().contains("-max_total_time"),
        "{printed}"
    );
}

#[test]
fn the_fixed_worlds_all_run_and_any_of_them_fails_the_part() {
    let tree = Stubbed::new();
    assert!(tree.run(".ci/nightly fixed-worlds").0);

    for failing in ["quorums", "crashes", "news_reaches"] {
        let tree = Stubbed::new();
        let (has_passed, printed) = tree.run(&format!("FAILING={failing} .ci/nightly fixed-worlds"));
        assert!(!has_passed && tree.calls().contains("news_reaches"), "{printed}");
    }
}

#[test]
fn seeds_builds_the_search_and_fails_with_it() {
    let tree = Stubbed::new();
    assert!(tree.run(".ci/seeds 2 7 sentinels").0);
    assert_eq!(tree.calls(), "cargo build --quiet --profile test --workspace --bin seeds\nseeds 2 7 sentinels\n");

    assert!(!tree.run("FAILING=replication .ci/seeds 0 5 replication").0);
}
