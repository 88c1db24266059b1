//! Which relays a primary hears, and whose links wait or close. A server's links last as long as its contact
//! (`relay/src/wire/contact.rs`). A proxy has no contact, so its links depend on the sockets that carry them (`carriers.rs`).

use super::Action;
use super::carriers::Carriers;
use super::server::Engine;
use relay::{Contacts, Duty, HostPort, Lapsed, Tag, Tie, Traffic};
use std::collections::VecDeque;

struct Received<'a, E>(&'a E);

impl<E: Engine> Traffic<E::Link> for Received<'_, E> {
    fn of_link(&self, link: E::Link) -> Option<u64> {
        self.0.received_by(link)
    }

    fn of_replica(&self, (host, port): &HostPort, opened_ms: i64) -> Option<u64> {
        let replicas = self.0.member().replicas();
        let is_at = |id| replicas.contact(id).is_some_and(|contact| contact.ip() == host && contact.port == *port);
        let (id, _) = replicas.iter().find(|(id, _)| is_at(*id))?;
        self.0.received_by_replica(id, opened_ms)
    }
}

/// Completes the tie that the caller has named, if this server ties the caller's links. A busy primary logs in at
/// the tie's address, so the caller must be one that could point this server at any address anyway.
pub fn usable_tie(mut tie: Tie, engine: &impl Engine) -> Option<Tie> {
    if tie.address.0.is_empty() {
        tie.address.0 = engine.caller_host();
    }

    let is_primary = engine.member().group().is_some() && !engine.member().is_replica();
    (is_primary && engine.may_replace_primary()).then_some(tie)
}

/// What a tied link is for.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    Session,
    Contact,
}

/// What a primary knows of the servers and proxies that relay to it.
#[derive(Debug)]
pub struct Liveness<L, S> {
    contacts: Contacts<L>,
    carriers: Carriers<S>,
    actions: VecDeque<Action<L, S>>,
}

impl<L, S> Default for Liveness<L, S> {
    fn default() -> Self {
        Self { contacts: Contacts::default(), carriers: Carriers::default(), actions: VecDeque::new() }
    }
}

impl<L: Copy, S: Copy + Ord> Liveness<L, S> {
    #[inline]
    pub fn has_contacts(&self) -> bool {
        !self.contacts.is_empty()
    }

    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.contacts.wake_ms().into_iter().chain(self.carriers.wake_ms()).min()
    }

    #[inline]
    pub fn poll(&mut self) -> Option<Action<L, S>> {
        self.actions.pop_front()
    }

    pub fn addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.contacts.addresses()
    }

    /// The caller has named a tie. The links of that relay's earlier term are closed.
    pub fn admit(&mut self, now_ms: i64, tie: &Tie, engine: &mut impl Engine<Link = L>) -> Result<(), Lapsed> {
        self.contacts.admit(now_ms, tie)?;
        self.do_duties(engine);
        Ok(())
    }

    /// Ties the caller to a term that was just admitted.
    pub fn tie_caller(&mut self, tie: &Tie, purpose: Purpose, engine: &impl Engine<Link = L>) {
        let link = engine.caller();
        let received = engine.received_by(link).unwrap_or_default();
        match purpose {
            Purpose::Session => self.contacts.add_session(tie, link, received),
            Purpose::Contact => self.contacts.add_contact(tie, link, received),
        }
    }

    /// Listens from now on to the socket that carries the proxy's link with this tag.
    pub fn watch(&mut self, tag: Tag) {
        self.carriers.admit(tag);
    }

    pub fn hear_busy(&mut self, now_ms: i64, run_id: &str) {
        self.contacts.hear_busy(now_ms, run_id);
    }

    /// See [`Contacts::begin_round`].
    pub fn begin_round(&mut self, now_ms: i64, busy_ms: i64, engine: &mut impl Engine<Link = L>) {
        self.contacts.begin_round(now_ms, busy_ms);
        self.do_duties(engine);
    }

    /// Sends the beats, and acts on the relays that have been silent for too long.
    #[inline]
    pub fn end_round(&mut self, now_ms: i64, engine: &mut impl Engine<Link = L, Socket = S>) {
        if !self.contacts.is_empty() {
            self.check_contacts(now_ms, engine);
        }
        if !self.carriers.is_empty() {
            self.carriers.end_round(now_ms, engine, &mut self.actions);
        }
    }

    fn check_contacts(&mut self, now_ms: i64, engine: &mut impl Engine<Link = L>) {
        if engine.member().is_replica() {
            return self.contacts.clear();
        }
        if self.contacts.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.actions.push_back(Action::BeatTrunks);
        }

        self.contacts.check(now_ms, &Received(engine));
        self.do_duties(engine);
    }

    fn do_duties(&mut self, engine: &mut impl Engine<Link = L>) {
        while let Some(duty) = self.contacts.poll() {
            match duty {
                Duty::Beat(link) => self.actions.push_back(Action::Beat(link)),
                Duty::Close { relay, mut sessions, contacts } => {
                    sessions.retain(|link| engine.received_by(*link).is_some());
                    for link in sessions.iter().chain(&contacts) {
                        engine.close(*link);
                    }
                    if !sessions.is_empty() {
                        self.actions.push_back(Action::Lapsed { relay, links: sessions });
                    }
                }
            }
        }
    }
}
