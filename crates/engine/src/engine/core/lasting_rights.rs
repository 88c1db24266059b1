//! What a client keeps receiving after one request: messages, the commands of `MONITOR`, the replication stream, and news of keys.
//!
//! Deleting a user or narrowing its rights finds clients by their present user. So a client that logs in as another user may keep
//! only what that user could have asked for. Otherwise no change of either user would ever end it.

use super::Core;
use crate::clients::pubsub::commands_of;
use crate::clients::{Class, ClientFlags, ClientKey};

impl Core {
    /// A client has become another user. Closes it if it has anything that this user has no right to.
    pub(super) fn review_lasting_rights(&mut self, key: ClientKey) {
        let roles = ClientFlags::VOTER | ClientFlags::SENTINEL;
        if self.clients[key].flags.any(roles) && !self.client_may_replace_primary(key) {
            self.clients[key].flags.set(roles, false);
        }
        if self.may_keep_all(key) {
            return;
        }
        // The client stays until it has read its output, which a slow one need never do.
        self.clients.monitors.retain(|monitor| *monitor != key);
        self.tracker().untrack(key);

        // A replica gets no reply to its login, and its output never ends.
        if self.clients[key].class() == Class::Replica { self.close(key) } else { self.cut_off(key) }
    }

    fn may_keep_all(&self, key: ClientKey) -> bool {
        let client = &self.clients[key];
        let has = |flags| client.flags.any(flags);
        let may = |words: &[&[u8]]| self.client_may_send(key, words.iter().copied());

        let keeps_subscriptions = client.subscriptions.iter().all(|(kind, name)| may(&[commands_of(kind).0, name]));
        let keeps_watches = client.watched.iter().all(|watched| self.may_watch(key, watched.db, &watched.key));
        let keeps_monitor = !has(ClientFlags::MONITOR) || may(&[b"monitor"]);
        let keeps_tracking = !has(ClientFlags::TRACKING) || may(&[b"client", b"tracking", b"on"]);
        let keeps_stream = client.class() != Class::Replica || may(&[b"psync", b"?", b"-1"]) || may(&[b"sync"]);

        keeps_subscriptions && keeps_watches && keeps_monitor && keeps_tracking && keeps_stream
    }
}
