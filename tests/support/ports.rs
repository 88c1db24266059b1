//! Ports that belong to one test alone, also while other test processes run on the machine.
//!
//! A process locks a block of ports with a file and hands each port out once. The ports lie below those that the system gives to
//! outgoing connections, so a server finds its port free again after a restart.

use rustix::fs::{FlockOperation, flock};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::sync::Mutex;

const PORTS: Range<u16> = 10_000..32_000;
const BLOCK: u16 = 100;
/// How far the port of a cluster's bus is above the port for clients.
pub const BUS_OFFSET: u16 = 10_000;

struct Reserved {
    unused: Range<u16>,
    /// The kernel releases these locks when the process ends.
    locks: Vec<File>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { unused: PORTS.start..PORTS.start, locks: Vec::new() });

static FOR_NODES: Mutex<Reserved> = Mutex::new(Reserved { unused: PORTS.start..PORTS.start, locks: Vec::new() });

/// A port that no other test uses.
pub fn free_port() -> u16 {
    free_range(1)
}

/// The first of `count` consecutive ports that no other test uses.
pub fn free_range(count: u16) -> u16 {
    assert!(count <= BLOCK);
    super::watchdog::watch();
    let mut reserved = RESERVED.lock().unwrap();
    loop {
        let first = reserved.unused.start;
        if first + count > reserved.unused.end {
            let mut blocks = (reserved.unused.end..PORTS.end).step_by(BLOCK.into());
            let (first, lock) = blocks.find_map(|first| Some((first, lock(first)?))).expect("all test ports are taken");
            reserved.locks.push(lock);
            reserved.unused = first..first + BLOCK;
            continue;
        }
        reserved.unused.start += count;
        // Tests that look for a port in a reply would take a timeout such as 10000 for it.
        if !first.is_multiple_of(1000) && (first..first + count).all(has_no_listener) {
            return first;
        }
    }
}

/// A port for a node of a cluster: no other test uses it, or the port of its bus, which is 10,000 higher.
pub fn free_node_port() -> u16 {
    free_node_range(1)
}

/// The first of so many ports in a row, each as [`free_node_port`] gives it.
pub fn free_node_range(count: u16) -> u16 {
    assert!(count <= BLOCK);
    super::watchdog::watch();
    let is_free = |port| has_no_listener(port) && has_no_listener(port + BUS_OFFSET);
    let mut reserved = FOR_NODES.lock().unwrap();
    loop {
        match reserved.unused.nth(usize::from(count - 1)).map(|last| last + 1 - count) {
            Some(first) if (first..first + count).all(is_free) => return first,
            Some(_) => {}
            None => {
                let mut blocks = (reserved.unused.end..PORTS.end - BUS_OFFSET).step_by(BLOCK.into());
                let both = |first| Some((first, [lock(first)?, lock(first + BUS_OFFSET)?]));
                let (first, locks) = blocks.find_map(both).expect("all test ports are taken");
                reserved.locks.extend(locks);
                reserved.unused = first..first + BLOCK;
            }
        }
    }
}

fn lock(first: u16) -> Option<File> {
    let path = std::env::temp_dir().join(format!("rekindle-ports-{first}.lock"));
    // Another user may own the file; reading is enough to lock it.
    let file = File::open(&path).or_else(|_| File::create(&path)).ok()?;
    flock(&file, FlockOperation::NonBlockingLockExclusive).ok().map(|()| file)
}

/// The probe never listens: a process that another thread is spawning holds a copy of it for a moment, which would keep the server out.
pub(super) fn has_no_listener(port: u16) -> bool {
    let probe = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
    sockopt::set_socket_reuseaddr(&probe, true).unwrap();
    bind(&probe, &SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port)).is_ok()
}
