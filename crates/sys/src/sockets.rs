//! The sockets of this process, for a thread that has to act while their owner is blocked.

use std::io;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

/// A new descriptor for each socket of this process. Each is made only when the iterator reaches it.
///
/// # Errors
/// If `/proc/self/fd` cannot be listed.
pub fn duplicates() -> io::Result<impl Iterator<Item = OwnedFd>> {
    let entries = std::fs::read_dir("/proc/self/fd")?.flatten();
    let numbers: Vec<RawFd> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    // Closing the duplicate of a file could wait for its disk.
    Ok(numbers.into_iter().filter(|number| is_socket(*number)).filter_map(duplicate))
}

fn is_socket(number: RawFd) -> bool {
    let target = std::fs::read_link(format!("/proc/self/fd/{number}"));
    target.is_ok_and(|target| target.as_os_str().as_encoded_bytes().starts_with(b"socket:"))
}

fn duplicate(number: RawFd) -> Option<OwnedFd> {
    // SAFETY: the call takes only numbers and leaves the original alone. It fails if that has been closed meanwhile.
    let copy = unsafe { libc::fcntl(number, libc::F_DUPFD_CLOEXEC, 0) };
    if copy < 0 {
        return None;
    }

    // SAFETY: the descriptor is new, so nothing else owns it.
    Some(unsafe { OwnedFd::from_raw_fd(copy) })
}
