//! Users and options that are set once for a whole group, with real processes.

mod peers;
mod revocations;
mod rotation;
mod settings;
mod users;

use crate::support::client::{Client, texts};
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

/// Whether a new connection can log in.
pub fn logs_in(server: &Server, user: &str, password: &str) -> bool {
    let login = ["AUTH", user, password];
    if let Ok(reply) = Client::tcp(server.port).unwrap().try_call(&login) {
        return crate::support::client::text(&reply) == "OK";
    }

    // A deletion of the user right after the login closes the connection before the reply. The user is then gone.
    let reply = Client::tcp(server.port).unwrap().text(&login);
    assert!(reply.starts_with("WRONGPASS"), "the server closed a login of {user}, and then replied {reply}");
    false
}

pub fn users(server: &Server) -> Vec<String> {
    texts(&server.call(&["ACL", "LIST"]))
}

pub fn option(server: &Server, name: &str) -> String {
    texts(&server.call(&["CONFIG", "GET", name])).remove(1)
}

#[track_caller]
pub fn wait_on(server: &Server, condition: impl FnMut() -> bool) {
    assert!(holds_within(PATIENCE, condition), "{}", server.log());
}
