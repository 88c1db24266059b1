//! How the process was started, so that it can start again in place.
//!
//! `exec` keeps the process ID. So a restart needs no supervisor, and neither systemd nor a container sees an exit.

use options::Config;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::{env, io};

/// The program, the arguments and the working directory of the start.
#[derive(Debug)]
pub struct Launch {
    program: PathBuf,
    name: OsString,
    args: Vec<OsString>,
    folder: PathBuf,
    can_repeat: bool,
}

impl Launch {
    /// Call this before the server changes its directory, and before its title overwrites the arguments.
    pub fn record(config: &Config) -> Self {
        let mut args = env::args_os();
        let name = args.next().unwrap_or_default();
        let reads_input = env::args_os().any(|arg| arg == "-" || arg == "/dev/stdin");

        Self {
            program: env::current_exe().unwrap_or_else(|_| name.clone().into()),
            name,
            args: args.collect(),
            folder: env::current_dir().unwrap_or_default(),
            can_repeat: config.appendonly && !reads_input,
        }
    }

    /// Whether another start would find its options, and would load the append-only file.
    pub fn can_repeat(&self) -> bool {
        self.can_repeat
    }

    /// Replaces the process. Returns only if that fails.
    pub fn repeat(&self) -> io::Error {
        // `sudo -u` can start a server in a directory that it may not enter. No relative path has worked there either.
        let _ = env::set_current_dir(&self.folder);

        // Upstart would not wake a process that stops itself for a second time.
        Command::new(&self.program).arg0(&self.name).args(&self.args).env_remove("UPSTART_JOB").exec()
    }
}
