//! The part of a session that moves to the next primary. It is encoded as a RESP array of names and values; unknown names are skipped.

use crate::wire::stream_ends::StreamEnds;
use crate::wire::watches::Watches;
use alloc::string::ToString;
use alloc::vec::Vec;
use base::num::parse_i64;
use resp::Value;

/// The maximum length of an encoded state. A server accepts no longer argument from a connection that has not logged in.
pub const STATE_BYTES_MAX: usize = 16 << 10;

/// The letter of `CLIENT NO-EVICT` in [`State::switches`].
pub const NO_EVICT_SWITCH: u8 = b'e';

/// The last word of a state with a transaction or a cursor. It has no value, and changes nothing for the reader.
const STRICT: &[u8] = b"strict";

/// What a session has begun with `WATCH` or `MULTI`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The session has watched keys. After a move `EXEC` returns nil, unless [`State::watches`] are found unchanged.
    pub has_watched: bool,
    /// After `MULTI`, the number of queued requests. They come first on the next link, and get no second reply.
    pub queued: Option<usize>,
    /// A request could not be queued, so `EXEC` fails.
    pub has_failed: bool,
    /// Where the queued requests begin among the bytes of the present link, if the relay is to keep them.
    pub queued_from: Option<u64>,
}

impl Transaction {
    /// Whether the session has begun anything.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.has_watched || self.queued.is_some()
    }
}

/// How a session has authenticated. The next primary checks the login again, so a relay cannot give a session more rights.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Login {
    /// The session has the default user, like a new connection.
    #[default]
    Anonymous,
    /// The session has logged in with a password.
    Password {
        /// The user's name.
        user: Vec<u8>,
        /// The password that the client gave.
        password: Vec<u8>,
    },
    /// The client's certificate names this user. Only the server that holds the client's connection can check the certificate.
    Certificate(Vec<u8>),
}

impl core::fmt::Debug for Login {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::Anonymous => "Anonymous",
            Self::Password { .. } => "Password",
            Self::Certificate(_) => "Certificate",
        })
    }
}

/// The state of a session that is restored on the next primary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// How the session has authenticated.
    pub login: Login,
    /// A primary has let the session run commands, so the session expects the same of the next primary.
    pub is_admitted: bool,
    /// The selected database.
    pub db: usize,
    /// The client speaks RESP3.
    pub is_resp3: bool,
    /// `CLIENT SETNAME`.
    pub name: Vec<u8>,
    /// `CLIENT SETINFO LIB-NAME`.
    pub lib_name: Vec<u8>,
    /// `CLIENT SETINFO LIB-VER`.
    pub lib_version: Vec<u8>,
    /// One letter for each switch that is on, such as `CLIENT NO-TOUCH`.
    pub switches: Vec<u8>,
    /// The replication ID to which the offset of the session's last write refers.
    pub history: Vec<u8>,
    /// The mark in the `SCAN` cursors that the session has been given, or 0. The next primary must use a different mark.
    pub cursor_mark: u8,
    /// The session's `CLIENT ID`, or 0 if it has run on no primary that lets IDs move.
    pub id: u64,
    /// The transaction with which the session has left its last primary.
    pub transaction: Transaction,
    /// The keys of [`Transaction::has_watched`], unless one has changed. Without that flag they mean nothing.
    pub watches: Option<Watches>,
    /// The session gets invalidations, so its cache goes stale while its link is silent.
    pub is_tracking: bool,
    /// Rule 47: the options of `CLIENT TRACKING` in the engine's encoding, if they can move.
    pub tracking_mode: Option<Vec<u8>>,
    /// The session is blocked in a request that names the ends of streams.
    pub stream_ends: Option<StreamEnds>,
}

