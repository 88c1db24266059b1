//! A copy of the append-only file's directory that was made with hard links, as by `cp -al`.
//!
//! Such a copy shares its lock with the original, and also the file that the original's server appends to. So a lock
//! names the inode of its directory, and a copy gets files of its own before anything is written there.

use persist::disk::parent;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// A longer lock file was not written by this program.
const OWNER_BYTES_MAX: u64 = 32;

/// The text that a lock has in the directory that it was made for.
fn owner_text(lock: &Path) -> io::Result<String> {
    Ok(format!("{}\n", fs::metadata(parent(lock))?.ino()))
}

/// Whether the lock is a hard link to that of another directory. The empty lock of an earlier release proves nothing.
fn is_borrowed(lock: &Path) -> bool {
    let is_linked = fs::symlink_metadata(lock)
        .is_ok_and(|facts| facts.is_file() && facts.nlink() > 1 && (1..=OWNER_BYTES_MAX).contains(&facts.len()));
    if !is_linked {
        return false;
    }

    match (fs::read_to_string(lock), owner_text(lock)) {
        (Ok(owner), Ok(own)) => owner.ends_with('\n') && owner != own,
        _ => false,
    }
}

/// Notes that the lock, which the caller holds, belongs to its directory.
pub(crate) fn record_owner(lock: &Path) {
    let record = || -> io::Result<()> {
        let own = owner_text(lock)?;
        let facts = fs::symlink_metadata(lock)?;
        // A lock with several names and no owner may belong to any of their directories.
        if !facts.is_file() || facts.nlink() > 1 {
            return Ok(());
        }

        let file = File::options().write(true).open(lock)?;
        file.write_all_at(own.as_bytes(), 0)?;
        file.set_len(own.len() as u64)
    };
    // Without the record, as on a full disk, a hard-linked copy is refused while this server runs.
    let _ = record();
}

/// If the lock's directory is a hard-linked copy, removes the lock there and copies the files that `is_written` names.
///
/// # Errors
/// If a file cannot be copied; the next call then continues. `WouldBlock` if another process is doing the same.
pub(crate) fn separate(lock: &Path, is_written: &dyn Fn(&str) -> bool) -> io::Result<()> {
    if !is_borrowed(lock) {
        return Ok(());
    }

    // Otherwise a second process could remove the new lock of the first.
    let directory = File::open(parent(lock))?;
    if let Err(error) = sys::lock::try_lock(&directory) {
        // A caller would take `Unsupported` as leave to use the shared files without a lock.
        let has_no_locks = error.kind() == io::ErrorKind::Unsupported;
        return Err(if has_no_locks { io::ErrorKind::WouldBlock.into() } else { error });
    }
    if !is_borrowed(lock) {
        return Ok(());
    }

    let temporary = lock.with_extension("copying");
    for entry in fs::read_dir(parent(lock))? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_written) && entry.metadata()?.nlink() > 1 {
            copy_in_place(&entry.path(), &temporary).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        }
    }

    // The lock goes last, since it is the only sign that files are still shared.
    directory.sync_all()?;
    fs::remove_file(lock)
}

fn copy_in_place(path: &Path, temporary: &Path) -> io::Result<()> {
    persist::disk::found(fs::remove_file(temporary))?;
    fs::copy(path, temporary)?;
    File::open(temporary)?.sync_all()?;
    fs::rename(temporary, path)
}
