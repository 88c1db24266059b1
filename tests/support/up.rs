//! Runs of `rekindle up`.

use crate::support::admission::admit;
use crate::support::{Folder, program};
use std::process::{Child, Command, Stdio};

/// Starts `rekindle up` with its six processes on the ports from `first` on.
pub fn up(first: u16, options: &[&str]) -> Command {
    admit(6);
    let mut command = Command::new(program());
    command.args(["up", "--port", &first.to_string(), "--sentinel-port", &(first + 3).to_string()]).args(options);
    command
}

/// `rekindle up`, or what runs it: told to stop at the end of the test, however that comes, so that it stops all others.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.try_wait().is_ok_and(|end| end.is_none()) {
            let _ = Command::new("kill").arg(self.0.id().to_string()).status();
            let _ = self.0.wait();
        }
    }
}

/// Runs a line of the shell in a terminal, whose keys come from a pipe; what it shows is in the file `screen`.
pub fn in_terminal(line: &str, folder: &Folder) -> Running {
    admit(6);
    let mut command = Command::new("script");
    command.args(["-q", "-f", "-c", line]).arg(folder.file("screen")).env("TERM", "xterm");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    Running(command.spawn().unwrap())
}
