//! One bash in an empty folder, in which a test types commands as the reader of a document does.
//!
//! Variables, functions and background jobs last from one command to the next. The shell leads a process group, and the whole group
//! is killed when the test ends, or when the test's process dies and so closes the shell's input. Commands must not daemonize.

use super::admission::admit;
use super::session::Terminal;
use super::{Folder, holds_within, program};
use rustix::process::{Pid, Signal, kill_process_group};
use std::cell::Cell;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The servers of a typical page: a primary, two replicas and three sentinels. A test with more admits them first.
const SERVERS: usize = 6;

pub struct Shell {
    bash: Child,
    /// Holds `bin`, the files of each command, and `work`, where the commands run.
    folder: Folder,
    commands: Cell<u32>,
}

impl Shell {
    /// Starts one that finds our program as `rekindle`.
    pub fn start() -> Self {
        Self::run_by(Command::new("bash"))
    }

    /// Starts one with a network and mounts of its own, so that commands can use the default ports and paths.
    pub fn isolated() -> Option<Self> {
        let unshare = |words: &[&str]| {
            let mut command = Command::new("unshare");
            command.args(["--map-root-user", "--net", "--mount"]).args(words);
            command
        };
        if !unshare(&["ip", "link", "set", "lo", "up"]).output().is_ok_and(|output| output.status.success()) {
            super::missing("`ip`, and namespaces for a network and for mounts");
            return None;
        }

        let shell = Self::run_by(unshare(&["bash"]));
        shell.send("ip link set lo up; unset REKINDLE_GROUP");
        Some(shell)
    }

    fn run_by(mut command: Command) -> Self {
        admit(SERVERS);
        let folder = Folder::new();
        for name in ["bin", "work"] {
            fs::create_dir(folder.file(name)).unwrap();
        }
        command.env("PATH", format!("{}:{}", folder.file("bin"), std::env::var("PATH").unwrap()));
        // Clients print replies as they do on a terminal.
        command.env("FAKETTY", "1").env("LC_ALL", "C");
        command.current_dir(folder.file("work")).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        let shell = Self { bash: command.stderr(Stdio::null()).spawn().unwrap(), folder, commands: Cell::new(0) };
        shell.send("trap 'kill -KILL 0' EXIT");
        shell.install("rekindle", Path::new(program()));
        shell
    }

    /// Puts a program first in the path, under this name.
    pub fn install(&self, name: &str, program: &Path) {
        std::os::unix::fs::symlink(program, self.folder.path().join("bin").join(name)).unwrap();
    }

    fn send(&self, line: &str) {
        writeln!(self.bash.stdin.as_ref().unwrap(), "{line}").unwrap();
    }
}

impl Terminal for Shell {
    /// Longer than the TILT of a sentinel that a loaded machine has stalled.
    const LIMIT: Duration = Duration::from_secs(60);
    const PAUSE: Duration = Duration::from_millis(50);

    fn enter_lines(&self, lines: &str) -> (bool, String) {
        // Each command has an output file of its own, because the jobs that it starts keep writing to it.
        let number = self.commands.replace(self.commands.get() + 1);
        let [script, output, status] = ["sh", "out", "status"].map(|end| self.folder.file(&format!("{number}.{end}")));
        fs::write(&script, format!("{lines}\n")).unwrap();
        self.send(&format!(". '{script}' </dev/null >'{output}' 2>&1; echo $? >'{status}'"));
        let read = |file: &str| String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).replace('\r', "");
        let has_ended = holds_within(Self::LIMIT, || read(&status).ends_with('\n'));
        assert!(has_ended, "this does not end:\n$ {lines}\n{}", read(&output));
        (read(&status) == "0\n", read(&output).trim().to_owned())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.bash), Signal::KILL);
        let _ = self.bash.wait();
        if std::thread::panicking() {
            let mut logs = Command::new("find");
            logs.args([".", "-name", "*log", "-type", "f", "-exec", "tail", "-vn", "40", "{}", "+"]);
            if let Ok(logs) = logs.current_dir(self.folder.file("work")).output() {
                eprintln!("{}", String::from_utf8_lossy(&logs.stdout));
            }
        }
    }
}

#[test]
fn jobs_end_with_the_shell_also_when_a_command_fails() {
    let shell = Shell::start();
    let (_, pid) = shell.enter_lines("sleep 600 & echo $!");
    let is_alive = || fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(b"sleep"));
    super::wait_until(super::PATIENCE, is_alive);
    let replay = move || super::session::replay(&shell, "\n```console\n$ false\n```");
    assert!(std::thread::spawn(replay).join().is_err());
    super::wait_until(super::PATIENCE, || !is_alive());
}
