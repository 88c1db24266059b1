//! A sentinel's configuration file that several containers mount.
//!
//! Such a file cannot be replaced, so it would be written in place, and each process would get the ID of
//! the last writer. So each process holds a shared lock on the file, and one that has seen another's lock never writes.

use persist::disk::parent;
use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// A process has one configuration file, which several threads write. This is set only if no rename can replace it.
static MOUNTED: OnceLock<Mounted> = OnceLock::new();

struct Mounted {
    /// The file with this process's lock, or why it has none.
    file: io::Result<File>,
    /// The other process may only be down for a moment, so this is never cleared.
    was_shared: AtomicBool,
}

/// Shows other processes that this one uses the file.
pub fn announce(path: &Path) {
    if is_replaceable(path) {
        return;
    }

    let lock = |file: File| sys::lock::share(&file).map(|()| file);
    MOUNTED.get_or_init(|| Mounted { file: File::open(path).and_then(lock), was_shared: AtomicBool::new(false) });
    watch();
}

fn is_replaceable(path: &Path) -> bool {
    let is_mount_point = match rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        Ok(facts) if facts.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            facts.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        // Linux tells that only from 5.8 on. A container's mounts come from another file system than its folders.
        Ok(_) | Err(_) => {
            let device = |path| rustix::fs::lstat(path).map(|facts| facts.st_dev);
            device(path) != device(parent(path))
        }
    };

    !is_mount_point && rustix::fs::access(parent(path), Access::WRITE_OK).is_ok()
}

/// Looks for other processes that use the file. Call it each second.
pub fn watch() {
    if let Some(Mounted { file: Ok(file), was_shared }) = MOUNTED.get()
        && sys::lock::has_other_holder(file).is_ok_and(|is_held| is_held)
    {
        was_shared.store(true, Ordering::Relaxed);
    }
}

/// Whether another process has used the file while this one ran.
pub fn is_shared() -> bool {
    watch();
    MOUNTED.get().is_some_and(|mounted| mounted.was_shared.load(Ordering::Relaxed))
}

/// Checks that this process may write the file.
///
/// # Errors
/// If another process has used it, or if no lock can tell.
pub fn check_own() -> io::Result<()> {
    let problem = match MOUNTED.get() {
        Some(Mounted { file: Err(error), .. }) => format!("no lock shows whether another process uses it ({error})"),
        Some(_) if is_shared() => "another process has used it too".to_owned(),
        Some(_) | None => return Ok(()),
    };

    let cure = "Give each process a directory with its own copy, and restart this one";
    Err(io::Error::other(format!("the file cannot be replaced, and {problem}. {cure}")))
}
