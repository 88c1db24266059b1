//! What the program does with a server that never answers.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// It has a child, as a peer has while it saves, and notes both ids.
const SILENT_SERVER: &str = r#"#!/bin/sh
if [ "$1" = --version ]; then echo "rekindle 1.0"; exit; fi
sleep 60 &
echo $$ $! >> "$(dirname "$0")/ids"
wait
"#;

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    // Shorter than the 20 s after which the program gives up on a silent server anyway.
    let limit = Instant::now() + Duration::from_secs(15);
    while !holds() {
        assert!(Instant::now() < limit, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A repository with a silent server, and a folder for the program's temporary ones.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        let place = Place(tempfile::tempdir().unwrap());
        for folder in ["tmp", "bench/results"] {
            fs::create_dir_all(place.path(folder)).unwrap();
        }
        fs::write(place.path("rekindle"), SILENT_SERVER).unwrap();
        fs::set_permissions(place.path("rekindle"), fs::Permissions::from_mode(0o755)).unwrap();
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn start(&self, words: &str) -> Child {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
        command.args(words.split(' ')).args(["--ours", "rekindle", "--peer", "peer=./rekindle"]);
        command.current_dir(&self.0).env("TMPDIR", self.path("tmp"));
        command.stderr(fs::File::create(self.path("errors")).unwrap()).spawn().unwrap()
    }

    /// Waits for the end, checks that nothing is left behind, and returns the exit status and the messages.
    fn finish(&self, mut bench: Child) -> (Option<i32>, String) {
        wait_until("bench ends", || bench.try_wait().unwrap().is_some());
        for id in fs::read_to_string(self.path("ids")).unwrap().split_whitespace() {
            let runs = || fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
            wait_until("the servers end", || !runs());
        }
        assert_eq!(fs::read_dir(self.path("tmp")).unwrap().count(), 0, "a folder is left");
        (bench.wait().unwrap().code(), fs::read_to_string(self.path("errors")).unwrap())
    }
}

#[test]
fn a_measurement_past_its_deadline_fails_by_name_and_leaves_nothing() {
    let place = Place::new();
    let (status, errors) = place.finish(place.start("latency --deadline 2"));
    assert_eq!(status, Some(124));
    assert!(errors.contains("latency did not end within its deadline"), "{errors}");
}

#[test]
fn a_report_goes_on_after_a_deadline_and_keeps_the_saved_results() {
    let place = Place::new();
    fs::write(place.path("bench/results/always.json"), "old").unwrap();
    let (status, errors) = place.finish(place.start("report --only always,load --deadline 2"));
    assert_eq!(status, Some(1));
    assert!(errors.contains("part always: its deadline") && errors.contains("part load: its deadline"), "{errors}");
    assert!(errors.trim_end().ends_with("always,load"), "{errors}");
    assert_eq!(fs::read_to_string(place.path("bench/results/always.json")).unwrap(), "old");
}

#[test]
fn an_interrupted_report_leaves_nothing_of_the_running_part() {
    let place = Place::new();
    let bench = place.start("report --only load");
    wait_until("a server starts", || fs::read_to_string(place.path("ids")).is_ok_and(|ids| ids.ends_with('\n')));
    kill_process(Pid::from_child(&bench), Signal::TERM).unwrap();
    assert_eq!(place.finish(bench).0, Some(130));
}
