//! The engine as [`node::sessions`] sees it.

use super::accept::{self, seen_ip};
use super::context::key_of;
use super::membership::client_of;
use super::{Context, Membership};
use crate::io::Connections;
use crate::os::fill_random;
use engine::clients::ClientKey;
use engine::engine::Engine;
use engine::engine::relayed;
use engine::error::Error;
use member::Member;
use net::{ConnId, TrunkLoad};
use node::sessions::{Bringer, LoginFailure, Options, Reader, Signs};
use relay::{Owner, RestoreError, SessionToken, Sha, State, Subscription, Tag};
use resp::Args;
use std::time::Duration;

/// See [`Signs::is_acknowledged`].
const RECENT_ACKNOWLEDGEMENT: Duration = Duration::from_millis(500);

/// A link of a relay. A client's key is used again after its end, and its ID is not.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    key: ClientKey,
    id: u64,
}

impl Link {
    fn of(key: ClientKey, engine: &Engine) -> Self {
        Self { key, id: engine.clients()[key].id }
    }

    /// The link's client, unless that is gone.
    pub fn key(self, engine: &Engine) -> Option<ClientKey> {
        engine.clients().get(self.key).filter(|client| client.id == self.id).map(|_| self.key)
    }
}

/// The parts of the server that the state machine of a primary's sessions works on.
pub struct SessionHost<'a> {
    engine: &'a mut Engine,
    membership: &'a mut Membership,
    /// The running request, if that is an introduction.
    introduction: Option<&'a Args<'a>>,
    /// The sockets, at the end of a round.
    connections: Option<&'a Connections>,
}

impl<'a> SessionHost<'a> {
    /// For a call that needs neither an introduction nor the sockets.
    #[inline]
    pub fn new(engine: &'a mut Engine, membership: &'a mut Membership) -> Self {
        Self { engine, membership, introduction: None, connections: None }
    }

    /// For this introduction of the running client.
    pub fn introducing(engine: &'a mut Engine, membership: &'a mut Membership, request: &'a Args<'a>) -> Self {
        Self { introduction: Some(request), ..Self::new(engine, membership) }
    }

    /// For the end of a round.
    #[inline]
    pub fn with_sockets(cx: &'a mut Context) -> Self {
        Self { connections: Some(cx.connections), ..Self::new(cx.engine, cx.membership) }
    }

    fn connections(&self) -> &Connections {
        self.connections.expect("only the end of a round looks at the sockets")
    }
}

/// What a proxy is told of a session with a wrong password.
pub fn wrong_login() -> Error {
    Error::new(format!("GONE {}", RestoreError::Login))
}

