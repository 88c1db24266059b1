//! `rekindle restore` into running servers, and from the sources that `durability/tools.rs` does not have.

mod archives;
mod clusters;
mod doubts;
mod faults;
mod gate;
mod interruptions;
mod locks;
mod servers;
mod slots;

use crate::support::waiting::Ending;
use crate::support::{Folder, Killed, PATIENCE, Server, program, wait_until};
use std::fs::{File, read_to_string};
use std::process::{Command, Stdio};

fn uri(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

/// A run of the program, with both its outputs in one file.
struct Run {
    process: Killed,
    folder: Folder,
}

impl Run {
    fn start(args: &[&str]) -> Self {
        let folder = Folder::new();
        let output = File::create(folder.file("output")).unwrap();
        let mut command = Command::new(program());
        command.args(args).stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        Self { process: Killed(command.spawn().unwrap()), folder }
    }

    fn finish(mut self) -> (std::process::ExitStatus, String) {
        let status = self.process.0.wait_for_end();
        (status, read_to_string(self.folder.file("output")).unwrap())
    }

    /// Waits for its end, and returns what it has printed.
    #[track_caller]
    fn expect(self, succeeds: bool, part: &str) -> String {
        let (status, printed) = self.finish();
        assert!(status.success() == succeeds && printed.contains(part), "{status}: {printed}");
        printed
    }
}

/// A source: the file of `rekindle backup`, or any other path in a folder.
struct Backup {
    folder: Folder,
    path: String,
}

impl Backup {
    fn of(server: &Server) -> Self {
        let folder = Folder::new();
        let path = folder.file("backup.rdb");
        Run::start(&["backup", &uri(server.port), &path]).expect(true, "");
        Self { folder, path }
    }

    fn start(&self, into: &str, more: &[&str]) -> Run {
        Run::start(&[&["restore", &self.path, "--into", into], more].concat())
    }

    /// Kills a restore when it has sent so many bytes.
    #[track_caller]
    fn interrupt(&self, target: &Server, more: &[&str], bytes: usize) {
        let gate = gate::Gate::before(target.port, bytes);
        let restore = self.start(&uri(gate.port), more);
        gate.wait();
        drop((restore, gate));
        await_disconnection(target);
    }

    #[track_caller]
    fn restore(&self, port: u16, more: &[&str], part: &str) -> String {
        self.start(&uri(port), more).expect(true, part)
    }

    #[track_caller]
    fn is_refused(&self, port: u16, more: &[&str], part: &str) -> String {
        self.start(&uri(port), more).expect(false, part)
    }
}

/// Runs commands whose words are separated by spaces. None may fail.
#[track_caller]
fn run(server: &Server, lines: &[&str]) {
    let mut client = server.client();
    for line in lines {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, resp::Value::Error(_)), "{line}: {reply:?}");
    }
}

/// Calls a server as the restore does, which its lock lets through.
fn behind_lock(server: &Server, words: &[&str]) -> resp::Value {
    let mut client = server.client();
    client.ok(&["CLIENT", "SETNAME", "rekindle-restore"]);
    client.call(words)
}

/// Waits until a server has run the last request of a restore that was killed.
fn await_disconnection(server: &Server) {
    wait_until(PATIENCE, || !server.text(&["CLIENT", "LIST"]).contains("name=rekindle-restore"));
}

const LIBRARY: &str = "#!lua name=mine\nredis.register_function('one', function() return 1 end)";

/// Sets the keys `key:1` and so on to strings of this length.
fn populate(server: &Server, keys: usize, bytes: usize) {
    let script =
        format!("for i = 1, {keys} do redis.call('SET', 'key:' .. i, string.rep(i % 10, {bytes})) end return 1");
    assert_eq!(server.int(&["EVAL", &script, "0"]), 1);
}

#[test]
fn a_dry_run_takes_no_folder_for_a_data_file() {
    let folder = Folder::new();
    std::fs::create_dir(folder.file("dump.rdb")).unwrap();
    let source = Backup { path: folder.file(""), folder };
    let printed = source.start(&source.folder.file("restored"), &["--dry-run"]).expect(false, "is a directory");
    assert!(!printed.contains("Would read"), "{printed}");
}
