//! Client-side caching: the server remembers what a client has read and tells it when that
//! is no longer true.
//!
//! ```text
//! CLIENT TRACKING ON          GET k  ─► readers: k → {client}      SET k ─► "invalidate k" to each reader, k is forgotten
//! … BCAST PREFIX user:        nothing is remembered                SET user:1 ─► all of a batch's keys in one message
//! ```
//!
//! Messages are pushes of RESP3, or Pub/Sub messages of `__redis__:invalidate` to the client that
//! another one's messages are redirected to. A message to the client whose own command caused it
//! follows that command's reply.
//!
//! The [table](crate::store::tracking) holds at most `tracking-table-max-keys` keys. Then a random one gives way, and its readers are
//! told that it changed. After the limit was lowered, the timers remove the surplus in portions.

use crate::clients::{ClientFlags, ClientKey, Clients};
use crate::store::Store;
use crate::store::tracking::Prefix;
use crate::table::Command;
use crate::table::request::Request;
use base::rng::Rng;
use resp::{Out, Protocol};
use spec::Flags;
use std::collections::BTreeSet;

/// The channel of redirected messages.
pub(crate) const CHANNEL: &[u8] = b"__redis__:invalidate";

/// Which keys a tracking client hears of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// All keys that the client has read.
    Reads,
    /// Keys that the client read right after `CLIENT CACHING YES`.
    OptIn,
    /// Keys that the client read, except right after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that begin with the client's prefixes.
    Broadcast,
}

/// What a client has asked for.
#[derive(Clone, Debug)]
pub struct Interest {
    /// Which keys.
    pub mode: Mode,
    /// The id of the client that gets the messages in its place.
    pub redirect: Option<u64>,
    /// It does not hear of its own changes.
    pub noloop: bool,
    /// `CLIENT CACHING` was given for the next command.
    pub caching: bool,
    /// The client that should get the messages was gone when one was due.
    pub broken: bool,
    /// In broadcast mode, what its keys begin with.
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// The memory for the prefixes, once [`Tracker::track`] has taken them.
    pub prefix_bytes: usize,
}

/// What a message names.
enum Keys<'a> {
    These(&'a [&'a [u8]]),
    All,
}

impl Keys<'_> {
    fn write(&self, out: &mut Out) {
        match self {
            Keys::All => out.null(),
            Keys::These(keys) => {
                out.array(keys.len());
                for key in *keys {
                    out.bulk(key);
                }
            }
        }
    }
}

/// Sends the invalidations of client-side caching.
pub(crate) struct Tracker<'a> {
    pub store: &'a mut Store,
    pub clients: &'a mut Clients,
    /// The replies of the running client.
    pub out: &'a mut Out,
}

