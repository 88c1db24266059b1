//! Publish and subscribe: channels, patterns, shard channels.
//!
//! A message is encoded once per protocol version and copied to each subscriber's output.
//! Shard channels are a name space of their own, which cluster mode routes as it does keys.

use crate::clients::long_values::SHARED_BYTES_MIN;
use crate::clients::names::Names;
use crate::clients::{Client, ClientFlags, ClientKey, Clients};
use crate::store::Store;
use acl::Users;
use base::glob::glob_matches;
use indexmap::{IndexMap, IndexSet};
use keyspace::LongString;
use options::notify::Classes;
use relay::{CARRIED_BYTES_MAX, ITEM_BYTES_MAX, Subscription, SubscriptionKind};
use resp::{Out, Protocol};

type Table = IndexMap<Box<[u8]>, IndexSet<ClientKey>>;

/// What one client is subscribed to.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// Channels by name.
    pub channels: Names,
    /// Patterns.
    pub patterns: Names,
    /// Shard channels.
    pub shard: Names,
}

/// Which of the three name spaces.
pub type Kind = SubscriptionKind;

/// The commands that begin and end a subscription of this kind.
pub(crate) fn commands_of(kind: Kind) -> (&'static [u8], &'static [u8]) {
    match kind {
        Kind::Channel => (b"subscribe", b"unsubscribe"),
        Kind::Pattern => (b"psubscribe", b"punsubscribe"),
        Kind::Shard => (b"ssubscribe", b"sunsubscribe"),
    }
}

impl Subscriptions {
    /// Whether this channel is all that there is.
    pub fn is_only_channel(&self, name: &[u8]) -> bool {
        self.channels.len() == 1 && self.channels.contains(name) && self.patterns.is_empty() && self.shard.is_empty()
    }

    fn of(&mut self, kind: Kind) -> &mut Names {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shard,
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Kind, &[u8])> {
        let kinds = [(Kind::Channel, &self.channels), (Kind::Pattern, &self.patterns), (Kind::Shard, &self.shard)];
        kinds.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, &**name)))
    }

    /// Whether a session can take these subscriptions to the next primary. Invalidations cannot move: the next primary tracks no key, and a
    /// client flushes its cache only when their connection closes.
    pub(crate) fn can_move(&self) -> bool {
        !self.channels.contains(crate::clients::tracking::CHANNEL)
            && self.iter().all(|(_, name)| name.len() <= ITEM_BYTES_MAX)
            && self.iter().map(|(_, name)| Subscription::size_of(name)).sum::<usize>() <= CARRIED_BYTES_MAX
    }

    /// The subscriptions, as a session takes them along.
    pub(crate) fn to_list(&self) -> Vec<Subscription> {
        self.iter().map(|(kind, name)| Subscription { kind, name: name.to_vec() }).collect()
    }

    /// The number that a confirmation of `kind` reports: shard channels are counted apart.
    fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Shard => self.shard.len(),
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
        }
    }
}

/// Who is subscribed to what.
#[derive(Debug, Default)]
pub struct PubSub {
    /// Subscribers by channel.
    pub channels: Table,
    /// Subscribers by pattern.
    pub patterns: Table,
    /// Subscribers by shard channel.
    pub shard: Table,
}

fn confirm(out: &mut Out, word: &[u8], name: Option<&[u8]>, count: usize) {
    out.push(3);
    out.bulk(word);
    match name {
        Some(name) => out.bulk(name),
        None => out.null(),
    }
    out.int(count as i64);
}

