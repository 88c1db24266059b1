//! Divides the limit of open files, so that saving the data never fails for lack of a descriptor.
//!
//! ```text
//!   | maxclients | a group's reserve | admin port | the server's own files | leases ─► more, while the system raises the limit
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
/// The connections that a member of a commit quorum keeps free of applications. Each other member needs about five, and a tool one or two.
/// A proxy keeps as many for its trunks, and for its link to each machine.
const GROUP_RESERVE: i64 = 64;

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

/// How many connections the clients of `primary-port` cannot take. `is_member` says that the server is in a commit quorum, whatever its
/// options are.
pub fn group_reserve(config: &Config, is_member: bool) -> i64 {
    let has_group = config.relays_to_quorum(is_member) || config.quorum_voters.get() > 0;
    if config.relays_clients() && has_group { GROUP_RESERVE } else { 0 }
}

/// Raises the limit of open files for so many connections, and returns how many of them it allows.
pub fn room_for(config: &Config, connections: i64) -> i64 {
    let reserved = reserved_files(config);
    let granted = net::raise_nofile((connections + reserved) as u64);
    connections.min(i64::try_from(granted).unwrap_or(i64::MAX) - reserved)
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
        let wanted = config.maxclients.get() + group_reserve(config, false) + beyond;
        (beyond <= 0 || room_for(config, wanted) == wanted).then_some(lease)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        LEASED.fetch_sub(1, Ordering::Relaxed);
    }
}
