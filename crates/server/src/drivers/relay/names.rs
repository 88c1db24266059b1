//! The addresses of the servers that sessions are relayed to. The dialer is asked once for all sessions.

use crate::os::dialer::{self, Age};
use crate::os::worker::LoopHandle;
use relay::HostPort;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

/// How long an answer is used before the name is resolved again, milliseconds. A restarted container has a new address.
const FRESH_MS: i64 = 1000;
/// The most names that are cached.
const NAMES_MAX: usize = 64;

/// A name has been resolved.
pub struct Resolved(HostPort, io::Result<Vec<SocketAddr>>);

/// What is known of a target's address.
pub enum Lookup {
    Found(SocketAddr),
    /// The name has no address, for this reason.
    Failed(String),
    /// [`Names::resolved`] is still to be called.
    Pending,
}

#[derive(Debug, Default)]
struct Name {
    /// The addresses of the last answer. They can stay in use during the next lookup.
    addresses: Vec<SocketAddr>,
    /// Why the last answer has no address.
    error: Option<String>,
    answered_ms: Option<i64>,
    is_asked: bool,
}

/// The resolved addresses of relay targets.
pub struct Names {
    threads: LoopHandle<Resolved>,
    all: BTreeMap<HostPort, Name>,
}

impl Names {
    pub fn new(threads: LoopHandle<Resolved>) -> Self {
        Self { threads, all: BTreeMap::new() }
    }

    /// The address to try. A member of a commit quorum verifies
    /// which server it has reached, so it may use stale addresses. `is_heard` says that a trunk to the target works.
    pub fn find(&mut self, now_ms: i64, target: &HostPort, is_member: bool, is_heard: bool) -> Lookup {
        if let Some(address) = dialer::literal(target) {
            return Lookup::Found(address);
        }
        if self.all.len() >= NAMES_MAX {
            self.all.retain(|_, name| name.is_asked);
        }
        let name = self.all.entry(target.clone()).or_default();
        if !name.is_asked && name.answered_ms.is_none_or(|then_ms| now_ms - then_ms >= FRESH_MS) {
            name.is_asked = true;
            let (asked, age) = (target.clone(), if is_member { Age::Any } else { Age::Fresh });
            dialer::start(&self.threads, target.clone(), age, move |result| Resolved(asked, result));
        }

        // A connection to an address that its pod has left hangs for seconds, while a member's lookup takes at most
        // 100 ms. Any other lookup can take long, and would then delay each new session.
        if name.answered_ms.is_none() || name.is_asked && is_member && !is_heard {
            return Lookup::Pending;
        }

        match name.addresses.first() {
            Some(address) => Lookup::Found(*address),
            None => Lookup::Failed(name.error.clone().unwrap_or("the name has no address".into())),
        }
    }

    /// Stores the result of a lookup, and returns the name that was looked up.
    pub fn resolved(&mut self, now_ms: i64, Resolved(target, addresses): Resolved) -> HostPort {
        let name = self.all.entry(target.clone()).or_default();
        (name.is_asked, name.answered_ms) = (false, Some(now_ms));
        name.error = addresses.as_ref().err().map(ToString::to_string);
        name.addresses = addresses.unwrap_or_default();
        target
    }

    /// This address was unreachable or led to a server of another group, so the name's next address is tried first.
    pub fn failed(&mut self, address: SocketAddr) {
        for (target, name) in &mut self.all {
            if name.addresses.first() == Some(&address) {
                dialer::avoid(target, address);
                dialer::order(target, &mut name.addresses);
            }
        }
    }
}
