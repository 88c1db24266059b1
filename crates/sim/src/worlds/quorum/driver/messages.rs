//! The messages that tell listeners of writes. The cluster bus is one more listener, which gets what is published.

use super::Driver;
use super::replies::Shows;
use crate::quorum::listeners::Listener;
use crate::quorum::wire::{FIRST_CLIENT, Parcel, Socket};
use member::Published;

impl Driver<'_> {
    /// What the client at the other end of this socket listens to.
    pub(super) fn listener_at(&self, socket: Socket) -> Option<Listener> {
        let node = self.wire.node(socket.peer());
        self.plan.listeners.iter().find(|(client, _)| FIRST_CLIENT + client == node).map(|(_, listener)| *listener)
    }

    /// The trials after the faults count on clients that wait only for their own keys.
    fn has_listeners(&self) -> bool {
        !self.plan.listeners.is_empty() && self.wire.now < self.plan.heal_at
    }

    /// Tells the listeners that a key has changed.
    pub(super) fn notify(&mut self, key: usize, shows: Shows) {
        if !self.has_listeners() {
            return;
        }

        for session in self.p.sessions.iter_mut().flatten() {
            let has_read = std::mem::take(&mut session.has_read[key]);
            let is_told = match session.listener {
                Some(Listener::Subscriber) => true,
                Some(Listener::Tracker) => has_read,
                None => false,
            };
            if is_told {
                session.push_message(shows);
            }
        }
    }

    /// Gives the member a message for the bus. Its text is its place in the list of what such messages show.
    pub(super) fn publish_on_bus(&mut self, shows: Shows) {
        if !self.has_listeners() {
            return;
        }

        let message = self.p.published.len().to_le_bytes().into();
        self.p.published.push(shows);
        self.p.node.member_mut().hold_published(Published { is_sharded: false, channel: Box::default(), message });
    }

    /// Judges the messages that the member has released for the bus.
    pub(super) fn send_published(&mut self) {
        while let Some(Published { message, .. }) = self.p.node.member_mut().take_published() {
            let place = usize::from_le_bytes(message[..].try_into().expect("it is a number"));
            self.judge_output(&Parcel::Message, self.p.published[place]);
        }
    }

    /// A slice of the suspended script changes this key, and publishes that.
    pub(super) fn announce_script(&mut self, key: usize, is_lost: bool) {
        let shows = if is_lost || self.group().is_some() { Shows::Script } else { Shows::Nothing };
        self.notify(key, shows);
        self.publish_on_bus(shows);
    }

    /// The script has ended, so its messages now show the present data.
    pub(super) fn place_script_messages(&mut self) {
        let present = self.shows(None);
        let of_clients = self.p.sessions.iter_mut().flatten().flat_map(|session| session.shown_mut());
        for shows in of_clients.chain(&mut self.p.published).filter(|shows| matches!(shows, Shows::Script)) {
            *shows = present;
            self.check.counts.script_messages += 1;
        }
    }
}
