//! A second process that winds the move down if the tool dies near the switch.
//!
//! `FAILOVER` has no time limit once the source has begun to connect to the target, and Redis's sentinels need half a minute or more to
//! notice a switch. So somebody has to stay. The guard is this program with the same arguments, in a process group of its own. It waits
//! on a pipe: a byte dismisses it, and the pipe's end without a byte means that the tool has died.

use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// The environment variable that makes a process the guard.
const MARK: &str = "REKINDLE_MIGRATE_GUARD";

pub struct Guard(Child);

impl Guard {
    /// Starts the guard, and waits until it knows the group.
    pub fn start() -> io::Result<Self> {
        let mut args = std::env::args_os();
        let mut command = Command::new(std::env::current_exe()?);
        command.arg0(args.next().unwrap_or_default()).args(args).env(MARK, "1").process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        child.stdout.take().expect("the output is a pipe").read_exact(&mut [0])?;
        Ok(Self(child))
    }

    pub fn dismiss(mut self) {
        if let Some(mut pipe) = self.0.stdin.take() {
            let _ = pipe.write_all(b".");
        }
        let _ = self.0.wait();
    }
}

pub fn is_this_process() -> bool {
    std::env::var_os(MARK).is_some()
}

/// In the guard: says that it is ready, and waits for the tool. Returns whether the tool has died.
pub fn outlives_the_tool() -> bool {
    let _ = io::stdout().write_all(b"\n");
    io::stdin().read_exact(&mut [0]).is_err()
}
