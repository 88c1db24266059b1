//! Advisory locks on files. The standard library has them only from Rust 1.89 on.

use std::io;
use std::os::fd::{AsFd, AsRawFd};

/// Takes the exclusive lock of a file, until the file is closed.
///
/// # Errors
/// `WouldBlock` if another process holds it, and `Unsupported` if the file system has no locks.
pub fn try_lock(file: impl AsFd) -> io::Result<()> {
    // SAFETY: the call takes only numbers, and the descriptor is open while it is borrowed.
    if unsafe { libc::flock(file.as_fd().as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // NFS without its lock daemon says ENOLCK.
    let has_no_locks = matches!(error.raw_os_error(), Some(libc::ENOLCK | libc::EOPNOTSUPP | libc::ENOSYS));
    Err(if has_no_locks { io::Error::new(io::ErrorKind::Unsupported, error) } else { error })
}
