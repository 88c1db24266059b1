//! The steps of a [session](crate::clients::sessions) that need more than its client: logging in again, and leaving a blocking command.

use super::Engine;
use super::commands::connection::check_name;
use crate::clients::Client;
use crate::clients::sessions::{Unfit, is_bound};
use crate::engine::ClientFlags;
use relay::{Login, REPLAY_BYTES_MAX, State};
use resp::Protocol;

impl Engine {
    /// Makes the running client the session that has this state, whoever it was before. `may_vouch` says whether whoever brings the state
    /// is believed that a certificate names the user.
    ///
    /// # Errors
    /// If the session does not fit this server. The client may have lost its login then.
    pub fn restore_session(&mut self, state: State, written: u64, may_vouch: bool) -> Result<(), Unfit> {
        let key = self.clients.current;
        if [&state.name, &state.lib_name, &state.lib_version].iter().any(|name| check_name(name).is_err()) {
            return Err(Unfit::Malformed);
        }
        if state.db >= self.store.keyspace.databases() {
            return Err(Unfit::Database);
        }
        self.become_default_user(key);
        let is_known = match &state.login {
            Login::Anonymous => self.clients[key].authenticated || !state.is_admitted,
            Login::Password { user, password } => self.become_user_with(key, user, password),
            Login::Certificate(_) if !may_vouch => return Err(Unfit::Unvouched),
            Login::Certificate(user) => self.become_named_user(key, user),
        };
        if !is_known {
            return Err(Unfit::Login);
        }
        self.store.db = state.db;
        self.out.protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
        self.clients.adopt_session(key, state, written);
        self.store.no_touch = self.clients.caller_has(ClientFlags::NO_TOUCH);
        Ok(())
    }

    /// This server has given up the role of primary, which it had under this replication ID. No session runs another request here.
    pub fn move_sessions(&mut self, history: &str) {
        let runs = |client: &Client| client.session.is_some() && !client.flags.any(ClientFlags::MOVING);
        let keys: Vec<_> = self.clients.iter().filter(|(_, client)| runs(client)).map(|(key, _)| key).collect();
        for key in keys {
            if is_bound(&self.clients[key]) && !self.clients[key].flags.any(ClientFlags::BLOCKED) {
                self.clients.close_after_reply(key);
                continue;
            }
            // Any other blocked request gets its answer or an error here, before the session moves or is closed.
            let request = match self.clients.big_reads.waiting.get(&key) {
                Some(read) => Some(&read.request).filter(|_| read.sent_ahead.is_none()),
                None => self.blocking.request_of(key).filter(|_| self.blocking.may_be_unblocked(key)),
            };
            let replay =
                request.map(|request| request.args().raw()).filter(|request| request.len() <= REPLAY_BYTES_MAX);
            let replay = replay.map(<[u8]>::to_vec).unwrap_or_default();
            if !replay.is_empty() {
                self.cancel_big_read(key);
                self.blocking.forget(&mut self.store, key);
                self.clients[key].flags.set(ClientFlags::BLOCKED, false);
            }
            self.clients.begin_moving(key, history, replay);
        }
    }
}