impl PubSub {
    fn of(&mut self, kind: Kind) -> &mut Table {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shard,
        }
    }

    fn remove(&mut self, kind: Kind, name: &[u8], client: ClientKey) {
        let table = self.of(kind);
        if let Some(subscribers) = table.get_mut(name) {
            subscribers.swap_remove(&client);
            if subscribers.is_empty() {
                table.swap_remove(name);
            }
        }
    }

    /// Subscribes the running client and confirms it.
    pub fn subscribe(&mut self, clients: &mut Clients, out: &mut Out, kind: Kind, name: &[u8]) {
        self.add(clients, kind, name);
        clients.note_confirmation();
        let count = clients.client().subscriptions.count(kind);
        confirm(confirmations(clients, out), commands_of(kind).0, Some(name), count);
    }

    /// Subscribes the running client without telling it.
    pub(crate) fn add(&mut self, clients: &mut Clients, kind: Kind, name: &[u8]) {
        let key = clients.current;
        let client = &mut clients[key];
        if client.subscriptions.of(kind).insert(name) {
            self.of(kind).entry(name.into()).or_default().insert(key);
            client.report_subscription(kind, name, true);
        }
        client.flags.set(ClientFlags::PUBSUB, true);
    }

    /// Unsubscribes the running client from `name` and confirms it.
    pub fn unsubscribe(&mut self, clients: &mut Clients, out: &mut Out, kind: Kind, name: &[u8]) {
        clients.note_confirmation();
        let key = clients.current;
        let client = &mut clients[key];
        if client.subscriptions.of(kind).remove(name) {
            self.remove(kind, name, key);
            client.report_subscription(kind, name, false);
        }
        let count = client.subscriptions.count(kind);
        if client.subscriptions.is_empty() {
            client.flags.set(ClientFlags::PUBSUB, false);
        }
        confirm(confirmations(clients, out), commands_of(kind).1, Some(name), count);
    }

    /// Unsubscribes the running client from all of a kind; confirms each, or once where there was none.
    pub fn unsubscribe_all(&mut self, clients: &mut Clients, out: &mut Out, kind: Kind) {
        let key = clients.current;
        let names: Vec<Box<[u8]>> = clients[key].subscriptions.of(kind).iter().cloned().collect();
        if names.is_empty() {
            let count = clients[key].subscriptions.count(kind);
            confirm(confirmations(clients, out), commands_of(kind).1, None, count);
        }
        for name in names {
            self.unsubscribe(clients, out, kind, &name);
        }
    }

    /// Drops a leaving client's subscriptions, telling it nothing.
    pub fn forget(&mut self, clients: &mut Clients, key: ClientKey) {
        // `RESET` gets a reply.
        if key == clients.current && clients.caller_has(ClientFlags::PUBSUB) {
            clients.note_confirmation();
        }

        let Some(client) = clients.get_mut(key) else { return };
        let gone = std::mem::take(&mut client.subscriptions);
        client.report_no_subscriptions();
        client.flags.set(ClientFlags::PUBSUB, false);
        for (kind, name) in gone.iter() {
            self.remove(kind, name, key);
        }
    }

    /// Unsubscribes everybody from a shard channel whose slot has left this shard, and tells them.
    pub(crate) fn close_shard_channel(&mut self, clients: &mut Clients, out: &mut Out, channel: &[u8]) {
        for key in self.shard.swap_remove(channel).unwrap_or_default() {
            let client = &mut clients[key];
            client.subscriptions.shard.remove(channel);
            client.flags.set(ClientFlags::PUBSUB, !client.subscriptions.is_empty());
            let count = client.subscriptions.count(Kind::Shard);
            confirm(clients.messages_of(out, key), commands_of(Kind::Shard).1, Some(channel), count);
        }
    }

    /// Publishes the events that the store has noted, to the subscribers whose users may hear of their keys.
    pub(crate) fn publish_events(&mut self, clients: &mut Clients, out: &mut Out, store: &mut Store, users: &Users) {
        let classes = store.event_classes;
        for event in std::mem::take(&mut store.events) {
            let may_hear = |client: &Client| client.may_hear_of(users, event.db, &event.key);
            if classes.any(Classes::KEYSPACE) {
                let mut channel = format!("__keyspace@{}__:", event.db).into_bytes();
                channel.extend_from_slice(&event.key);
                self.publish_to(may_hear, clients, out, &channel, event.name.as_bytes());
            }
            if classes.any(Classes::KEYEVENT) {
                let channel = format!("__keyevent@{}__:{}", event.db, event.name);
                self.publish_to(may_hear, clients, out, channel.as_bytes(), &event.key);
            }
        }
    }

    /// Delivers a message, and returns the number of clients that got it.
    pub fn publish(&self, clients: &mut Clients, out: &mut Out, channel: &[u8], payload: &[u8]) -> usize {
        self.publish_to(|_| true, clients, out, channel, payload)
    }

    /// Delivers a message to the subscribers that `may_hear` accepts, and returns the number of all subscribers.
    fn publish_to(
        &self,
        may_hear: impl Fn(&Client) -> bool + Copy,
        clients: &mut Clients,
        out: &mut Out,
        channel: &[u8],
        payload: &[u8],
    ) -> usize {
        clients.sessions.subscribers.note_message(channel, false);
        // A replica runs each `PUBLISH` of its primary, and seldom has a subscriber.
        if self.channels.is_empty() && self.patterns.is_empty() {
            return 0;
        }

        let mut receivers = 0;
        if let Some(to) = self.channels.get(channel) {
            receivers += to.len();
            deliver(clients, out, to, may_hear, &[b"message", channel, payload]);
        }
        for (pattern, to) in self.patterns.iter().filter(|(pattern, _)| glob_matches(pattern, channel, false)) {
            receivers += to.len();
            deliver(clients, out, to, may_hear, &[b"pmessage", pattern, channel, payload]);
        }
        receivers
    }

    /// Delivers a message on a shard channel. Returns the number of clients that got it, and the bytes that each got.
    pub fn publish_sharded(
        &self,
        clients: &mut Clients,
        out: &mut Out,
        channel: &[u8],
        payload: &[u8],
    ) -> Option<(usize, usize)> {
        clients.sessions.subscribers.note_message(channel, true);
        let to = self.shard.get(channel)?;
        Some((to.len(), deliver(clients, out, to, |_| true, &[b"smessage", channel, payload])))
    }
}

