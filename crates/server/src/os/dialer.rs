//! Finds the addresses to connect to, for every link to another process, and gives the threads' links their source address.
//!
//! Each attempt resolves the name again. An address that did not answer, or led to the wrong process, goes behind the name's other
//! addresses, so successive attempts try them all. The last good addresses can stand in while the resolver is down or hangs.

use super::worker::{self, LoopHandle};
use base::HostPort;
use rustix::io::Errno;
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

/// How long to wait for the resolver before the last good addresses are used instead.
const PATIENCE: Duration = Duration::from_millis(100);
/// The most names that are cached.
const NAMES_MAX: usize = 256;

/// Which addresses a link may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// Only the addresses that the resolver returns now.
    Fresh,
    /// Also the last good addresses. They may belong to another server by now, so the link must verify which server it has reached. A
    /// `group-name` is not enough for that, because a server outside the group may have none.
    Any,
}

#[derive(Default)]
struct Name {
    /// The last good answer.
    addresses: Vec<SocketAddr>,
    /// The addresses that the name lost at its latest change.
    former: Vec<SocketAddr>,
    /// The present addresses that have failed, the latest failure last.
    avoided: Vec<SocketAddr>,
    /// A thread is waiting for the resolver.
    is_asked: bool,
}

static NAMES: Mutex<BTreeMap<HostPort, Name>> = Mutex::new(BTreeMap::new());

fn names() -> MutexGuard<'static, BTreeMap<HostPort, Name>> {
    // Nothing that holds the lock can panic halfway through a change.
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

fn resolve(target: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let found = (target.0.as_str(), target.1).to_socket_addrs().map(Vec::from_iter);
    let mut names = names();
    if let Some(name) = names.get_mut(target) {
        name.is_asked = false;
    }
    let addresses = found?;
    if addresses.is_empty() {
        return Err(io::Error::other("the name has no address"));
    }
    if names.len() >= NAMES_MAX && !names.contains_key(target) {
        names.pop_first();
    }
    let name = names.entry(target.clone()).or_default();
    name.avoided.retain(|address| addresses.contains(address));
    let lost: Vec<SocketAddr> = name.addresses.iter().filter(|old| !addresses.contains(old)).copied().collect();
    if !lost.is_empty() {
        name.former = lost;
    }
    name.former.retain(|address| !addresses.contains(address));
    name.addresses.clone_from(&addresses);
    Ok(addresses)
}

fn resolve_or_recall(target: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let known =
        names().get_mut(target).map(|name| (name.addresses.clone(), std::mem::replace(&mut name.is_asked, true)));
    let Some((last, was_asked)) = known else { return resolve(target) };
    if was_asked {
        return Ok(last);
    }
    let ((sender, receiver), asked) = (mpsc::channel(), target.clone());
    if worker::run("rk-resolve", move || _ = sender.send(resolve(&asked)), || {}).is_err() {
        return resolve(target).or(Ok(last));
    }
    Ok(receiver.recv_timeout(PATIENCE).ok().and_then(Result::ok).unwrap_or(last))
}

/// The address of a target that needs no resolver.
pub fn literal((host, port): &HostPort) -> Option<SocketAddr> {
    host.parse::<IpAddr>().ok().map(|ip| (ip, *port).into())
}

/// Resolves a target to at least one address, in the order in which to try them. Blocks.
///
/// # Errors
/// The resolver's errors.
pub fn look_up(target: &HostPort, age: Age) -> io::Result<Vec<SocketAddr>> {
    if let Some(address) = literal(target) {
        return Ok(vec![address]);
    }
    let mut addresses = match age {
        Age::Fresh => resolve(target),
        Age::Any => resolve_or_recall(target),
    }?;
    order(target, &mut addresses);
    Ok(addresses)
}

/// The present addresses of a host, for a link that chooses among them by itself. It blocks.
///
/// # Errors
/// The resolver's errors.
pub fn look_up_host(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok(look_up(&(host.to_owned(), 0), Age::Fresh)?.iter().map(SocketAddr::ip).collect())
}

