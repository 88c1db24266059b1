//! The temporary snapshots that a crash leaves behind. Each can be as large as the data, so a start removes them.
//!
//! Servers may share a folder. One of ours locks its temporary file, which also holds between containers. Redis does not,
//! so a file also stays while the process in its name has it open.

use crate::disk::RealDisk;
use persist::disk::{Disk, Handle};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// No process ID is this large, and every Unix time since 2001 is.
const UNIX_TIME_MIN: u64 = 1_000_000_000;

/// Keeps a starting server from removing a temporary file, for as long as the result lives. Where that fails, the starting server cannot
/// lock the file either.
pub fn protect(path: &Path) -> Option<Handle> {
    RealDisk.lock(path).ok()
}

/// The process ID in the name of a temporary snapshot: `temp-PID.rdb`, `temp-PID.N.rdb`, `temp-TIME.PID.rdb` or `temp-sync-PID-THREAD.rdb`.
fn writer_of(name: &str) -> Option<u64> {
    let middle = name.strip_prefix("temp-")?.strip_suffix(".rdb")?;
    let number = |text: &str| text.parse::<u64>().ok().filter(|number| number.to_string() == text);
    if let Some(rest) = middle.strip_prefix("sync-") {
        return number(rest.split_once("-ThreadId(")?.0);
    }
    match middle.split_once('.') {
        Some((first, second)) => {
            let (first, second) = (number(first)?, number(second)?);
            Some(if first >= UNIX_TIME_MIN { second } else { first })
        }
        None => number(middle).filter(|pid| *pid < UNIX_TIME_MIN),
    }
}

/// The writer of a file that this user owns would show its descriptors.
fn is_open_in(pid: u64, file: &fs::Metadata) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    let mut open = descriptors.flatten().filter_map(|entry| fs::metadata(entry.path()).ok());
    open.any(|open| (open.dev(), open.ino()) == (file.dev(), file.ino()))
}

/// Removes this user's temporary snapshots that nobody is writing, and returns their paths. `spared` is the name of the data file.
pub fn remove_all(dir: &Path, spared: &str) -> Vec<PathBuf> {
    let mut removed = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let writer = entry.file_name().to_str().filter(|name| *name != spared).and_then(writer_of);
        let (Some(pid), Ok(file), path) = (writer, entry.metadata(), entry.path()) else { continue };
        let is_ours = file.is_file() && file.uid() == rustix::process::geteuid().as_raw();
        if is_ours && !is_open_in(pid, &file) && protect(&path).is_some() && fs::remove_file(&path).is_ok() {
            removed.push(path);
        }
    }
    removed.sort();
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_snapshots_without_a_writer_are_removed() {
        let folder = std::env::temp_dir().join(format!("rekindle-leftovers-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let open = format!("temp-1772366403.{}.rdb", std::process::id());
        let gone = ["temp-1772366403.7.rdb", "temp-7.2.rdb", "temp-7.rdb", "temp-sync-7-ThreadId(3).rdb"];
        let kept = ["temp-8.rdb", &open, "temp-9.rdb", "temp-backup.rdb", "temp-20260101120000.rdb", "temp-7.rdb.old"];
        gone.iter().chain(&kept).for_each(|name| fs::write(folder.join(name), "data").unwrap());
        let _writers = (protect(&folder.join(kept[0])), fs::File::open(folder.join(&open)).unwrap());
        assert_eq!(remove_all(&folder, kept[2]), gone.map(|name| folder.join(name)));
        assert!(kept.iter().all(|name| folder.join(name).exists()));
        fs::remove_dir_all(folder).unwrap();
    }
}
