//! Links: the connections to each instance, and what was asked on them.
//!
//! Each data server has a command link and a Pub/Sub link, another sentinel a command link alone, shared by all primaries that
//! it watches with us. Whether an instance answers is known of its link, so one PING serves them all.
//!
//! A reply belongs to the oldest command without one; the queue [`Channel::asked`] says what that was. A reply that cannot be for it
//! means that the two sides do not count alike (a proxy, a broken server): all later ones would be taken for something else, so the
//! connection is made anew.

pub mod complaints;
pub mod group_name;
pub mod logins;

use crate::api::{Action, LinkId, LogLevel, Reply};
use crate::formats::addr::Lookup;
use crate::limits::PENDING_MAX;
use crate::links::complaints::{CONNECTING, Complaints};
use crate::links::logins::Login;
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::{InstanceId, Kind};
use crate::watch::polls::PING_MS_MIN;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

/// Where sentinels introduce themselves to each other.
pub(crate) const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// A connection that is not open after this long is tried anew: after a partition the system's own retries would come ever
/// more seldom. It doubles up to the maximum for peers that really are that far away.
const CONNECT_LIMIT_MS: u64 = 1000;
const CONNECT_LIMIT_MAX_MS: u64 = 4000;

/// A link in the table of links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkKey(pub u32);

/// What a reply will answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    /// Nobody looks at it: its effects are seen otherwise.
    Nothing,
    Auth,
    /// `AUTH` on a connection that is in use.
    NewLogin,
    /// The `INFO` that tells the `group-name`.
    Group,
    /// A command of the transaction that changes a server's role.
    RoleChange(&'static str),
    Ping,
    Subscribe,
    Info(InstanceId),
    Publish(InstanceId),
    /// Whether the primary is down; with a request for a vote in this epoch, or 0.
    PrimaryDown(InstanceId, u64),
    /// Another sentinel's run id.
    Identity,
    /// `CLIENT PAUSE` before a hand-over.
    Pause(InstanceId),
    /// `FAILOVER TO`.
    HandOver(InstanceId),
}

impl Asked {
    /// Whether this reply can be for this command. Every command may be refused; beyond that, the answer of each that we look at
    /// has one shape.
    fn accepts(self, reply: &Reply) -> bool {
        let shape = match self {
            Asked::Nothing | Asked::Auth | Asked::NewLogin | Asked::RoleChange(_) | Asked::Subscribe => true,
            Asked::Ping | Asked::Pause(_) | Asked::HandOver(_) => matches!(reply, Reply::Status(_)),
            Asked::Info(_) | Asked::Group | Asked::Identity => matches!(reply, Reply::Bulk(_)),
            Asked::Publish(_) => matches!(reply, Reply::Int(_)),
            Asked::PrimaryDown(_, _) => matches!(reply, Reply::Array(_)),
        };
        shape || matches!(reply, Reply::Error(_))
    }

