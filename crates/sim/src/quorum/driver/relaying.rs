//! Gives a process's [`Relays`] their part of each round, if the world has relays.

use super::Driver;
use crate::quorum::relays::{Relays, Surroundings};
use crate::quorum::wire::{Parcel, Socket};

impl Driver<'_> {
    pub(super) fn with_relays(&mut self, call: impl FnOnce(&mut Relays, &mut Surroundings)) {
        let has_crashed = self.has_crashed();
        let Some(relays) = self.p.relays.as_deref_mut().filter(|_| !has_crashed) else { return };
        let mut around = Surroundings {
            s: self.s,
            now_ms: self.p.now_ms,
            plan: self.plan,
            wire: self.wire,
            checker: &mut self.check.relays,
            counts: &mut self.check.counts,
            member: self.p.node.member(),
        };
        call(relays, &mut around);
    }

    /// Returns the parcel unless it belongs to `primary-port`.
    pub(super) fn read_for_relays(&mut self, socket: Socket, parcel: Parcel) -> Option<Parcel> {
        let is_stream = self.p.link_socket() == Some(socket) && matches!(parcel, Parcel::Bytes(_));
        self.with_relays(|relays, around| relays.note_parcel(around, socket, is_stream));
        if !self.p.relays.as_ref().is_some_and(|relays| relays.wants(socket, &parcel)) {
            return Some(parcel);
        }
        if let Some(slot) = self.slot_of(socket) {
            self.p.sessions[slot] = None;
            self.with_relays(|relays, _| relays.adopt(socket));
        }
        self.with_relays(|relays, around| relays.read(around, socket, parcel));
        None
    }
}