/// Returns the length of the message, which is the same in both protocols.
fn deliver(
    clients: &mut Clients,
    out: &mut Out,
    to: &IndexSet<ClientKey>,
    may_hear: impl Fn(&Client) -> bool,
    parts: &[&[u8]],
) -> usize {
    let (payload, head) = parts.split_last().expect("a message has a payload");
    // A copy for each subscriber could take many times the server's memory in one command.
    let shared = (to.len() > 1 && payload.len() >= SHARED_BYTES_MIN).then(|| LongString::of(payload));

    let mut encoded: [Option<Vec<u8>>; 2] = [None, None];
    let mut len = 0;
    for &key in to {
        if !may_hear(&clients[key]) || !clients.admits_message(key) {
            continue;
        }

        let takes_shared = clients[key].takes_shared && key != clients.current;
        let out = clients.messages_of(out, key);
        if let Some(shared) = &shared
            && takes_shared
        {
            let start = out.len();
            begin_message(out, head);
            out.bulk_shared(payload.len(), shared.share(0..payload.len()));
            len = out.len() - start;
        } else {
            let bytes = encoded[usize::from(out.protocol == Protocol::V3)].get_or_insert_with(|| {
                let mut fresh = Out::new(out.protocol);
                begin_message(&mut fresh, head);
                fresh.bulk(payload);
                fresh.buf
            });
            out.raw(bytes);
            len = bytes.len();
        }
        clients.count_waiting(key);
    }
    len
}

/// Writes all of a message but its payload.
fn begin_message(out: &mut Out, head: &[&[u8]]) {
    out.push(head.len() + 1);
    for part in head {
        out.bulk(part);
    }
}

/// Where the running client's subscriptions are confirmed. It gets confirmations even if it wants no replies.
fn confirmations<'a>(clients: &'a mut Clients, out: &'a mut Out) -> &'a mut Out {
    if clients.caller_has(ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP) {
        clients.messages_of(out, clients.current)
    } else {
        out
    }
}
