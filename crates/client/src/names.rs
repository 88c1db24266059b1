//! Looks host names up, and keeps a slow name server from passing for a silent machine.
//!
//! If the first name server of this machine is dead, each lookup takes seconds, which is all the time that a server has to answer. So a tool
//! looks the names up before that time begins, and remembers the result of each slow lookup.
//! No connection reuses a quick lookup.

use crate::{Cause, Unreached, reason};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// A lookup that takes this long is slow.
const SLOW: Duration = Duration::from_millis(500);
/// For how long the result of a slow lookup is used.
const KEPT: Duration = Duration::from_secs(60);
/// How long [`prepare`] waits. By default, the resolver gives each of three name servers five seconds.
const WAIT_MAX: Duration = Duration::from_secs(12);
/// The most names that [`prepare`] looks up, each on a thread.
const PREPARED_MAX: usize = 64;
/// The most names that [`last_found`] knows.
const NOTED_MAX: usize = 4096;

/// A lookup that was slow.
struct Slow {
    ended: Instant,
    took: Duration,
    /// The addresses, or why there are none.
    found: Result<Vec<SocketAddr>, String>,
}

fn slow_lookups() -> MutexGuard<'static, BTreeMap<String, Slow>> {
    static ALL: Mutex<BTreeMap<String, Slow>> = Mutex::new(BTreeMap::new());
    let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, slow| slow.ended.elapsed() < KEPT);
    all
}

fn last_results() -> MutexGuard<'static, BTreeMap<String, Vec<IpAddr>>> {
    static ALL: Mutex<BTreeMap<String, Vec<IpAddr>>> = Mutex::new(BTreeMap::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

fn note_result(host: &str, found: &[SocketAddr]) {
    let mut all = last_results();
    if all.len() >= NOTED_MAX {
        all.clear();
    }
    all.insert(host.into(), found.iter().map(SocketAddr::ip).collect());
}

/// Where a name has led when this process last resolved it. This asks no name server.
pub(crate) fn last_found(host: &str) -> Vec<IpAddr> {
    last_results().get(host).cloned().unwrap_or_default()
}

/// The addresses of a host, or why there are none.
pub fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>, Unreached> {
    let remembered = slow_lookups().get(host).map(|slow| slow.found.clone());
    let found = remembered.unwrap_or_else(|| {
        let began = Instant::now();
        let found = (host, port).to_socket_addrs().map(Vec::from_iter).map_err(|error| reason(&error));
        if began.elapsed() >= SLOW && host.parse::<IpAddr>().is_err() {
            slow_lookups()
                .insert(host.into(), Slow { ended: Instant::now(), took: began.elapsed(), found: found.clone() });
        }
        found
    });

    let mut found = found.map_err(|why| Unreached::new(Cause::Unresolved, why))?;
    found.iter_mut().for_each(|address| address.set_port(port));
    note_result(host, &found);
    Ok(found)
}

/// Looks these names up at the same time, so that connections to them wait for no slow name server.
pub(crate) fn prepare<'a>(hosts: impl Iterator<Item = &'a str>) {
    let names: BTreeSet<&str> = hosts.filter(|host| host.parse::<IpAddr>().is_err()).take(PREPARED_MAX).collect();
    let ((sender, done), mut open) = (mpsc::channel(), BTreeSet::new());
    for name in names {
        let (sender, own) = (sender.clone(), name.to_owned());
        let work = move || {
            _ = look_up(&own, 0);
            _ = sender.send(own);
        };
        // A name that gets no thread is looked up by its connection.
        if std::thread::Builder::new().name("rk-discovery".into()).spawn(work).is_ok() {
            open.insert(name.to_owned());
        }
    }
    let deadline = Instant::now() + WAIT_MAX;
    while !open.is_empty()
        && let Ok(name) = done.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        open.remove(&name);
    }
    // A lookup cannot be cancelled. Its thread replaces this entry when it ends.
    for name in open {
        let found = Err("the name servers of this machine do not answer".to_owned());
        slow_lookups().entry(name).or_insert(Slow { ended: Instant::now(), took: WAIT_MAX, found });
    }
}

/// The name whose recent lookup has taken the longest, and that time, if any was slow.
pub fn slowest() -> Option<(String, Duration)> {
    slow_lookups().iter().max_by_key(|(_, slow)| slow.took).map(|(name, slow)| (name.clone(), slow.took))
}
