//! The languages in which the programs of `tests/ecosystem` are written, and their packages.

use crate::support::{have, missing};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

pub const JOBS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ecosystem");

/// A language with its packages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Js,
    Python,
    /// With the packages that need an earlier redis-py.
    PythonRedis5,
}

impl Language {
    /// What runs it.
    fn program(self) -> &'static str {
        match self {
            Self::Js => "node",
            Self::Python | Self::PythonRedis5 => "python3",
        }
    }

    /// The list of packages, and the command that installs them into a folder.
    fn installation(self, folder: &Path) -> (PathBuf, Command) {
        let jobs = Path::new(JOBS);
        let (list, mut command) = match self {
            Self::Js => (jobs.join("js/package.json"), Command::new("npm")),
            Self::Python => (jobs.join("python/requirements.txt"), Command::new("python3")),
            Self::PythonRedis5 => (jobs.join("python/requirements-redis5.txt"), Command::new("python3")),
        };
        match self {
            Self::Js => {
                std::fs::copy(&list, folder.join("package.json")).unwrap();
                command.args([
                    "install",
                    "--no-audit",
                    "--no-fund",
                    "--ignore-scripts",
                    "--no-package-lock",
                    "--prefix",
                ]);
            }
            Self::Python | Self::PythonRedis5 => {
                command.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r"]).arg(&list);
                command.arg("--target");
            }
        }
        command.arg(folder);
        (list, command)
    }

    /// The command that runs a job against this port, for at most `limit` seconds.
    pub fn job(self, packages: &Path, job: &str, port: u16, limit: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args([limit, self.program()]);
        match self {
            Self::Js => command.arg(format!("{JOBS}/js/run.js")).env("NODE_PATH", packages.join("node_modules")),
            Self::Python | Self::PythonRedis5 => {
                command.args(["-B", &format!("{JOBS}/python/run.py")]).env("PYTHONPATH", packages)
            }
        };
        command.args([job, &port.to_string()]);
        command
    }

    /// The folder with the packages; nothing where they cannot be had.
    pub fn packages(self) -> Option<&'static Path> {
        static FOLDERS: [OnceLock<Option<PathBuf>>; 3] = [const { OnceLock::new() }; 3];
        let folder = FOLDERS[self as usize].get_or_init(|| {
            if !have(self.program()) || (self == Self::Js && !have("npm")) {
                return None;
            }
            let suffix = if self == Self::PythonRedis5 { "-redis5" } else { "" };
            let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("ecosystem-{}{suffix}", self.program()));
            std::fs::create_dir_all(&folder).unwrap();
            // With nextest each test is a process, and only one may install at a time.
            let lock = std::fs::File::create(folder.with_extension("lock")).unwrap();
            lock.lock().unwrap();
            let (list, mut install) = self.installation(&folder);
            let (wanted, done) = (std::fs::read(list).unwrap(), folder.join("installed"));
            if std::fs::read(&done).is_ok_and(|installed| installed == wanted) {
                return Some(folder);
            }
            let output = install.output().unwrap();
            if !output.status.success() {
                missing(&format!("packages ({})", String::from_utf8_lossy(&output.stderr)));
                return None;
            }
            std::fs::write(done, wanted).unwrap();
            Some(folder)
        });
        folder.as_deref()
    }
}
