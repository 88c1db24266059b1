//! Looking host names up for the links of a commit quorum, which must keep working while the resolver is down or hangs.
//!
//! The last good addresses of a name stand in for a missing answer. They may be another server's by now, so only a link that checks whom
//! it has reached may use them.

use super::worker;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

/// How long the resolver may take for a name whose addresses are known.
const PATIENCE: Duration = Duration::from_millis(100);
/// The names that are remembered.
const NAMES_MAX: usize = 256;

#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    /// A thread is waiting for the resolver.
    is_asked: bool,
}

type HostPort = (String, u16);

static NAMES: Mutex<BTreeMap<HostPort, Name>> = Mutex::new(BTreeMap::new());

fn names() -> MutexGuard<'static, BTreeMap<HostPort, Name>> {
    // Nothing that holds the lock can panic halfway through a change.
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The addresses that the resolver gives now. It blocks.
///
/// # Errors
/// Those of the resolver.
pub fn resolve((host, port): &HostPort) -> io::Result<Vec<SocketAddr>> {
    Ok((host.as_str(), *port).to_socket_addrs()?.collect())
}

fn resolve_and_remember(target: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let result = resolve(target);
    let mut names = names();
    if let Some(name) = names.get_mut(target) {
        name.is_asked = false;
    }
    if let Some(addresses) = result.as_ref().ok().filter(|addresses| !addresses.is_empty()) {
        if names.len() >= NAMES_MAX && !names.contains_key(target) {
            names.pop_first();
        }
        names.entry(target.clone()).or_default().addresses.clone_from(addresses);
    }
    result
}

/// The addresses of a name, or its last good ones if the resolver fails or is slow. It blocks.
///
/// # Errors
/// Those of the resolver, for a name that it has never resolved.
pub fn resolve_or_recall(target: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let known =
        names().get_mut(target).map(|name| (name.addresses.clone(), std::mem::replace(&mut name.is_asked, true)));
    let Some((last, was_asked)) = known else { return resolve_and_remember(target) };
    if was_asked {
        return Ok(last);
    }
    let ((sender, receiver), asked) = (mpsc::channel(), target.clone());
    if worker::run("rk-resolve", move || _ = sender.send(resolve_and_remember(&asked)), || {}).is_err() {
        return resolve_and_remember(target).or(Ok(last));
    }
    match receiver.recv_timeout(PATIENCE) {
        Ok(Ok(addresses)) if !addresses.is_empty() => Ok(addresses),
        Ok(Ok(_) | Err(_)) | Err(_) => Ok(last),
    }
}
