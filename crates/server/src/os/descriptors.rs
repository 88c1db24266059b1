//! Divides the limit of open files, so that saving the data never fails for lack of a descriptor.
//!
//! ```text
//!   | maxclients | admin port | the server's own files | leases ─► more, while the system raises the limit
//! ```
//! Work whose amount depends on peers, such as full syncs, takes a [`Lease`] for each descriptor and waits if none is
//! available.

use options::Config;
use std::sync::atomic::{AtomicI64, Ordering};

/// Descriptors that the server needs beside those of its clients: files, listening sockets, links to other servers.
const OWN_FILES: i64 = 64;
/// The descriptors of one I/O thread: its backend, its waker and its alarm.
const FILES_OF_IO_THREAD: i64 = 3;
/// The part of [`OWN_FILES`] that is reserved for leases.
const LEASES_RESERVED: i64 = 16;

/// How many connections the admin port serves at once.
pub const ADMIN_CONNECTIONS_MAX: usize = 128;

/// The number of leases. It is global because the limit applies to the whole process.
static LEASED: AtomicI64 = AtomicI64::new(0);

/// Descriptors that are not for clients.
pub fn reserved_files(config: &Config) -> i64 {
    let of_admin_port = ADMIN_CONNECTIONS_MAX + client::topology::SURVEY_CONNECTIONS_MAX;
    let of_threads = config.io_thread_count() as i64 * FILES_OF_IO_THREAD;
    OWN_FILES + of_threads + if config.admin_port.get() > 0 { of_admin_port as i64 } else { 0 }
}

/// Makes sure that there are enough descriptors for `maxclients`.
///
/// # Errors
/// If the system's limit is too low. The error says what the limit allows.
pub fn make_room_for_clients(config: &Config) -> Result<(), Shortage> {
    let (clients, reserved) = (config.maxclients.get(), reserved_files(config));
    let wanted = u64::try_from(clients.saturating_add(reserved)).unwrap_or(0);
    let granted = net::raise_nofile(wanted);
    let files = i64::try_from(granted).unwrap_or(i64::MAX);
    if granted >= wanted { Ok(()) } else { Err(Shortage { files, clients: (files - reserved).max(1) }) }
}

/// A limit of open files that is too low for `maxclients`.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    /// The limit.
    pub files: i64,
    /// The number of clients that it allows, which is at least one.
    pub clients: i64,
}

/// The right to hold one descriptor, until this is dropped.
#[derive(Debug)]
pub struct Lease(());

impl Lease {
    /// A lease, unless it would take a descriptor that clients or the server's own files may need.
    pub fn take(config: &Config) -> Option<Self> {
        let beyond = LEASED.fetch_add(1, Ordering::Relaxed) + 1 - LEASES_RESERVED;
        let lease = Self(());
        let wanted = config.maxclients.get().saturating_add(reserved_files(config) + beyond) as u64;
        (beyond <= 0 || net::raise_nofile(wanted) >= wanted).then_some(lease)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        LEASED.fetch_sub(1, Ordering::Relaxed);
    }
}
