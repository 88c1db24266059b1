//! The primary's side of the contacts with its relays, and the notices of a busy server for both sides. The rules are in
//! `relay/src/contact/`.

use crate::dispatch::membership::client_of;
use crate::dispatch::{Context, Membership, busy};
use crate::os::log::log;
use base::text::as_word;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::Engine;
use member::quorum::BusyNotice;
use relay::{BEAT, BUSY_OPTION, Duty, HostPort, Lapsed, Tie, Traffic};

/// A link of a relay. A client's key is used again after its end, and its ID is not.
#[derive(Clone, Copy, Debug)]
struct Link {
    key: ClientKey,
    id: u64,
}

impl Link {
    fn running(engine: &Engine) -> Self {
        Self { key: engine.current(), id: engine.clients()[engine.current()].id }
    }

    fn key(self, engine: &Engine) -> Option<ClientKey> {
        engine.clients().get(self.key).filter(|client| client.id == self.id).map(|_| self.key)
    }
}

struct Received<'a> {
    engine: &'a Engine,
    membership: &'a Membership,
}

impl Traffic<Link> for Received<'_> {
    fn of_link(&self, link: Link) -> Option<u64> {
        Some(self.engine.clients()[link.key(self.engine)?].traffic.received_bytes)
    }

    fn of_replica(&self, (host, port): &HostPort, opened_ms: i64) -> Option<u64> {
        let replicas = self.membership.replicas();
        let is_at = |id| replicas.contact(id).is_some_and(|contact| contact.ip() == host && contact.port == *port);
        let (id, _) = replicas.iter().find(|(id, _)| is_at(*id))?;
        let client = &self.engine.clients()[client_of(self.engine, id)?];
        (client.created_ms <= opened_ms).then_some(client.traffic.received_bytes)
    }
}

/// The contacts of a primary, and the thread that speaks for a busy event loop.
#[derive(Default)]
pub struct Contacts {
    core: relay::Contacts<Link>,
    watcher: busy::Watcher,
    /// The servers that get the notices, as the watcher knows them.
    notified: Vec<HostPort>,
}

impl Contacts {
    /// Whether the server is the primary of no relay.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.core.is_empty()
    }

    /// When [`Contacts::check`] is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.core.wake_ms()
    }

    /// The running client has named a tie. The links of that relay's earlier term are closed.
    ///
    /// # Errors
    /// If the tie's term is over.
    pub fn admit(&mut self, engine: &mut Engine, tie: &Tie) -> Result<(), Lapsed> {
        self.core.admit(engine.steady_ms(), tie)?;
        while let Some(duty) = self.core.poll() {
            close_links(engine, duty);
        }
        Ok(())
    }

    /// The running client is a session of the admitted tie.
    pub fn add_session(&mut self, engine: &mut Engine, tie: &Tie) {
        self.core.add_session(tie, Link::running(engine), engine.client().traffic.received_bytes);
    }

    /// The running client is the contact link of the admitted tie.
    pub fn add_contact(&mut self, engine: &mut Engine, tie: &Tie) {
        engine.client().flags.set(ClientFlags::NO_EVICT, true);
        self.core.add_contact(tie, Link::running(engine), engine.client().traffic.received_bytes);
    }

    /// The server with this run ID has sent a busy notice.
    pub fn hear_busy(&mut self, now_ms: i64, run_id: &str) {
        self.core.hear_busy(now_ms, run_id);
    }

    /// See [`relay::Contacts::begin_round`].
    pub fn begin_round(&mut self, engine: &mut Engine) {
        self.core.begin_round(engine.steady_ms(), self.watcher.noticed_ms());
        while let Some(duty) = self.core.poll() {
            close_links(engine, duty);
        }
    }

    /// Sends the beats, and closes the links of the relays that have been silent for too long.
    pub fn check(&mut self, cx: &mut Context) {
        if cx.membership.is_replica() {
            return self.core.clear();
        }
        if self.wake_ms().is_some_and(|at_ms| cx.engine.steady_ms() >= at_ms) {
            cx.connections.net_mut().send_heartbeats();
        }

        self.core.check(cx.engine.steady_ms(), &Received { engine: cx.engine, membership: cx.membership });
        while let Some(duty) = self.core.poll() {
            match duty {
                Duty::Beat(link) => beat(cx, link),
                Duty::Close { .. } => close_links(cx.engine, duty),
            }
        }
    }

    /// Gives the watcher the servers that are to hear when this one is busy: its relays, and the primary that it relays to. With `renews`
    /// the watcher also gets the present credentials and certificates.
    pub fn update_notice(&mut self, cx: &Context, run_id: &str, primary: Option<&HostPort>, renews: bool) {
        let receivers = || self.core.addresses().chain(primary);
        if renews || !receivers().eq(&self.notified) {
            self.notified = receivers().cloned().collect();
            let words = vec!["REPLCONF".into(), BUSY_OPTION.into(), run_id.into()];
            let notice = BusyNotice { words, voters: self.notified.clone() };
            self.watcher.set(cx, (!self.notified.is_empty()).then_some(notice));
        }
    }
}

/// A beat depends on no data, so it is sent past the commit gate.
fn beat(cx: &mut Context, link: Link) {
    let Some((key, id)) = link.key(cx.engine).and_then(|key| Some((key, cx.conn_of(key)?))) else { return };
    let output = &mut cx.engine.clients_mut()[key].out.buf;
    if let Some(conn) = cx.connections.get_mut(id).filter(|_| output.is_empty()) {
        output.extend_from_slice(BEAT);
        conn.old_output = output.len();
        cx.connections.touch(id);
    }
}

/// The engine runs no further request of a client that it closes, and serves none that is blocked.
fn close_links(engine: &mut Engine, duty: Duty<Link>) {
    let Duty::Close { relay: (host, port), sessions, contacts } = duty else {
        unreachable!("only a check asks for beats")
    };
    let open = sessions.iter().filter(|link| link.key(engine).is_some()).count();
    if open > 0 {
        let host = as_word(&host);
        log!(
            Warning,
            "primary-port: the contact with the relay {host}:{port} has lapsed, so its {open} links are closed"
        );
    }
    for link in sessions.into_iter().chain(contacts) {
        if let Some(key) = link.key(engine) {
            engine.close(key);
        }
    }
}
