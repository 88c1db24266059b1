//! Looks host names up on threads, because the system's resolver blocks.

use crate::os::dialer;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use cluster::wire::NodeId;
use std::net::IpAddr;

/// The addresses of a node's name.
pub struct Resolved(pub NodeId, pub Vec<IpAddr>);

/// Starts a lookup, which reports [`Resolved`].
pub fn resolve(threads: LoopHandle<Resolved>, id: NodeId, name: String) {
    let work = move |handle: &LoopHandle<_>| {
        let found = dialer::look_up_host(&name);
        let found = found.inspect_err(|error| log!(Verbose, "Can't resolve '{name}', the name of node {id}: {error}"));
        handle.send(Resolved(id, found.unwrap_or_default()));
    };
    worker::start("rk-resolve", threads, work, move |_| vec![Resolved(id, Vec::new())]);
}
