//! The connections that a server has accepted from relays, in the place of the engine's clients.

use super::calls::{Reply, number_in};
use super::session::Session;
use super::{Hearing, Surroundings};
use crate::quorum::store::Command;
use crate::quorum::wire::Socket;
use member::Member;
use node::sessions::{Bringer, Engine, LoginFailure, Options, Reader, Signs};
use relay::{Owner, RestoreError, SessionToken, Sha, State, Subscription, Tag};
use resp::Out;
use std::collections::BTreeMap;

/// How long a winner keeps the backlog that it has found, and the size of the smallest backlog.
const KEEP_MS: i64 = 10_000;
const BACKLOG_BYTES_MIN: u64 = 16 << 10;

#[derive(Debug)]
pub struct Link {
    pub socket: Socket,
    pub received: u64,
    pub session: Option<Session>,
    pub is_trunk: bool,
    /// A proxy asks for the primary over it.
    pub is_watch: bool,
    /// It is a trunk on which the relay has opened a channel.
    pub gets_heartbeats: bool,
    /// The proxy has sent a heartbeat over this trunk.
    pub has_heartbeats: bool,
    /// The parcels that have come over this socket and its channels.
    pub parcels: u64,
    /// When the last one came. Where the relay sends no heartbeats, an acknowledgement of its kernel counts too.
    pub heard_ms: i64,
    /// What has come while the session was unheard.
    pub postponed: Vec<Vec<u8>>,
}

impl Link {
    pub fn new(socket: Socket, now_ms: i64) -> Self {
        Self {
            socket,
            received: 0,
            session: None,
            is_trunk: false,
            is_watch: false,
            gets_heartbeats: false,
            has_heartbeats: false,
            parcels: 0,
            heard_ms: now_ms,
            postponed: Vec::new(),
        }
    }
}

/// What the real [`node::sessions::Sessions`] work on during one call. These worlds have one user, and no scripts.
pub struct Host<'a, 'b> {
    /// By the numbers of their sockets.
    pub links: &'a mut BTreeMap<u64, Link>,
    /// The links that were closed.
    pub closed: &'a mut Vec<Link>,
    pub around: &'a mut Surroundings<'b>,
    pub hearing: &'a Hearing,
    pub caller: Option<Socket>,
    /// The session that the caller has become.
    pub restored: Option<SessionToken>,
}

impl Engine for Host<'_, '_> {
    type Link = Socket;
    type Socket = Socket;

    fn member(&self) -> &Member {
        self.around.member()
    }

    /// A call enters the log as it runs.
    fn catch_up(&mut self) {}

    fn name_that_excludes(&self, _: &str) -> Option<String> {
        None
    }

    fn options(&self) -> Options {
        Options {
            writes_receipts: self.around.relaying().has_receipts,
            timeout_ms: KEEP_MS,
            backlog_bytes: self.around.plan.backlog_bytes.max(BACKLOG_BYTES_MIN),
        }
    }

    fn unix_ms(&self) -> i64 {
        1000 * self.around.server().now.unix_s
    }

    fn commits_messages(&self) -> bool {
        self.around.relaying().commits_messages
    }

    fn has_uncommitted_messages(&self) -> bool {
        !self.commits_messages()
    }

    fn events_off_ms(&self) -> i64 {
        i64::MAX
    }

    fn new_tag(&mut self) -> Tag {
        Tag::new(u128::from(self.caller().number()).to_le_bytes())
    }

    fn is_script_suspended(&self) -> bool {
        self.around.server().script_key.is_some()
    }

    fn has_script(&self, _: &Sha) -> bool {
        false
    }

    fn names_keys(&self, name: &[u8], _: &[u8]) -> bool {
        matches!(name, b"SET" | b"INCR" | b"DEL" | b"RESTORE")
    }

    fn is_protected_from(&self, _: &str) -> bool {
        false
    }

    fn link_with(&self, tag: Tag) -> Option<Socket> {
        let has_tag = |link: &&Link| link.session.as_ref().is_some_and(|session| session.tag == Some(tag));
        self.links.values().find(has_tag).map(|link| link.socket)
    }

