//! The clients of `primary-port`, local or relayed. Such a session runs only while this server is the primary, and then moves on.
//!
//! ```text
//!   begin_session, restore_session ─► it runs ─► move_sessions ─► it waits for its last replies ─► take_session
//! ```

use crate::clients::action::Action;
use crate::clients::relayed::RelayedClients;
use crate::clients::{Class, Client, ClientFlags, ClientKey, Clients};
use crate::error::Error;
use relay::{Framer, Login, NO_EVICT_SWITCH, Origin, STATE_BYTES_MAX, SessionToken, State};
use resp::{Inserts, Protocol};
use std::fmt;

/// The letter of `CLIENT NO-TOUCH` in a session's state.
pub(crate) const NO_TOUCH_SWITCH: u8 = b'T';
/// The switches that move with a session, by their letters in its state.
const SWITCHES: [(u8, ClientFlags); 4] = [
    (NO_EVICT_SWITCH, ClientFlags::NO_EVICT),
    (NO_TOUCH_SWITCH, ClientFlags::NO_TOUCH),
    (b'r', ClientFlags::READONLY),
    (b'R', ClientFlags::REDIRECTED),
];

/// What another server or a sentinel is told on `primary-port`.
pub const FOR_CLIENTS_ONLY: Error =
    Error::fixed("ERR This is a primary-port. Replicas and sentinels have to use the ordinary port");
/// The marks of cursors are 1 to this. With them a cursor has 53 bits, which a double still holds.
const CURSOR_MARKS: u8 = 127;

/// What all sessions of a server share.
#[derive(Debug)]
pub struct Sessions {
    /// Those that wait for the server to take them to the primary. Some may be gone.
    pub moving: Vec<ClientKey>,
    /// The connections that this server relays.
    pub relayed: RelayedClients,
    /// Tells this server's cursors from those of the primary before it, whose order of keys is another.
    cursor_mark: u8,
    /// The operator has been told of a sentinel on `primary-port`.
    has_warned: bool,
}

impl Sessions {
    pub(crate) fn new(seed: u64) -> Self {
        let cursor_mark = base::rng::Rng::new(seed).below(CURSOR_MARKS.into()) as u8 + 1;
        Self { moving: Vec::new(), relayed: RelayedClients::default(), cursor_mark, has_warned: false }
    }
}

/// What a client has because it is a session.
#[derive(Debug)]
pub struct Session {
    /// Its state when that was last compared with the client.
    state: State,
    /// That state encoded, unless it has changed since.
    encoded: Option<Vec<u8>>,
    /// Those of its switches that were on then.
    switches: ClientFlags,
    origin: Origin,
    /// The request in which it was blocked when it began to move.
    replay: Vec<u8>,
    /// It is there if the session is relayed.
    framer: Option<Framer>,
}

/// A session that leaves this server.
#[derive(Debug)]
pub struct Leaving {
    /// What the next primary needs.
    pub token: SessionToken,
    /// Whether it has run here.
    pub origin: Origin,
    /// A request to run again before the unread input.
    pub replay: Vec<u8>,
    /// It is there if the session is relayed.
    pub framer: Option<Framer>,
}

/// Why a session cannot continue here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Its state is not one that a server makes.
    Malformed,
    /// The data lacks its last write.
    LostWrite,
    /// Its user or password is not valid here.
    Login,
    /// Its certificate names its user, and the relay's word for that does not count.
    Unvouched,
    /// Its database does not exist here.
    Database,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "The session's state is malformed",
            Self::LostWrite => "The primary lacks the session's last write",
            Self::Login => "The session's user or password is not valid on the primary",
            Self::Unvouched => {
                "A certificate names the user, and the primary believes that only of a masteruser who may run ACL SETUSER"
            }
            Self::Database => "The primary lacks the session's database",
        })
    }
}

impl Session {
    fn new(state: State, origin: Origin) -> Box<Self> {
        let switches = ClientFlags::default();
        Box::new(Self { state, encoded: None, switches, origin, replay: Vec::new(), framer: None })
    }

    /// The session has become another user.
    pub(crate) fn set_login(&mut self, login: Login) {
        (self.state.login, self.encoded) = (login, None);
    }

