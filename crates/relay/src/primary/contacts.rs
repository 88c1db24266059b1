//! The primary's end of the contacts with its relays.

use crate::mutants::{Mutant, breaks};
use crate::wire::contact::{BEAT_MS, LAPSE_MS, Silence, Tie};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

/// The most relays whose lapsed term is remembered. Each start of a replica makes a new relay.
const LAPSED_MAX: usize = 256;

/// What the primary's server has received. `L` is its name for a link.
pub trait Traffic<L> {
    /// The bytes that a link has brought so far, or `None` if the link is closed.
    fn of_link(&self, link: L) -> Option<u64>;

    /// The bytes that the replica with this address has sent over its replication link, if that link was opened by `opened_ms`.
    fn of_replica(&self, address: &HostPort, opened_ms: i64) -> Option<u64>;
}

/// What the primary's server has to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Duty<L> {
    /// Send [`BEAT`](crate::BEAT) over this contact link.
    Beat(L),
    /// Close these links before another request runs: the contact with their relay has lapsed.
    Close {
        /// The relay's ordinary port.
        relay: HostPort,
        /// The links of its sessions.
        sessions: Vec<L>,
        /// Its contact links.
        contacts: Vec<L>,
    },
}

/// The term of a tie is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lapsed;

#[derive(Debug)]
struct Link<L> {
    name: L,
    is_contact: bool,
    /// The link's received bytes at the last check.
    received: u64,
}

/// The present term of one relay.
#[derive(Debug)]
struct Term<L> {
    number: u64,
    address: HostPort,
    silence: Silence,
    links: Vec<Link<L>>,
    /// The received bytes of the relay's replication link at the last check.
    replicated: Option<u64>,
}

/// A primary's contacts with its relays.
#[derive(Debug)]
pub struct Contacts<L> {
    /// By the relay's run ID.
    terms: BTreeMap<String, Term<L>>,
    /// The last term that has lapsed for each relay, oldest first.
    lapsed: VecDeque<(String, u64)>,
    checked_ms: i64,
    duties: VecDeque<Duty<L>>,
}

impl<L> Default for Contacts<L> {
    fn default() -> Self {
        Self { terms: BTreeMap::new(), lapsed: VecDeque::new(), checked_ms: 0, duties: VecDeque::new() }
    }
}

