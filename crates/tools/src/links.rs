//! `rekindle links`: symbolic links under which this program acts as Redis's and Valkey's programs.

use clap::Parser;
use client::{AccessError, KnownGroup};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs, io};

/// The commands that Redis installs as programs of their own.
pub const LINKED: [&str; 6] = ["server", "sentinel", "cli", "benchmark", "check-rdb", "check-aof"];

/// The kind of name by which the program was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// `rekindle`, or a link such as `rekindle-cli`.
    Own,
    /// A link such as `redis-cli`.
    Redis,
    /// A link such as `valkey-cli`.
    Valkey,
}

impl Name {
    /// The group of `REKINDLE_GROUP`, if it applies to this call.
    ///
    /// Whoever types `redis-cli flushall` means 127.0.0.1. Such a call gets neither the group's primary nor its login.
    pub(crate) fn group(self, has_address: bool) -> Result<Option<KnownGroup>, AccessError> {
        if self != Self::Own && !has_address {
            return Ok(None);
        }
        KnownGroup::for_commands()
    }
}

/// Creates links named redis-server, valkey-cli and so on, which point to this program.
#[derive(Parser, Debug)]
#[command(name = "rekindle links")]
pub struct Options {
    /// The directory for the links, such as /usr/local/bin. It is created if it is missing.
    dir: PathBuf,
    /// Replace links of these names that point elsewhere. Files that are not links are never replaced.
    #[arg(long)]
    force: bool,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run(args, 1, link_all)
}

fn file_error(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn link_all(Options { dir, force }: &Options) -> Result<u8, String> {
    let program = env::current_exe().map_err(file_error(Path::new("/proc/self/exe")))?;
    fs::create_dir_all(dir).map_err(file_error(dir))?;
    let names = ["redis", "valkey"].into_iter().flat_map(|family| LINKED.map(|command| format!("{family}-{command}")));
    let links: Vec<PathBuf> = names.map(|name| dir.join(name)).collect();
    // All names are checked first, so that a refusal leaves no mix of our links and another installation.
    let mut to_create = Vec::new();
    for link in &links {
        match fs::symlink_metadata(link) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => to_create.push((link, false)),
            Err(error) => return Err(file_error(link)(error)),
            Ok(found) if !found.is_symlink() => {
                return Err(format!("{} exists: move it away, or choose another destination", link.display()));
            }
            Ok(_) if fs::canonicalize(link).is_ok_and(|target| target == program) => {}
            Ok(_) if *force => to_create.push((link, true)),
            Ok(_) => return Err(format!("{} is a link to another program: --force replaces it", link.display())),
        }
    }
    for (link, replaces) in to_create {
        if replaces {
            fs::remove_file(link).map_err(file_error(link))?;
        }
        std::os::unix::fs::symlink(&program, link).map_err(file_error(link))?;
    }
    println!("{} links in {} point to {}", links.len(), dir.display(), program.display());
    Ok(0)
}