impl Tracker<'_> {
    /// The running client begins to track, or changes how it does; prefixes are added to those it has.
    pub fn track(&mut self, mut interest: Interest) {
        let key = self.clients.current;
        let client = &mut self.clients[key];
        let store = &mut self.store;
        for prefix in &interest.prefixes {
            store.tracking.listen(prefix, key);
            if client.tracking.as_ref().is_none_or(|old| !old.prefixes.contains(prefix)) {
                interest.prefix_bytes += super::names::bytes_for(prefix);
            }
        }
        if let Some(old) = client.tracking.take() {
            interest.prefix_bytes += old.prefix_bytes;
            // There may be many of them, to which one after the other is added.
            let added = std::mem::replace(&mut interest.prefixes, old.prefixes);
            interest.prefixes.extend(added);
            interest.caching = old.caching;
        } else {
            store.tracking.clients += 1;
        }
        client.tracking = Some(Box::new(interest));
        client.flags.set(ClientFlags::TRACKING, true);
        client.note_tracking_mode();
        store.set_tracked(true);
    }

    /// A client no longer tracks.
    pub fn untrack(&mut self, key: ClientKey) {
        let Some(client) = self.clients.get_mut(key) else { return };
        let Some(interest) = client.tracking.take() else { return };
        client.flags.set(ClientFlags::TRACKING, false);
        client.note_tracking_mode();
        let tracking = &mut self.store.tracking;
        for prefix in &interest.prefixes {
            tracking.stop_listening(prefix, key);
        }
        tracking.clients -= 1;
        if tracking.clients == 0 {
            tracking.forget_readers();
            self.store.set_tracked(false);
        } else if interest.mode != Mode::Broadcast {
            tracking.note_departure();
        }
    }

    /// After a command of a client that tracks: remembers what it has read. Returns whether it has.
    #[cold]
    pub(crate) fn after_tracked(&mut self, request: &Request) -> bool {
        let command = request.command;
        let nested = self.clients.origin.is_nested();
        let Some(client) = self.clients.caller_mut() else { return false };
        let (id, in_multi) = (client.id, client.flags.any(ClientFlags::MULTI));
        let Some(interest) = &mut client.tracking else { return false };
        let wanted = match interest.mode {
            Mode::Reads => true,
            Mode::OptIn => interest.caching,
            Mode::OptOut => !interest.caching,
            Mode::Broadcast => false,
        };
        // CLIENT CACHING holds for one command, or for one transaction.
        if !nested && !in_multi && !command.flags.has(Flags::KEEPS_CACHING) {
            interest.caching = false;
        }
        // Of a script only what its commands read counts.
        let reads = command.flags.has(Flags::READONLY) && command.program.is_none();
        if !wanted || !reads || command.flags.has(Flags::PUBSUB) {
            return false;
        }
        for key in request.keys() {
            self.store.tracking.remember(&request.args[key.at], id);
        }
        true
    }

    /// After a command of a client that tracks was refused: it was the one that CLIENT CACHING was given for.
    pub(crate) fn refused_tracked(&mut self, command: Option<&Command>) {
        let Some(client) = self.clients.caller_mut() else { return };
        if let Some(interest) = &mut client.tracking
            && !client.flags.any(ClientFlags::MULTI)
            && !command.is_some_and(|command| command.flags.has(Flags::KEEPS_CACHING))
        {
            interest.caching = false;
        }
    }

    /// Forgets up to `budget` of the keys beyond `max`, unless that is 0, and tells their readers. Returns whether too many keys remain.
    pub(crate) fn limit_keys(&mut self, max: usize, budget: usize, rng: &mut Rng) -> bool {
        let surplus = if max == 0 { 0 } else { self.store.tracking.keys().saturating_sub(max) };
        for _ in 0..surplus.min(budget) {
            let (key, ids) = self.store.tracking.forget_random(rng).expect("the table has more keys than its limit");
            self.tell_readers(&key, &ids, false);
        }
        surplus > budget
    }

    /// Looks for readers that no longer track among about `budget` of them, and forgets those. Returns whether more are to be checked.
    pub(crate) fn forget_departed(&mut self, budget: usize) -> bool {
        let clients = &*self.clients;
        self.store.tracking.sweep(budget, |id| clients.key_of(id).is_some_and(|key| clients[key].tracking.is_some()))
    }

    /// Tells who has read what the step that ends here has changed.
    pub(crate) fn tell_tracking(&mut self) {
        if self.store.tracking.take_flushed() {
            for key in self.clients.keys() {
                self.invalidate(key, &Keys::All);
            }
            self.store.tracking.forget_readers();
        }
        for ((key, by_command), ids) in self.store.tracking.take_stale() {
            self.tell_readers(&key, &ids, by_command);
        }
        let current = (self.clients.current != ClientKey::NONE).then_some(self.clients.current);
        self.store.tracking.collect_broadcasts(current);
    }

    fn tell_readers(&mut self, key: &[u8], ids: &BTreeSet<u64>, by_command: bool) {
        for id in ids {
            let Some(reader) = self.clients.key_of(*id) else { continue };
            let Some(interest) = &self.clients[reader].tracking else { continue };
            let own = by_command && reader == self.clients.current && interest.noloop;
            // What it read before it went over to broadcasts is no longer of interest.
            if !own && interest.mode != Mode::Broadcast {
                self.invalidate(reader, &Keys::These(&[key]));
            }
        }
    }

    /// At the end of a batch: one message a prefix for each client in broadcast mode.
    pub fn broadcast_invalidations(&mut self, users: &acl::Users) {
        for Prefix { clients, changed } in self.store.tracking.take_broadcasts() {
            for key in clients {
                let Some(client) = self.clients.get(key) else { continue };
                let noloop = client.tracking.as_ref().is_some_and(|interest| interest.noloop);
                let told = changed
                    .iter()
                    .filter(|((name, db), by)| (!noloop || **by != Some(key)) && client.may_hear_of(users, *db, name));
                let mut keys: Vec<&[u8]> = told.map(|((name, _), _)| &**name).collect();
                // The same name may have changed in several databases.
                keys.dedup();
                if !keys.is_empty() {
                    self.invalidate(key, &Keys::These(&keys));
                }
            }
        }
    }

    /// Sends one client's message to where it wants it; nothing happens for a client that does not track.
    fn invalidate(&mut self, key: ClientKey, keys: &Keys) {
        let Some(interest) = self.clients.get_mut(key).and_then(|c| c.tracking.as_mut()) else { return };
        let Some(id) = interest.redirect else {
            self.tell(key, |out| {
                if out.protocol == Protocol::V3 {
                    write_push(out, keys);
                }
            });
            return;
        };
        // With I/O threads a client that has quit stays until its last reply is known to have left. It is sent nothing more.
        let closing = ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY;
        let Some(target) = self.clients.key_of(id).filter(|target| !self.clients[*target].flags.any(closing)) else {
            self.clients[key].tracking.as_mut().expect("it was just there").broken = true;
            self.tell(key, |out| {
                if out.protocol == Protocol::V3 {
                    out.push(2);
                    out.bulk(b"tracking-redir-broken");
                    out.int(id as i64);
                }
            });
            return;
        };
        let subscribed = self.clients[target].flags.any(ClientFlags::PUBSUB);
        self.tell(target, |out| match out.protocol {
            Protocol::V3 => write_push(out, keys),
            Protocol::V2 if subscribed => {
                out.array(3);
                out.bulk(b"message");
                out.bulk(CHANNEL);
                keys.write(out);
            }
            Protocol::V2 => {}
        });
    }

    /// Writes a message: at once, except that one to the running client follows its command's reply.
    fn tell(&mut self, key: ClientKey, write: impl FnOnce(&mut Out)) {
        if key == self.clients.current && self.clients.running.is_none() {
            return write(self.out);
        }

        let earlier_len = self.clients[key].out.len();
        write(self.clients.messages_of(self.out, key));
        self.clients[key].note_push(earlier_len);
    }
}

fn write_push(out: &mut Out, keys: &Keys) {
    out.push(2);
    out.bulk(b"invalidate");
    keys.write(out);
}