impl<L: Copy> Contacts<L> {
    /// Whether the server is in contact with no relay.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// When [`Contacts::check`] is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        (!self.is_empty()).then_some(self.checked_ms + BEAT_MS)
    }

    /// The next duty. The server takes all of them after each call.
    pub fn poll(&mut self) -> Option<Duty<L>> {
        self.duties.pop_front()
    }

    /// The addresses of the relays, which get the notices of a busy primary.
    pub fn addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.terms.values().map(|term| &term.address)
    }

    /// A relay has named its tie, whose host the server has filled in. A later term ends the earlier one.
    ///
    /// # Errors
    /// If that term is over. The relay may not have noticed yet.
    pub fn admit(&mut self, now_ms: i64, tie: &Tie) -> Result<(), Lapsed> {
        let present = self.terms.get(&tie.relay).map(|term| term.number);
        if present > Some(tie.term) || self.lapsed.iter().any(|(relay, last)| *relay == tie.relay && tie.term <= *last)
        {
            return Err(Lapsed);
        }
        if self.is_empty() {
            self.checked_ms = now_ms;
        }
        if present.is_some_and(|number| number < tie.term) {
            self.end(&tie.relay);
        }
        let term = self.terms.entry(tie.relay.clone()).or_insert_with(|| Term {
            number: tie.term,
            address: tie.address.clone(),
            silence: Silence::new(now_ms),
            links: Vec::new(),
            replicated: None,
        });
        term.silence.hear(now_ms);
        Ok(())
    }

    /// Ties a session's link to a term that was just admitted. The link has brought `received` bytes so far.
    pub fn add_session(&mut self, tie: &Tie, name: L, received: u64) {
        self.add(tie, Link { name, is_contact: false, received });
    }

    /// Like [`Contacts::add_session`], for a contact link.
    pub fn add_contact(&mut self, tie: &Tie, name: L, received: u64) {
        self.add(tie, Link { name, is_contact: true, received });
    }

    fn add(&mut self, tie: &Tie, link: Link<L>) {
        let term = self.terms.get_mut(&tie.relay).filter(|term| term.number == tie.term);
        term.expect("the tie was admitted").links.push(link);
    }

    /// The server with this run ID has sent a busy notice.
    pub fn hear_busy(&mut self, now_ms: i64, run_id: &str) {
        if let Some(term) = self.terms.get_mut(run_id).filter(|_| !breaks(Mutant::BusyCountsAsLapse)) {
            term.silence.hear(now_ms);
        }
    }

    /// A round begins. If this server has sent no beat and no busy notice for too long, its relays and their clients
    /// have given it up. The requests that wait in its sockets must then not run. `busy_ms` is the time of its last
    /// notice.
    pub fn begin_round(&mut self, now_ms: i64, busy_ms: i64) {
        if now_ms - self.checked_ms.max(busy_ms) >= LAPSE_MS && !breaks(Mutant::FrozenPrimaryRunsOldRequests) {
            for relay in self.terms.keys().cloned().collect::<Vec<_>>() {
                self.end(&relay);
            }
        }
    }

    /// Sends the beats and ends the terms that have lapsed, if a check is due. Call it after the round's input has been read.
    pub fn check(&mut self, now_ms: i64, traffic: &impl Traffic<L>) {
        if self.wake_ms().is_none_or(|at_ms| now_ms < at_ms) {
            return;
        }
        self.checked_ms = now_ms;
        let mut silent = Vec::new();
        for (relay, term) in &mut self.terms {
            term.listen(now_ms, traffic);
            if term.silence.check(now_ms) && !breaks(Mutant::PrimaryKeepsLapsedLinks) {
                silent.push(relay.clone());
            } else {
                self.duties.extend(term.links.iter().filter(|link| link.is_contact).map(|link| Duty::Beat(link.name)));
            }
        }
        for relay in silent {
            self.end(&relay);
        }
    }

    /// The server is no longer the primary. It has handed all sessions back or closed them.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    fn end(&mut self, relay: &str) {
        let (relay, term) = self.terms.remove_entry(relay).expect("the relay has a term");
        self.lapsed.retain(|(other, _)| *other != relay);
        if self.lapsed.len() == LAPSED_MAX {
            self.lapsed.pop_front();
        }
        self.lapsed.push_back((relay, term.number));
        let names =
            |is_contact| term.links.iter().filter(move |link| link.is_contact == is_contact).map(|link| link.name);
        let (sessions, contacts) = (names(false).collect(), names(true).collect());
        self.duties.push_back(Duty::Close { relay: term.address, sessions, contacts });
    }
}

impl<L: Copy> Term<L> {
    /// Looks for bytes that have arrived since the last check, and forgets the links that are closed. Counting here keeps the path of a
    /// request free of this work.
    fn listen(&mut self, now_ms: i64, traffic: &impl Traffic<L>) {
        self.links.retain_mut(|link| {
            let Some(received) = traffic.of_link(link.name) else { return false };
            if core::mem::replace(&mut link.received, received) != received {
                self.silence.hear(now_ms);
            }
            true
        });
        // A replication link that was opened after the relay's last bytes may belong to the next process at that
        // address. Those bytes are counted at a check, so they may have arrived as early as the check before it.
        let replicated = traffic.of_replica(&self.address, self.silence.heard_ms - BEAT_MS);
        if core::mem::replace(&mut self.replicated, replicated).is_some_and(|before| Some(before) < replicated) {
            self.silence.hear_replication(now_ms);
        }
    }
}