    /// Takes over the client's present state, and returns whether that has changed.
    fn refresh(&mut self, client: &Client) -> bool {
        let switches = SWITCHES.iter().filter(|(_, flag)| client.flags.any(*flag));
        let flags = switches.clone().fold(ClientFlags::default(), |all, (_, flag)| all | *flag);
        let is_admitted = client.authenticated && self.origin == Origin::Moved;
        let (state, is_resp3) = (&mut self.state, client.out.protocol == Protocol::V3);
        if self.encoded.is_some()
            && (state.db, state.is_resp3, state.is_admitted, self.switches) == (client.db, is_resp3, is_admitted, flags)
            && (&*state.name, &*state.lib_name, &*state.lib_version)
                == (&*client.name, &*client.lib_name, &*client.lib_version)
        {
            return false;
        }
        (state.db, state.is_resp3, state.is_admitted, self.switches) = (client.db, is_resp3, is_admitted, flags);
        state.switches = switches.map(|(letter, _)| *letter).collect();
        state.name = client.name.to_vec();
        (state.lib_name, state.lib_version) = (client.lib_name.to_vec(), client.lib_version.to_vec());
        self.encoded = Some(state.encode());
        true
    }

    /// The state as of the last refresh, unless it is too long to move.
    fn encoded(&self) -> Option<&[u8]> {
        self.encoded.as_deref().filter(|bytes| bytes.len() <= STATE_BYTES_MAX)
    }
}

/// Whether a client has state that means nothing on another server, or is being closed.
pub(crate) fn is_bound(client: &Client) -> bool {
    let transaction = ClientFlags::MULTI | ClientFlags::DIRTY_CAS;
    let listening = ClientFlags::PUBSUB | ClientFlags::TRACKING | ClientFlags::MONITOR;
    let silent = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::REPLY_SKIP_NEXT;
    let others = ClientFlags::DEBUGS | ClientFlags::DEBUGGING | ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY;
    client.flags.any(transaction | listening | silent | others) || !client.watched.is_empty()
}

impl Client {
    /// Whether the connection is a relay's link, which carries the session of one of the relay's clients.
    pub fn is_relay_link(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.framer.is_some())
    }

    /// Turns output that is about to leave into frames, if a relay reads it. `executed` counts the bytes of the connection that have run,
    /// where that is known, and `is_all` says that no output stays behind.
    #[inline(never)]
    pub fn frame(&mut self, output: (&mut Vec<u8>, &mut Inserts), executed: Option<u64>, is_all: bool) {
        let Some(mut session) = self.session.take_if(|session| session.framer.is_some()) else { return };
        let mut framer = session.framer.take().expect("it was just seen");
        let has_changed = framer.has_begun_after(output.0.len()) && session.refresh(self);
        if let Some(bytes) = executed {
            framer.note_executed(bytes);
        }
        let waits = self.flags.any(ClientFlags::BLOCKED | ClientFlags::MOVING);
        let is_at_rest = is_all && executed.is_some() && !waits && !is_bound(self) && session.encoded().is_some();
        framer.frame(output, session.encoded().filter(|_| has_changed), self.write_offset, is_at_rest);
        session.framer = Some(framer);
        self.session = Some(session);
    }
}

impl Clients {
    /// A client of `primary-port` is ready for its first request. `history` is the replication ID if this server serves; otherwise the
    /// session moves at once. `certified` is the user that its certificate has made it.
    pub fn begin_session(&mut self, key: ClientKey, history: Option<&str>, certified: Option<&str>) {
        let login = certified.map_or(Login::Anonymous, |name| Login::Certificate(name.into()));
        let state = State { login, history: history.unwrap_or_default().into(), ..State::default() };
        let origin = match (history, certified) {
            (Some(_), _) => Origin::Moved,
            (None, Some(_)) => Origin::Certified,
            (None, None) => Origin::New,
        };
        self[key].session = Some(Session::new(state, origin));
        if history.is_none() {
            self[key].flags.set(ClientFlags::MOVING, true);
            self.sessions.moving.push(key);
        }
    }