impl node::sessions::Engine for SessionHost<'_> {
    type Link = Link;
    type Socket = ConnId;

    #[inline]
    fn member(&self) -> &Member {
        self.membership
    }

    fn catch_up(&mut self) {
        self.membership.catch_up(self.engine);
    }

    fn name_that_excludes(&self, name: &str) -> Option<String> {
        let own = &self.engine.config().group_name;
        own.excludes(name.as_bytes()).then(|| own.to_string())
    }

    #[inline]
    fn options(&self) -> Options {
        let config = self.engine.config();
        Options {
            writes_receipts: config.primary_port_receipts,
            timeout_ms: config.primary_port_timeout.get(),
            backlog_bytes: config.repl_backlog_size.get() as u64,
        }
    }

    fn unix_ms(&self) -> i64 {
        self.engine.store().now_ms
    }

    fn commits_messages(&self) -> bool {
        relayed::can_promise_messages(&self.engine.core)
    }

    fn has_uncommitted_messages(&self) -> bool {
        self.engine.relayed.has_uncommitted_messages()
    }

    fn events_off_ms(&self) -> i64 {
        self.engine.sessions().events_off_ms(self.engine.core.steady_ms())
    }

    fn new_tag(&mut self) -> Tag {
        let mut random = [0; 16];
        fill_random(&mut random);
        Tag::new(random)
    }

    #[inline]
    fn is_script_suspended(&self) -> bool {
        self.engine.core.script_suspended()
    }

    fn has_script(&self, sha: &Sha) -> bool {
        self.engine.scripts().get(sha).is_some()
    }

    fn names_keys(&self, name: &[u8], first_argument: &[u8]) -> bool {
        relayed::names_keys(&self.engine.core, name, first_argument)
    }

    fn is_protected_from(&self, address: &str) -> bool {
        accept::is_protected_from(self.engine, address)
    }

    fn link_with(&self, tag: Tag) -> Option<Link> {
        Some(Link::of(self.engine.sessions().link_with(tag)?, self.engine))
    }

    fn links_after(&self, cursor: Option<Tag>, count: usize) -> Vec<(Tag, Link)> {
        let links = self.engine.sessions().links_after(cursor).take(count);
        links.map(|(tag, key)| (tag, Link::of(key, self.engine))).collect()
    }

    fn received_by(&self, link: Link) -> Option<u64> {
        Some(self.engine.clients()[link.key(self.engine)?].traffic.received_bytes)
    }

    fn unsent_by(&self, link: Link) -> usize {
        link.key(self.engine).map_or(0, |key| self.engine.clients()[key].output_bytes())
    }

    fn received_by_replica(&self, replica: repl::ReplicaId, opened_ms: i64) -> Option<u64> {
        let client = &self.engine.clients()[client_of(self.engine, replica)?];
        (client.created_ms <= opened_ms).then_some(client.traffic.received_bytes)
    }

    fn close(&mut self, link: Link) {
        if let Some(key) = link.key(self.engine) {
            self.engine.core.close(key);
        }
    }

    fn free_id(&mut self, link: Link) {
        if let Some(key) = link.key(self.engine) {
            self.engine.clients_mut().number_session(key);
        }
    }

    fn set_unheard(&mut self, link: Link, is_unheard: bool) {
        if let Some(key) = link.key(self.engine) {
            self.engine.relayed.set_unheard(&mut self.engine.core, key, is_unheard);
        }
    }

    fn carrier_of(&self, link: Link) -> Option<ConnId> {
        let conn = self.connections().of_client(link.key(self.engine)?.0)?;
        Some(self.connections().net().trunk_of(conn).unwrap_or(conn))
    }

    fn signs_of(&self, socket: ConnId) -> Option<Signs> {
        let conn = self.connections().get(socket)?;
        let net = self.connections().net();
        let is_acknowledged = || net.unacknowledged_for(socket).is_none_or(|silence| silence < RECENT_ACKNOWLEDGEMENT);

        Some(match net.trunk_load(socket) {
            Some(TrunkLoad { received_bytes, has_heartbeats, .. }) => Signs {
                is_trunk: true,
                received_bytes,
                has_heartbeats,
                is_acknowledged: !has_heartbeats && is_acknowledged(),
            },
            None => Signs {
                is_trunk: false,
                received_bytes: self.engine.clients().get(key_of(conn)?)?.traffic.received_bytes,
                has_heartbeats: false,
                is_acknowledged: is_acknowledged(),
            },
        })
    }

    fn caller(&self) -> Link {
        Link::of(self.engine.core.current(), self.engine)
    }

    fn caller_host(&self) -> String {
        seen_ip(self.engine)
    }

    fn may_replace_primary(&self) -> bool {
        self.engine.core.may_replace_primary()
    }

    fn may_change_users(&self) -> bool {
        self.engine.core.may_run(&["acl", "setuser", "default"])
    }

    #[inline]
    fn unshared_user_changes(&self) -> u64 {
        self.engine.acl().unshared_changes()
    }

    fn changes_callers_user(&self, record: &[u8]) -> bool {
        relayed::changes_callers_user(&self.engine.core, record)
    }

    fn has_rights_from_own_files(&self) -> bool {
        relayed::has_rights_from_own_files(&self.engine.core, &self.engine.sharing)
    }

    fn has_callers_user(&self, link: Link) -> bool {
        let clients = self.engine.clients();
        clients[link.key].user == clients[self.engine.core.current()].user
    }

    fn owner(&self, tag: Tag) -> Owner {
        relayed::owner_of_receipts(&self.engine.core, tag)
    }

    fn log_in_proxied(&mut self, state: &State) -> Result<(), LoginFailure> {
        let request = self.introduction.expect("only an introduction brings a proxy's session");
        match relayed::log_in_proxied(&mut self.engine.core, request, state, wrong_login()) {
            Ok(true) => Ok(()),
            Ok(false) => Err(LoginFailure::Delayed),
            Err(_) => Err(LoginFailure::Refused),
        }
    }

    fn check_rights(&self, state: &State, token: &SessionToken) -> Result<(), RestoreError> {
        relayed::check_rights_of_proxied(&self.engine.core, state, token)
    }

    fn strip_claims(&self, state: &mut State, token: &mut SessionToken) {
        relayed::strip_claims_of_proxied(&self.engine.core, state, token);
    }

    fn log_in(&mut self, state: &State, bringer: Bringer) -> Result<(), RestoreError> {
        relayed::log_in_session(&mut self.engine.core, state, bringer.may_vouch())
    }

    fn with_reader<T>(&mut self, state: &State, call: impl FnOnce(&Member, &mut Reader) -> T) -> T {
        call(self.membership, &mut |args| self.engine.read_again(state, args))
    }

    fn admit_subscriber(&mut self, id: u64, subscriptions: &[Subscription], bringer: Bringer) -> bool {
        match bringer {
            Bringer::Server { .. } => relayed::admit_subscriber(&mut self.engine.core, id, subscriptions),
            Bringer::Proxy(earlier) => relayed::admit_proxy_subscriber(&mut self.engine.core, earlier, subscriptions),
        }
    }

    fn restore(
        &mut self,
        session: (State, &SessionToken),
        address: Option<String>,
        by: Bringer,
    ) -> Result<(), RestoreError> {
        let own_address = address.map(|address| std::mem::replace(&mut self.engine.core.client().addr, address));

        let (state, token) = session;
        let restored = relayed::restore_session(&mut self.engine.core, state, token, by.may_vouch());
        if restored.is_err()
            && let Some(own_address) = own_address
        {
            self.engine.core.client().addr = own_address;
        }
        restored
    }
}
