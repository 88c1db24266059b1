//! Users and options that are set once for a whole group, with real processes.

mod peers;
mod revocations;
mod rotation;
mod settings;
mod users;

use crate::support::{PATIENCE, Server, holds_within, ours};

pub const SHARING: [&str; 4] = ["--replicate-acl", "yes", "--replicate-config", "yes"];

/// Starts a server that shares both kinds.
#[track_caller]
pub fn sharing(options: &[&str]) -> Server {
    ours(&[&SHARING, options].concat())
}

/// Starts such a server as a replica, and waits until it has all that its primary has.
#[track_caller]
pub fn replica_of(primary: &Server, options: &[&str]) -> Server {
    let replica = sharing(&[&["--replicaof", "127.0.0.1", &primary.port.to_string()], options].concat());
    catch_up(&replica, primary);
    replica
}

/// Waits until a replica has its primary's entries.
#[track_caller]
pub fn catch_up(replica: &Server, primary: &Server) {
    replica.wait_for_link();
    replica.wait_for_offset_of(primary);
}

#[track_caller]
pub fn wait_on(server: &Server, condition: impl FnMut() -> bool) {
    assert!(holds_within(PATIENCE, condition), "{}", server.log());
}
