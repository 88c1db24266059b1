//! Drives [`node::sessions::Sessions`]: this server's side, as a primary, of the sessions that others relay to it.

use super::QUIETLY;
use crate::dispatch::sessions::{Link, SessionHost};
use crate::dispatch::{Context, busy};
use crate::os::log::log;
use base::text::as_word;
use engine::clients::Client;
use member::quorum::BusyNotice;
use net::{ConnId, Side};
use node::sessions::{Action, Event, Sessions};
use relay::{BEAT, BUSY_OPTION, HostPort, LinkDoubt, Refusal, Resolution, SessionToken};

/// The state machine of a primary's sessions, and the thread that speaks for a busy event loop.
pub struct Primary {
    /// The state machine. The commands of relays call it too.
    pub sessions: Sessions<Link, ConnId>,
    watcher: busy::Watcher,
    /// The servers that get the notices, as the watcher knows them.
    notified: Vec<HostPort>,
}

impl Primary {
    pub fn new(run_id: String) -> Self {
        Self { sessions: Sessions::new(run_id), watcher: busy::Watcher::default(), notified: Vec::new() }
    }

    #[inline]
    fn handle(&mut self, cx: &mut Context, event: Event) {
        self.sessions.handle(cx.engine.core.steady_ms(), event, &mut SessionHost::with_sockets(cx));
    }

    /// Before any input is read: closes the links of relays that have given this server up.
    #[inline]
    pub fn begin_round(&mut self, cx: &mut Context) {
        if self.sessions.has_relays() {
            self.handle(cx, Event::RoundBegins { busy_ms: self.watcher.noticed_ms() });
        }
    }

    /// All replies of the round are in their outputs.
    #[inline]
    pub fn end_round(&mut self, cx: &mut Context) {
        cx.engine.sessions_mut().commit_offset = cx.membership.commit_offset();
        self.handle(cx, Event::RoundEnds);
        while let Some(action) = self.sessions.poll() {
            carry_out(cx, action);
        }
    }

    /// Resolves the doubt of one of this server's own sessions.
    pub fn resolve_own(
        &mut self,
        cx: &mut Context,
        token: &SessionToken,
        doubt: &LinkDoubt,
    ) -> Result<Resolution, Refusal> {
        // The question needs the session's user, and its connection is still the relay's.
        let key = cx.engine.core.add_client(String::new(), String::new(), -1);
        cx.engine.core.begin(key);

        let now_ms = cx.engine.core.steady_ms();
        let answer = self.sessions.resolve_own(now_ms, (token, doubt), &mut SessionHost::new(cx.engine, cx.membership));

        cx.engine.core.end();
        cx.engine.remove_client(key);
        answer
    }

    /// Gives the watcher the servers that are to hear when this one is busy: its relays, and the primary that it relays to. With `renews`
    /// the watcher also gets the present credentials and certificates.
    pub fn update_notice(&mut self, cx: &Context, run_id: &str, primary: Option<&HostPort>, renews: bool) {
        let receivers = || self.sessions.relays().chain(primary);
        if renews || !receivers().eq(&self.notified) {
            self.notified = receivers().cloned().collect();
            let words = vec!["REPLCONF".into(), BUSY_OPTION.into(), run_id.into()];
            let notice = BusyNotice { words, voters: self.notified.clone() };
            self.watcher.set(cx, (!self.notified.is_empty()).then_some(notice));
        }
    }
}

#[cold]
fn carry_out(cx: &mut Context, action: Action<Link, ConnId>) {
    match action {
        Action::Beat(link) => beat(cx, link),
        Action::BeatTrunks => cx.connections.net_mut().send_heartbeats(Side::Accepting),
        Action::BeatTrunk(trunk) => cx.connections.net_mut().send_heartbeat(trunk),
        Action::BeatLink(link) => {
            send_past_output(cx, link, |client, is_idle| if is_idle { client.heartbeat() } else { Vec::new() });
        }
        Action::Settle(link, offset) => send_past_output(cx, link, |client, is_idle| client.settle(offset, is_idle)),
        Action::Abandon(socket) => {
            let address = cx.connections.addresses(socket).0;
            log!(Warning, "The proxy at {address} has been silent for a minute, so its clients are closed");
            cx.connections.net_mut().reset_on_close(socket);
            cx.ended(socket, Some(std::io::ErrorKind::TimedOut.into()));
        }
        Action::Hearing { carrier, links, is_unheard } => {
            let address = cx.connections.addresses(carrier).0;
            if is_unheard {
                log!(
                    Warning,
                    "The proxy at {address} is silent, so its {links} clients get no element and run no request"
                );
            } else {
                log!(Notice, "The proxy at {address} is heard again, and its {links} clients continue");
            }
        }
        Action::Lapsed { relay: (host, port), links } => log!(
            Warning,
            "primary-port: the contact with the relay {}:{port} has lapsed, so its {} links are closed",
            as_word(&host),
            links.len()
        ),
    }
}

/// A beat depends on no data, so it is sent past the commit gate.
fn beat(cx: &mut Context, link: Link) {
    let Some(key) = link.key(cx.engine) else { return };
    let Some(id) = cx.conn_of(key) else { return };

    let output = &mut cx.engine.clients_mut()[key].out.buf;
    if let Some(conn) = cx.connections.get_mut(id).filter(|_| output.is_empty()) {
        output.extend_from_slice(BEAT);
        conn.old_output = output.len();
        cx.connections.touch(id);
    }
}

/// Sends the frame that `make` returns, if any. `make` is told whether the link can take a frame now.
fn send_past_output(cx: &mut Context, link: Link, make: impl FnOnce(&mut Client, bool) -> Vec<u8>) {
    let Some(key) = link.key(cx.engine) else { return };
    let Some(id) = cx.conn_of(key) else { return };
    let is_idle = cx.connections.get(id).is_some_and(|conn| !conn.is_sending());

    let frame = make(&mut cx.engine.clients_mut()[key], is_idle);
    if !frame.is_empty() {
        cx.connections.send(id, frame, QUIETLY);
    }
}
