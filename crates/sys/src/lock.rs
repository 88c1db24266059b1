//! Advisory locks on files. The standard library cannot ask who else holds one.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};

/// Takes the exclusive lock of a file, until the file is closed.
///
/// # Errors
/// `WouldBlock` if another process holds it, and `Unsupported` if the file system has no locks.
pub fn try_lock(file: &File) -> io::Result<()> {
    let Err(error) = file.try_lock() else { return Ok(()) };
    let error = io::Error::from(error);

    // NFS without its lock daemon says ENOLCK.
    let has_no_locks = matches!(error.raw_os_error(), Some(libc::ENOLCK | libc::EOPNOTSUPP | libc::ENOSYS));
    Err(if has_no_locks { io::Error::new(io::ErrorKind::Unsupported, error) } else { error })
}

/// Takes a shared lock of a file that is open for reading, until the file is closed. [`try_lock`] does not see it.
///
/// # Errors
/// If the file system has no locks, or another program has locked the file for writing.
pub fn share(file: impl AsFd) -> io::Result<()> {
    lock_range(file, libc::F_OFD_SETLK, libc::F_RDLCK).map(drop)
}

/// Whether the file has a lock of [`share`] that was taken through another opening of it. Taking the exclusive lock
/// would tell that too, but a failed attempt can cost the caller its own.
///
/// # Errors
/// If the file system has no locks.
pub fn has_other_holder(file: impl AsFd) -> io::Result<bool> {
    let conflict = lock_range(file, libc::F_OFD_GETLK, libc::F_WRLCK)?;
    Ok(libc::c_int::from(conflict.l_type) != libc::F_UNLCK)
}

/// Runs a command of `fcntl` on the whole file, and returns the lock as the kernel has left it.
fn lock_range(file: impl AsFd, command: libc::c_int, kind: libc::c_int) -> io::Result<libc::flock> {
    // SAFETY: the structure has only numbers, and zeros mean the whole file.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = kind as libc::c_short;

    // SAFETY: both commands take a pointer to that structure, and the descriptor is open while it is borrowed.
    if unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, &raw mut lock) } == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(lock)
}
