//! Child processes and temporary folders, and removing all of them whatever happens.
//!
//! Each is removed when it is dropped. A deadline or an interrupt cannot wait for that, because the measuring thread may be
//! stuck: [`abort`] removes them from another thread, and exits. Only a `kill -9` of the tool leaves something behind.

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What has to be removed. It is locked while something is added, so that nothing new appears during [`abort`].
static OWNED: Mutex<Owned> = Mutex::new(Owned { processes: Vec::new(), folders: Vec::new(), mount: None });

struct Owned {
    processes: Vec<u32>,
    folders: Vec<PathBuf>,
    /// The file system that gets the new folders.
    mount: Option<PathBuf>,
}

fn owned() -> MutexGuard<'static, Owned> {
    OWNED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ends all processes that the tool has started, removes its folders, and exits.
pub fn abort(reason: &str, status: i32) -> ! {
    // The lock is never released: the measuring thread, which now sees its servers die, stops at it and reports nothing.
    let owned = owned();
    // The children include tools that were run to their end in one call, and so are not on the list.
    owned.processes.iter().copied().chain(children(std::process::id())).for_each(kill_with_descendants);
    if let Some(place) = &owned.mount {
        unmount(place);
    }
    owned.folders.iter().for_each(|folder| remove(folder));
    // `eprintln!` would panic on a closed pipe, and the process would stay.
    writeln!(std::io::stderr(), "bench: {reason}").ok();
    std::process::exit(status)
}

/// The children of a process.
pub fn children(id: u32) -> Vec<u32> {
    let Ok(threads) = fs::read_dir(format!("/proc/{id}/task")) else { return Vec::new() };
    let mut found = Vec::new();
    for thread in threads.flatten() {
        if let Ok(list) = fs::read_to_string(thread.path().join("children")) {
            found.extend(list.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
        }
    }
    found
}

/// A peer saves in a forked child, and a part of the report has servers of its own.
fn kill_with_descendants(id: u32) {
    let Some(pid) = Pid::from_raw(id as i32) else { return };
    // A stopped process starts no more children. A signal fails only if the process has ended already.
    kill_process(pid, Signal::STOP).ok();
    children(id).into_iter().for_each(kill_with_descendants);
    kill_process(pid, Signal::KILL).ok();
}

fn remove(folder: &Path) {
    // A process that was killed a moment ago may still create a file.
    for _ in 0..10 {
        if fs::remove_dir_all(folder).is_ok() || !folder.exists() {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn unmount(place: &Path) {
    // A process that was killed a moment ago may still have files open. The loop device goes with the last of them.
    Command::new("umount").arg("--lazy").arg(place).output().ok();
}

/// The place of a file system that gets all new temporary folders; dropping it unmounts that.
#[derive(Debug)]
pub struct Mount(PathBuf);

impl Mount {
    /// Takes the place before the file system is mounted there, so that an interrupt cannot leave it behind.
    pub fn own(place: PathBuf) -> Mount {
        owned().mount = Some(place.clone());
        Mount(place)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount(&self.0);
        owned().mount = None;
    }
}

/// A temporary folder; dropping it removes it.
#[derive(Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// Creates an empty one.
    pub fn new() -> Result<Folder> {
        let mut owned = owned();
        let parent = owned.mount.clone().unwrap_or_else(std::env::temp_dir);
        let path = tempfile::Builder::new().prefix("rekindle-bench-").tempdir_in(parent)?.keep();
        owned.folders.push(path.clone());
        Ok(Folder(path))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        remove(&self.0);
        owned().folders.retain(|folder| *folder != self.0);
    }
}

/// A child process; dropping it ends it and its descendants.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command.
    pub fn start(command: &mut Command) -> Result<Process> {
        let mut owned = owned();
        let child = command.spawn().with_context(|| format!("starting {}", command.get_program().display()))?;
        owned.processes.push(child.id());
        Ok(Process(child))
    }

    /// Its id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// How it has ended, or `None` while it runs.
    pub fn status(&mut self) -> Result<Option<ExitStatus>> {
        // Once it is reaped, its id may become that of a stranger, so it leaves the list in the same step.
        let mut owned = owned();
        let status = self.0.try_wait()?;
        if status.is_some() {
            owned.processes.retain(|id| *id != self.id());
        }
        Ok(status)
    }

    /// Waits for its end, and fails if that takes longer than `limit`.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let began = Instant::now();
        loop {
            if let Some(status) = self.status()? {
                return Ok(status);
            }
            ensure!(began.elapsed() < limit, "it did not end within {} s", limit.as_secs());
            // A kill is noticed at once, while a long wait hardly disturbs what is being measured.
            std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_micros(100), Duration::from_millis(200)));
        }
    }

    /// Ends it as a power cut would.
    pub fn kill(&mut self) -> Result<()> {
        if self.status()?.is_none() {
            kill_with_descendants(self.id());
        }
        self.wait(Duration::from_secs(60)).map(drop)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Nothing more can be done about a process that outlives SIGKILL.
        self.kill().ok();
    }
}