    fn links_after(&self, cursor: Option<Tag>, count: usize) -> Vec<(Tag, Socket)> {
        let tagged = self.links.values().filter_map(|link| Some((link.session.as_ref()?.tag?, link.socket)));
        let mut later: Vec<_> = tagged.filter(|(tag, _)| Some(*tag) > cursor).collect();
        later.sort_by_key(|(tag, _)| *tag);
        later.truncate(count);
        later
    }

    fn received_by(&self, link: Socket) -> Option<u64> {
        self.links.get(&link.number()).map(|link| link.received)
    }

    /// The replays of these worlds are small.
    fn unsent_by(&self, _: Socket) -> usize {
        0
    }

    fn received_by_replica(&self, replica: repl::ReplicaId, opened_ms: i64) -> Option<u64> {
        let (first_ms, parcels) = *self.hearing.parcels.get(&replica.number)?;
        (first_ms <= opened_ms).then_some(parcels)
    }

    fn close(&mut self, link: Socket) {
        self.closed.extend(self.links.remove(&link.number()));
        self.around.wire.close(link);
    }

    fn free_id(&mut self, _: Socket) {}

    fn set_unheard(&mut self, link: Socket, is_unheard: bool) {
        if let Some(session) = self.links.get_mut(&link.number()).and_then(|link| link.session.as_mut()) {
            session.is_unheard = is_unheard;
        }
    }

    fn carrier_of(&self, link: Socket) -> Option<Socket> {
        Some(self.around.wire.trunk_of(link).unwrap_or(link))
    }

    fn signs_of(&self, socket: Socket) -> Option<Signs> {
        let link = self.links.get(&socket.number())?;
        Some(Signs {
            is_trunk: link.is_trunk,
            received_bytes: link.parcels,
            has_heartbeats: link.has_heartbeats,
            is_acknowledged: self.around.wire.acknowledges(socket),
        })
    }

    fn caller(&self) -> Socket {
        self.caller.expect("a link has made the request")
    }

    fn caller_host(&self) -> String {
        self.around.wire.ip_at(self.caller().peer()).to_string()
    }

    fn may_replace_primary(&self) -> bool {
        true
    }

    fn may_change_users(&self) -> bool {
        true
    }

    // The simulated servers have one user, which never changes.
    fn unshared_user_changes(&self) -> u64 {
        0
    }

    fn changes_callers_user(&self, _: &[u8]) -> bool {
        false
    }

    fn has_rights_from_own_files(&self) -> bool {
        false
    }

    fn has_callers_user(&self, _: Socket) -> bool {
        true
    }

    fn owner(&self, tag: Tag) -> Owner {
        tag.owner(b"")
    }

    fn log_in_proxied(&mut self, _: &State) -> Result<(), LoginFailure> {
        Ok(())
    }

    fn check_rights(&self, _: &State, _: &SessionToken) -> Result<(), RestoreError> {
        Ok(())
    }

    fn strip_claims(&self, _: &mut State, _: &mut SessionToken) {}

    fn log_in(&mut self, _: &State, _: Bringer) -> Result<(), RestoreError> {
        Ok(())
    }

    fn with_reader<T>(&mut self, _: &State, call: impl FnOnce(&Member, &mut Reader) -> T) -> T {
        let server = self.around.server();
        call(server.member, &mut |args| {
            let call = number_in(&args[1])?;
            let Command::Get(key) = self.around.command_of(call) else { return None };
            self.around.check.counts.reads_again += 1;

            let mut out = Out::default();
            Reply { call, run: None, answer: Some(server.store.values[key]) }.encode(&mut out);
            Some(out)
        })
    }

    /// No planned failover of these worlds announces its subscribers, so only a replay lets one continue.
    fn admit_subscriber(&mut self, _: u64, _: &[Subscription], _: Bringer) -> bool {
        false
    }

    fn restore(
        &mut self,
        (state, token): (State, &SessionToken),
        _: Option<String>,
        _: Bringer,
    ) -> Result<(), RestoreError> {
        if state.transaction.has_watched {
            self.around.judge_watches(&state);
        }

        self.restored = Some(SessionToken { state: state.encode(), ..token.clone() });
        Ok(())
    }
}