    fn command(self) -> &'static str {
        match self {
            Asked::Nothing => "a command",
            Asked::Auth | Asked::NewLogin => "AUTH",
            Asked::RoleChange(command) => command,
            Asked::Ping => "PING",
            Asked::Subscribe => "SUBSCRIBE",
            Asked::Info(_) | Asked::Group => "INFO",
            Asked::Publish(_) => "PUBLISH",
            Asked::PrimaryDown(_, _) => "SENTINEL is-master-down-by-addr",
            Asked::Identity => "SENTINEL MYID",
            Asked::Pause(_) => "CLIENT PAUSE",
            Asked::HandOver(_) => "FAILOVER",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChannelState {
    Closed,
    Opening,
    /// The other side has not told its `group-name` yet.
    Checking,
    /// Open; a Pub/Sub link also has its subscription.
    Open,
    /// The Pub/Sub link's subscription is not confirmed yet.
    Subscribing,
}

/// One of the two connections of a link.
#[derive(Debug)]
pub(crate) struct Channel {
    pub id: LinkId,
    pub state: ChannelState,
    /// Since when it is in this state.
    pub since: u64,
    /// Commands sent and not answered, oldest first.
    pub asked: VecDeque<Asked>,
    /// The last login that was sent on the present connection, unless it was refused.
    pub login: Option<Login>,
    limit_ms: u64,
    /// The address that it leads to.
    address: Option<IpAddr>,
    /// Something has come over the present connection.
    has_reply: bool,
    /// A message has come over the present subscription.
    has_message: bool,
}

impl Channel {
    fn new() -> Self {
        Self {
            id: LinkId(u64::MAX),
            state: ChannelState::Closed,
            since: 0,
            asked: VecDeque::new(),
            login: None,
            limit_ms: CONNECT_LIMIT_MS,
            address: None,
            has_reply: false,
            has_message: false,
        }
    }

    fn enter(&mut self, state: ChannelState, now: u64) {
        self.state = state;
        self.since = now;
        if state == ChannelState::Closed {
            self.asked.clear();
            self.has_reply = false;
            self.has_message = false;
        }
    }
}

/// How an instance is reached, and whether it answers.
#[derive(Debug)]
pub(crate) struct Link {
    /// The instances that use it; more than one only for sentinels.
    pub users: Vec<InstanceId>,
    pub command: Channel,
    pub pubsub: Channel,
    /// It has a Pub/Sub link.
    pub has_pubsub: bool,
    /// Our own address on the command link.
    pub local: Option<IpAddr>,
    /// When connecting was last tried.
    pub reconnect_at: Option<u64>,
    /// A name is being looked up in order to connect.
    awaits_name: bool,
    /// Attempts in a row in which the command connection did not open. Each moves on to the next address of the host.
    failures: usize,
    pub complaints: Complaints,
    /// The process that last told its `group-name` here belongs to another group.
    pub is_stranger: bool,
    /// When the oldest PING without a good reply was sent.
    pub ping_pending_since: Option<u64>,
    pub last_ping: Option<u64>,
    /// When it last answered well.
    pub last_available: u64,
    /// When it was last certainly alive: when the PING was sent that it last answered well. A reply that a partition has delayed may arrive
    /// long after the process has died.
    pub alive_at: u64,
    /// When it last answered anything to a PING.
    pub last_pong: u64,
    pub pubsub_activity: u64,
}

impl Link {
    /// Whether one of its connections is missing.
    pub fn disconnected(&self) -> bool {
        self.command.state != ChannelState::Open || (self.has_pubsub && self.pubsub.state != ChannelState::Open)
    }

    pub fn commands_pending(&self) -> usize {
        self.command.asked.len() + self.pubsub.asked.len()
    }

    /// The command connection, and the Pub/Sub connection if the link has one.
    fn channels(&self) -> impl Iterator<Item = &Channel> {
        core::iter::once(&self.command).chain(self.has_pubsub.then_some(&self.pubsub))
    }

    /// When the next attempt to connect is due, or the present one times out.
    fn connect_deadline(&self, now: u64, period: u64) -> u64 {
        let deadline = |channel: &Channel| match channel.state {
            // The resolver's answer is an event, so it needs no timer.
            ChannelState::Closed if self.awaits_name => NEVER,
            ChannelState::Closed => self.reconnect_at.map_or(now, |at| at + period),
            ChannelState::Opening | ChannelState::Checking | ChannelState::Subscribing => {
                channel.since + channel.limit_ms
            }
            ChannelState::Open => NEVER,
        };
        self.channels().map(deadline).min().unwrap_or(NEVER)
    }
}

impl Sentinel {
    /// A link that is not connected yet, for an instance that is being made.
    pub(crate) fn new_link(&mut self, user: InstanceId) -> LinkKey {
        let key = LinkKey(self.next_link);
        self.next_link += 1;
        let link = Link {
            users: vec![user],
            command: Channel::new(),
            pubsub: Channel::new(),
            has_pubsub: true,
            local: None,
            reconnect_at: None,
            awaits_name: false,
            failures: 0,
            complaints: Complaints::default(),
            is_stranger: false,
            ping_pending_since: None,
            last_ping: None,
            last_available: self.now,
            alive_at: self.now,
            last_pong: self.now,
            pubsub_activity: self.now,
        };
        self.links.insert(key, link);
        key
    }

    pub(crate) fn link(&self, id: InstanceId) -> &Link {
        self.links.get(&self.at(id).link).expect("every instance has a link")
    }

    pub(crate) fn link_mut(&mut self, id: InstanceId) -> &mut Link {
        let key = self.at(id).link;
        self.links.get_mut(&key).expect("every instance has a link")
    }

    /// Uses the link that another primary's instance of the same sentinel has.
    pub(crate) fn share_link(&mut self, id: InstanceId) {
        self.link_mut(id).has_pubsub = false;
        let instance = self.at(id);
        let own = instance.link;
        let other = self
            .primaries
            .values()
            .filter(|p| **p != instance.owner)
            .find_map(|p| self.at(*p).primary().sentinels.get(&instance.name));
        let Some(shared) = other.map(|o| self.at(*o).link) else { return };
        self.release_link(own, id);
        self.at_mut(id).link = shared;
        self.links.get_mut(&shared).expect("every instance has a link").users.push(id);
    }

    /// One user less; the last one closes it.
    pub(crate) fn release_link(&mut self, key: LinkKey, user: InstanceId) {
        let Some(link) = self.links.get_mut(&key) else { return };
        link.users.retain(|u| *u != user);
        if link.users.is_empty() {
            self.close_channel(key, false);
            self.close_channel(key, true);
            self.links.remove(&key);
        }
    }

    /// Closes both connections and forgets how the instance answered.
    pub(crate) fn reset_link(&mut self, id: InstanceId) {
        self.disconnect(id);
        let now = self.now;
        let link = self.link_mut(id);
        link.ping_pending_since = None;
        link.last_ping = None;
        link.reconnect_at = None;
        link.failures = 0;
        link.complaints = Complaints::default();
        link.is_stranger = false;
        link.last_available = now;
        link.alive_at = now;
        link.last_pong = now;
        link.pubsub_activity = now;
    }

    /// Closes both connections; they are made anew.
    pub(crate) fn disconnect(&mut self, id: InstanceId) {
        let key = self.at(id).link;
        self.close_channel(key, false);
        self.close_channel(key, true);
        // The answer may be for another host than the next one.
        self.link_mut(id).awaits_name = false;
        self.touch(id);
    }

    pub(crate) fn close_channel(&mut self, key: LinkKey, pubsub: bool) {
        let now = self.now;
        let Some(link) = self.links.get_mut(&key) else { return };
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        if channel.state == ChannelState::Closed {
            return;
        }
        let id = channel.id;
        channel.enter(ChannelState::Closed, now);
        self.connections.remove(&id);
        self.push(Action::Close { link: id });
        self.lost_channel(key, pubsub);
    }

    /// What was under way on a connection that is gone will not be answered.
    fn lost_channel(&mut self, key: LinkKey, pubsub: bool) {
        if pubsub {
            return;
        }
        let Some(link) = self.links.get(&key) else { return };
        for user in link.users.clone() {
            if let Some(reports) = self.instances.get_mut(&user).and_then(|i| i.reports_mut()) {
                reports.asked_at = None;
            }
        }
    }

    /// How often connecting to an instance is tried: often while it may be back at once, so that we hear soon what it comes back with.
    fn connect_period(&self, id: InstanceId) -> u64 {
        if self.at(id).s_down { self.periods.ping } else { self.ping_period(id).min(PING_MS_MIN) }
    }

    /// Connects what is not connected. Returns when to look again.
    pub(crate) fn reconnect(&mut self, id: InstanceId) -> u64 {
        self.close_if_slow_to_open(id, false);
        self.close_if_slow_to_open(id, true);
        if self.at(id).addr.port == 0 || !self.link(id).disconnected() {
            return NEVER;
        }
        let period = self.connect_period(id);
        self.connect_if_due(id, period);
        self.link(id).connect_deadline(self.now, period)
    }

    /// Closes a connection that has not become usable within its time limit, and doubles the limit.
    fn close_if_slow_to_open(&mut self, id: InstanceId, pubsub: bool) {
        let (now, key) = (self.now, self.at(id).link);
        let link = self.link_mut(id);
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        let is_opening =
            matches!(channel.state, ChannelState::Opening | ChannelState::Checking | ChannelState::Subscribing);
        if !is_opening || now < channel.since + channel.limit_ms {
            return;
        }
        channel.limit_ms = (channel.limit_ms * 2).min(CONNECT_LIMIT_MAX_MS);
        link.failures += usize::from(!pubsub);
        self.close_channel(key, pubsub);
        if !pubsub {
            self.complain_of_connection(id, "timed out (with `tls-replication yes`, the port must speak TLS)");
        }
    }

    /// Opens the closed connections of an instance, at most once in each `period`.
    fn connect_if_due(&mut self, id: InstanceId, period: u64) {
        let now = self.now;
        let link = self.link_mut(id);
        let is_closed = link.channels().any(|channel| channel.state == ChannelState::Closed);
        if !is_closed || link.awaits_name || link.reconnect_at.is_some_and(|at| now < at + period) {
            return;
        }
        link.reconnect_at = Some(now);
        let host = self.at(id).addr.host.clone();
        if host.parse::<IpAddr>().is_err() && self.options.resolve_hostnames {
            // The host may have moved, so its name is resolved for each attempt.
            self.link_mut(id).awaits_name = true;
            self.ask_name(&host);
        } else {
            self.connect(id);
        }
    }

    /// The name that an instance's link waited for is known, or known to be unknown.
    pub(crate) fn connect_resolved(&mut self, id: InstanceId) {
        if self.instances.contains_key(&id) && core::mem::take(&mut self.link_mut(id).awaits_name) {
            self.connect(id);
        }
    }

    fn connect(&mut self, id: InstanceId) {
        let (key, addr) = (self.at(id).link, self.at(id).addr.clone());
        let address = addr.ip.or_else(|| match self.look_up(&addr.host) {
            Lookup::Address(ip) => Some(ip),
            Lookup::Nothing | Lookup::Asked => None,
        });
        let Some(first) = address else { return self.complain_of_connection(id, "its name has no address") };
        let address = self.names.candidate(&addr.host, first, self.link(id).failures);
        for pubsub in [false, true] {
            let (now, connection) = (self.now, LinkId(self.next_connection));
            let link = self.link_mut(id);
            if pubsub && !link.has_pubsub {
                continue;
            }
            let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
            if channel.state == ChannelState::Closed {
                channel.id = connection;
                channel.address = Some(address);
                channel.enter(ChannelState::Opening, now);
                self.next_connection += 1;
                self.connections.insert(connection, key);
                self.push(Action::Connect { link: connection, host: addr.host.clone(), address, port: addr.port });
            }
        }
    }

    /// A connection is open: log in, and find out whom it leads to.
    pub(crate) fn handle_opened(&mut self, connection: LinkId, local: IpAddr) {
        let Some(&key) = self.connections.get(&connection) else { return };
        let link = self.links.get_mut(&key).expect("connections belong to links");
        let pubsub = link.pubsub.id == connection;
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        channel.enter(ChannelState::Checking, self.now);
        if !pubsub {
            link.local = Some(local);
        }
        let Some(&user) = link.users.first() else { return };
        self.send_auth(user, pubsub);
        if self.checks_names() {
            self.send(user, pubsub, Asked::Group, &["INFO", "server"]);
            self.touch(user);
        } else {
            self.begin_channel(key, pubsub);
        }
    }

    /// Closes a connection that has not shown that it leads into our group. The next attempt tries the host's next address.
    pub(crate) fn reject_channel(&mut self, key: LinkKey, pubsub: bool) {
        self.close_channel(key, pubsub);
        let link = self.links.get_mut(&key).expect("connections belong to links");
        link.failures += usize::from(!pubsub);
        for user in link.users.clone() {
            self.touch(user);
        }
    }

    /// A connection may be used: introduce ourselves, and ask what we want to know.
    pub(crate) fn begin_channel(&mut self, key: LinkKey, pubsub: bool) {
        let now = self.now;
        let link = self.links.get_mut(&key).expect("connections belong to links");
        let users = link.users.clone();
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        channel.enter(if pubsub { ChannelState::Subscribing } else { ChannelState::Open }, now);
        if !pubsub {
            // A subscription is what shows that the other side really accepts us, so the Pub/Sub link keeps its limit until then.
            channel.limit_ms = CONNECT_LIMIT_MS;
            // That a connection was accepted is no answer: it has been silent since it last answered.
            link.ping_pending_since.get_or_insert(link.last_available);
            if core::mem::take(&mut link.failures) > 0
                && let Some(address) = link.command.address
            {
                for user in &users {
                    self.adopt_address(*user, address);
                }
            }
        }
        let Some(&user) = users.first() else { return };
        let kind = if pubsub { "pubsub" } else { "cmd" };
        let name = format!("sentinel-{}-{kind}", &self.my_id[..8.min(self.my_id.len())]);
        self.send(user, pubsub, Asked::Nothing, &["CLIENT", "SETNAME", &name]);
        if pubsub {
            self.send(user, true, Asked::Subscribe, &["SUBSCRIBE", HELLO_CHANNEL]);
        } else {
            for user in users {
                self.at_mut(user).hello_at = now;
                if let Some(reports) = self.at_mut(user).reports_mut() {
                    reports.greeted = false;
                }
                self.want_info(user);
                self.touch(user);
            }
            // INFO goes first: that a server was restarted is told before that it is up again.
            self.ask_info(user);
            self.send_ping(user);
            if matches!(&self.at(user).kind, Kind::Sentinel(peer) if !peer.verified) {
                self.send(user, false, Asked::Identity, &["SENTINEL", "MYID"]);
            }
        }
    }

    /// Sends a command on an open link; its name as the instance knows it.
    pub(crate) fn send(&mut self, id: InstanceId, pubsub: bool, asked: Asked, command: &[&str]) {
        let renamed = &self.owner(id).renamed;
        let name = match renamed.is_empty() {
            true => command[0],
            false => renamed.get(&command[0].to_ascii_uppercase()).map_or(command[0], |(_, to)| to.as_str()),
        };
        let mut args: Vec<Vec<u8>> = Vec::with_capacity(command.len());
        args.push(name.as_bytes().to_vec());
        args.extend(command[1..].iter().map(|word| word.as_bytes().to_vec()));
        let link = self.link_mut(id);
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        debug_assert!(!matches!(channel.state, ChannelState::Closed | ChannelState::Opening));
        channel.asked.push_back(asked);
        let link = channel.id;
        self.push(Action::Send { link, args });
    }

    /// Whether commands that can wait may be sent now.
    pub(crate) fn may_send(&self, id: InstanceId) -> bool {
        let link = self.link(id);
        link.command.state == ChannelState::Open && link.command.asked.len() < PENDING_MAX * link.users.len()
    }

    /// Whether a command can be sent at all.
    pub(crate) fn is_open(&self, id: InstanceId) -> bool {
        self.link(id).command.state == ChannelState::Open
    }

    /// Points a server at a primary, or makes it one; see `slaveof_commands`.
    pub(crate) fn send_slaveof(&mut self, id: InstanceId, to: Option<(String, u16)>, resume: bool) -> bool {
        if !self.is_open(id) {
            return false;
        }
        let (host, port) = to.map_or(("NO".into(), "ONE".into()), |(host, port)| (host, port.to_string()));
        // All of it or nothing: the new role, the same in its file, and clients that have to ask again who is the primary.
        self.send(id, false, Asked::RoleChange("MULTI"), &["MULTI"]);
        self.send(id, false, Asked::RoleChange("SLAVEOF"), &["SLAVEOF", &host, &port]);
        self.send(id, false, Asked::RoleChange("CONFIG REWRITE"), &["CONFIG", "REWRITE"]);
        self.send(id, false, Asked::RoleChange("CLIENT KILL"), &["CLIENT", "KILL", "TYPE", "normal"]);
        self.send(id, false, Asked::Nothing, &["CLIENT", "KILL", "TYPE", "pubsub"]);
        if resume {
            self.send(id, false, Asked::RoleChange("CLIENT UNPAUSE"), &["CLIENT", "UNPAUSE"]);
        }
        self.send(id, false, Asked::RoleChange("EXEC"), &["EXEC"]);
        true
    }

    /// A connection is gone.
    pub(crate) fn handle_closed(&mut self, connection: LinkId, reason: &str) {
        let Some(key) = self.connections.remove(&connection) else { return };
        let now = self.now;
        let link = self.links.get_mut(&key).expect("connections belong to links");
        let pubsub = link.pubsub.id == connection;
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        let (failed, has_reply) =
            (matches!(channel.state, ChannelState::Opening | ChannelState::Checking), channel.has_reply);
        channel.enter(ChannelState::Closed, now);
        link.failures += usize::from(failed && !pubsub);
        let users = link.users.clone();
        if let Some(user) = users.first().filter(|_| !pubsub && !has_reply) {
            self.complain_of_connection(*user, reason);
        }
        self.lost_channel(key, pubsub);
        if let (true, Some(user)) = (failed, users.first()) {
            let name = if pubsub { "-pubsub-link-reconnection" } else { "-cmd-link-reconnection" };
            self.emit_for(LogLevel::Debug, name, *user, &format!("#{reason}"));
        }
        for user in users {
            self.touch(user);
        }
    }

    /// A value came in.
    pub(crate) fn handle_received(&mut self, connection: LinkId, reply: Reply) {
        let Some(&key) = self.connections.get(&connection) else { return };
        let link = self.links.get_mut(&key).expect("connections belong to links");
        if link.pubsub.id == connection {
            return self.handle_pubsub(key, reply);
        }
        let Some(asked) = link.command.asked.pop_front() else { return };
        let Some(&user) = link.users.first() else { return };
        if !core::mem::replace(&mut link.command.has_reply, true) {
            link.complaints.forget(CONNECTING);
        }
        if !asked.accepts(&reply) {
            let name = &self.at(user).name;
            self.log_refusal(format!("a reply of {name} that cannot answer {}: connecting anew", asked.command()));
            self.close_channel(key, false);
            return self.touch(user);
        }
        match asked {
            // Older sentinels do not know MYID, and the handlers of a hand-over log for themselves.
            Asked::Nothing | Asked::Group | Asked::Identity | Asked::Pause(_) | Asked::HandOver(_) => {}
            Asked::RoleChange(command) => self.log_errors(user, command, &reply),
            Asked::Auth
            | Asked::NewLogin
            | Asked::Ping
            | Asked::Subscribe
            | Asked::Info(_)
            | Asked::Publish(_)
            | Asked::PrimaryDown(..) => {
                self.check_reply(user, asked.command(), &reply);
            }
        }
        match asked {
            Asked::Nothing | Asked::RoleChange(_) | Asked::Subscribe => {}
            Asked::Auth | Asked::NewLogin => self.handle_login(user, asked, &reply),
            Asked::Group => self.handle_group(key, false, user, &reply),
            Asked::Ping => self.handle_pong(key, &reply),
            Asked::Info(id) => self.handle_info(id, reply),
            Asked::Publish(id) => self.handle_published(id, &reply),
            Asked::PrimaryDown(id, epoch) => self.handle_primary_down(id, epoch, &reply),
            Asked::Identity => self.handle_identity(key, &reply),
            Asked::Pause(id) => self.handle_paused(id, &reply),
            Asked::HandOver(id) => self.handle_handover_reply(id, &reply),
        }
        self.touch(user);
    }

    fn handle_pubsub(&mut self, key: LinkKey, reply: Reply) {
        let now = self.now;
        let link = self.links.get_mut(&key).expect("connections belong to links");
        link.pubsub_activity = now;
        let users = link.users.clone();
        let Reply::Array(items) = &reply else {
            // An answer to AUTH or CLIENT SETNAME, or a refusal to let us subscribe.
            let asked = link.pubsub.asked.pop_front();
            if let (Some(Asked::Group), Some(user)) = (asked, users.first()) {
                self.handle_group(key, true, *user, &reply);
            } else if asked == Some(Asked::Subscribe) {
                if let Some(user) = users.first() {
                    self.check_reply(*user, "SUBSCRIBE", &reply);
                }
                self.close_channel(key, true);
            }
            return;
        };
        match items.as_slice() {
            [Reply::Bulk(kind), _, _] if kind == b"subscribe" => {
                link.pubsub.asked.clear();
                link.complaints.forget("SUBSCRIBE");
                link.pubsub.enter(ChannelState::Open, now);
                link.pubsub.limit_ms = CONNECT_LIMIT_MS;
                for user in users {
                    self.touch(user);
                }
            }
            [Reply::Bulk(kind), _, Reply::Bulk(message)] if kind == b"message" => {
                // The subscription may have begun between a hello and the name that precedes it.
                if !core::mem::replace(&mut link.pubsub.has_message, true) && self.checks_names() {
                    self.handle_name(message);
                } else {
                    self.handle_hello(message);
                }
            }
            _ => {}
        }
    }
}