    /// Closes the running client if it is a session that takes a sentinel's name. A sentinel that watched `primary-port` would point the
    /// replicas at it. Since it names itself first, it now learns of no replica, and finds that address down.
    pub(crate) fn refuse_sentinel_session(&mut self, name: &[u8]) -> crate::error::Result {
        let id = name
            .strip_prefix(b"sentinel-")
            .and_then(|rest| rest.strip_suffix(b"-cmd").or(rest.strip_suffix(b"-pubsub")));
        if id.is_none_or(|id| id.len() != 8) || !self.caller_has(ClientFlags::SESSION) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.sessions.has_warned, true) {
            let addr = self[self.current].addr.clone();
            let warning = format!(
                "The sentinel at {addr} is refused on primary-port: `sentinel monitor` must name the ordinary port"
            );
            self.actions.push_back(Action::Warn(warning));
        }
        self.close_after_reply(self.current);
        Err(FOR_CLIENTS_ONLY)
    }

    /// The mark of the running client's cursors, or 0 if it is no session.
    pub(crate) fn mark_cursors(&mut self) -> u8 {
        let Some(session) = self.slab.get_mut(self.current.0 as usize).and_then(|client| client.session.as_mut())
        else {
            return 0;
        };
        if std::mem::replace(&mut session.state.cursor_mark, self.sessions.cursor_mark) != self.sessions.cursor_mark {
            session.encoded = None;
        }
        self.sessions.cursor_mark
    }

    /// The running client is a session whose relay has just been answered. All output after `answer_end` is framed.
    pub fn begin_frames(&mut self, answer_end: usize) {
        let client = &mut self.slab[self.current.0 as usize];
        let framer = Framer::new(client.traffic.received_bytes, answer_end);
        client.session.as_mut().expect("the session has been restored").framer = Some(framer);
    }

    /// Ends a moving session here, and returns what continues it. A session that cannot move is closed instead.
    pub fn take_session(&mut self, key: ClientKey) -> Option<Leaving> {
        let client = &mut self[key];
        let mut session = client.session.take()?;
        session.refresh(client);
        client.flags.set(ClientFlags::MOVING | ClientFlags::POSTPONED, false);
        let Some(state) = session.encoded().filter(|_| !is_bound(client)).map(<[u8]>::to_vec) else {
            client.session = Some(session);
            self.close_after_reply(key);
            return None;
        };
        let Session { origin, replay, framer, .. } = *session;
        Some(Leaving { token: SessionToken { state, written: client.write_offset }, origin, replay, framer })
    }

    /// `close-clients-on-demotion`: clients of the ordinary ports are to find the new primary. The one whose command has changed the role
    /// may have more to say, and blocked ones are dismissed anyway.
    pub fn dismiss_clients(&mut self) {
        let knows = self.running.map(|_| self.current);
        let stays = ClientFlags::SESSION | ClientFlags::VOTER | ClientFlags::CLOSE_AFTER_REPLY;
        let goes = |key: ClientKey, client: &Client| {
            let is_blocked = client.flags.any(ClientFlags::BLOCKED) && !self.awaits_worker(key);
            matches!(client.class(), Class::Normal | Class::PubSub) && !client.flags.any(stays) && !is_blocked
        };
        let keys = self.iter().filter(|(key, client)| goes(*key, client) && Some(*key) != knows);
        for key in keys.map(|(key, _)| key).collect::<Vec<_>>() {
            self.close_after_reply(key);
        }
    }

    /// Gives a client the state of a session, whose last write ended at `written`. The caller has checked it, and logged the client in.
    pub(crate) fn adopt_session(&mut self, key: ClientKey, state: State, written: u64) {
        let client = &mut self.slab[key.0 as usize];
        for (letter, flag) in SWITCHES {
            client.flags.set(flag, state.switches.contains(&letter));
        }
        client.flags.set(ClientFlags::SESSION, true);
        client.name = state.name[..].into();
        client.lib_name = state.lib_name[..].into();
        client.lib_version = state.lib_version[..].into();
        client.db = state.db;
        client.write_offset = written;
        if state.cursor_mark == self.sessions.cursor_mark {
            self.sessions.cursor_mark = state.cursor_mark % CURSOR_MARKS + 1;
        }
        client.session = Some(Session::new(State { cursor_mark: 0, ..state }, Origin::Moved));
    }

    /// A session runs nothing more here, and waits to be taken to the next primary, which runs `replay` first.
    pub(crate) fn begin_moving(&mut self, key: ClientKey, history: &str, replay: Vec<u8>) {
        self[key].flags.set(ClientFlags::MOVING, true);
        let session = self[key].session.as_mut().expect("only sessions move");
        session.replay = replay;
        session.state.history = history.into();
        session.encoded = None;
        self.sessions.moving.push(key);
    }
}