impl State {
    /// Encodes the state. The result may be longer than [`STATE_BYTES_MAX`].
    pub fn encode(&self) -> Vec<u8> {
        let (db, cursor_mark, id) = (self.db.to_string(), self.cursor_mark.to_string(), self.id.to_string());
        let queued = self.transaction.queued.map(|count| count.to_string()).unwrap_or_default();
        let queued_from = self.transaction.queued_from.map(|position| position.to_string()).unwrap_or_default();
        let stream_ends = self.stream_ends.as_ref().map(StreamEnds::encode).unwrap_or_default();
        let watches = self.watches.as_ref().map(Watches::encode).unwrap_or_default();
        let has_cursors = self.cursor_mark != 0;
        let mut fields = Vec::<(&str, &[u8])>::new();
        match &self.login {
            Login::Anonymous => {}
            Login::Password { user, password } => fields.extend([("user", &user[..]), ("password", password)]),
            Login::Certificate(user) => fields.push(("certified", user)),
        }
        let others: [(&str, &[u8]); 19] = [
            ("admitted", if self.is_admitted { b"1" } else { b"" }),
            ("db", db.as_bytes()),
            ("protocol", if self.is_resp3 { b"3" } else { b"2" }),
            ("name", &self.name),
            ("lib-name", &self.lib_name),
            ("lib-ver", &self.lib_version),
            ("switches", &self.switches),
            ("history", &self.history),
            ("cursor-mark", cursor_mark.as_bytes()),
            ("small-cursors", if has_cursors { b"1" } else { b"" }),
            ("id", id.as_bytes()),
            ("watched", if self.transaction.has_watched { b"1" } else { b"" }),
            ("watches", &watches),
            ("queued", queued.as_bytes()),
            ("queued-from", queued_from.as_bytes()),
            ("failed", if self.transaction.has_failed { b"1" } else { b"" }),
            ("tracking", if self.is_tracking { b"1" } else { b"" }),
            ("tracking-mode", self.tracking_mode.as_deref().unwrap_or_default()),
            ("stream-ends", &stream_ends),
        ];
        fields.extend(others.into_iter().filter(|(_, value)| !value.is_empty()));
        let mut words: Vec<&[u8]> = fields.into_iter().flat_map(|(name, value)| [name.as_bytes(), value]).collect();
        if self.transaction.is_open() || has_cursors {
            words.push(STRICT);
        }

        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words.into_iter());
        bytes
    }

    /// Decodes a state, or returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let Ok(Some((Value::Array(words), len))) = resp::parse_value(bytes.get(..STATE_BYTES_MAX).unwrap_or(bytes))
        else {
            return None;
        };
        let (pairs, rest) = words.as_chunks::<2>();
        if len != bytes.len() || rest.iter().any(|word| word.as_bytes() != Some(STRICT)) {
            return None;
        }
        let (mut state, mut user, mut password, mut certified) = (Self::default(), None, None, None);
        for pair in pairs {
            let value = pair[1].as_bytes()?.to_vec();
            match pair[0].as_bytes()? {
                b"user" => user = Some(value),
                b"password" => password = Some(value),
                b"certified" => certified = Some(value),
                b"admitted" => state.is_admitted = value == b"1",
                b"db" => state.db = usize::try_from(parse_i64(&value)?).ok()?,
                b"protocol" => state.is_resp3 = [b"2", b"3"].iter().position(|known| known[..] == value)? == 1,
                b"name" => state.name = value,
                b"lib-name" => state.lib_name = value,
                b"lib-ver" => state.lib_version = value,
                b"switches" => state.switches = value,
                b"history" => state.history = value,
                b"cursor-mark" => state.cursor_mark = parse_i64(&value)?.try_into().ok()?,
                b"id" => state.id = parse_i64(&value)?.try_into().ok()?,
                b"watched" => state.transaction.has_watched = value == b"1",
                b"watches" => state.watches = Some(Watches::decode(&value)?),
                b"queued" => state.transaction.queued = Some(parse_i64(&value)?.try_into().ok()?),
                b"queued-from" => state.transaction.queued_from = Some(parse_i64(&value)?.try_into().ok()?),
                b"failed" => state.transaction.has_failed = value == b"1",
                b"tracking" => state.is_tracking = value == b"1",
                b"tracking-mode" => state.tracking_mode = Some(value),
                b"stream-ends" => state.stream_ends = Some(StreamEnds::decode(&value)?),
                _ => {}
            }
        }
        state.login = match (user, password, certified) {
            (None, None, None) => Login::Anonymous,
            (Some(user), Some(password), None) => Login::Password { user, password },
            (None, None, Some(user)) => Login::Certificate(user),
            _ => return None,
        };
        Some(state)
    }
}