/// Runs [`look_up`] on a thread, which sends the event that `report` makes of the result.
pub fn start<E: Send + 'static>(
    threads: &LoopHandle<E>,
    target: HostPort,
    age: Age,
    report: impl FnOnce(io::Result<Vec<SocketAddr>>) -> E + Clone + Send + 'static,
) {
    let fail = report.clone();
    let work = move |handle: &LoopHandle<E>| handle.send(report(look_up(&target, age)));
    worker::start("rk-resolve", threads.clone(), work, move |why| vec![fail(Err(io::Error::other(why)))]);
}

/// The addresses that a name had before its latest change. If the DNS record is wrong, the target may still be at one of them. So may an
/// unrelated server, so the caller must verify which server it has reached.
pub fn former(target: &HostPort) -> Vec<SocketAddr> {
    names().get(target).map_or(Vec::new(), |name| name.former.clone())
}

/// Sorts a target's addresses so that the failed ones come last.
pub fn order(target: &HostPort, addresses: &mut [SocketAddr]) {
    if let Some(name) = names().get(target) {
        addresses.sort_by_key(|address| name.avoided.iter().position(|avoided| avoided == address));
    }
}

/// This address of a target did not answer, or led to the wrong process.
pub fn avoid(target: &HostPort, address: SocketAddr) {
    if let Some(name) = names().get_mut(target).filter(|name| name.addresses.contains(&address)) {
        name.avoided.retain(|avoided| *avoided != address);
        name.avoided.push(address);
    }
}

/// `bind-source-addr`.
static SOURCE: Mutex<Option<IpAddr>> = Mutex::new(None);

/// From now on each [`client::Connection`] of this process comes from this address.
pub fn set_source(source: Option<IpAddr>) {
    *SOURCE.lock().unwrap_or_else(PoisonError::into_inner) = source;
    client::set_dial(dial);
}

fn dial(address: SocketAddr, timeout: Option<Duration>) -> io::Result<TcpStream> {
    let Some(source) = *SOURCE.lock().unwrap_or_else(PoisonError::into_inner) else {
        return client::dial_from_any_address(address, timeout);
    };

    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;

    // Linux applies this limit to connecting too.
    sockopt::set_socket_timeout(&socket, Timeout::Send, timeout)?;
    match rustix::io::retry_on_intr(|| rustix::net::connect(&socket, &address)) {
        Err(Errno::INPROGRESS | Errno::ALREADY) => return Err(io::ErrorKind::TimedOut.into()),
        connected => connected?,
    }
    sockopt::set_socket_timeout(&socket, Timeout::Send, None)?;
    Ok(socket.into())
}

/// Whether an address currently belongs to this machine. Binding to it proves nothing under `ip_nonlocal_bind`, and a
/// service may be forbidden to list the interfaces, so this checks the routing table. Connecting a UDP socket sends
/// nothing.
pub fn is_local(ip: IpAddr) -> bool {
    // IPv4 refuses to route from a non-local source. IPv6 allows that, but picks the destination as the source only if
    // it is local.
    let source = if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() };
    let routed =
        UdpSocket::bind((source, 0)).and_then(|socket| socket.connect((ip, 9)).and_then(|()| socket.local_addr()));
    routed.is_ok_and(|source| source.ip() == ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_addresses_are_tried_last_and_in_turn() {
        let target = ("turns.test".to_owned(), 1);
        let [a, b, c] = [1, 2, 3].map(|last| SocketAddr::from(([127, 0, 0, last], 1)));
        names().insert(target.clone(), Name { addresses: vec![a, b, c], ..Name::default() });
        for expected in [a, b, c, a, b] {
            let mut addresses = [a, b, c];
            order(&target, &mut addresses);
            assert_eq!(addresses[0], expected);
            avoid(&target, expected);
        }
    }
}
