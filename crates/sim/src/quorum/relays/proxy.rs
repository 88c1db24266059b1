//! `rekindle proxy` on a machine of its own, which never fails. Faults cut it off like any client.

use super::Surroundings;
use super::callers::Caller;
use super::replica::Replica;
use crate::Time;
use crate::quorum::plan::Plan;
use crate::quorum::wire::{Happening, Parcel, Socket, Wire};
use crate::replication::PORT;

/// The longest sleep.
const ROUND_MS: i64 = 50;
/// While the faults last, a router resets a trunk after one of this many parcels.
const RESET_ONE_IN: u64 = 150;

#[derive(Debug)]
pub struct Proxy {
    relay: Replica,
    due_at: Time,
}

impl Proxy {
    pub fn start(plan: &Plan, wire: &mut Wire) -> Self {
        let mut relay = Replica::new("proxy".into(), None);
        let seeds = (0..plan.servers.len().min(2)).map(|s| (wire.host_of(s), PORT)).collect();
        relay.core.find_primary(0, seeds, Vec::new());

        wire.after(1, Happening::ProxyDue);
        Self { relay, due_at: 1 }
    }

    pub fn read(&mut self, around: &mut Surroundings, socket: Socket, parcel: Parcel) {
        if self.relay.owns(socket) {
            self.relay.read(around, socket, parcel);
        }
        self.end_round(around);

        let is_disturbed = around.relaying().undisturbed_until == 0 && around.wire.now < around.plan.heal_at;
        if is_disturbed && around.wire.rng.below(RESET_ONE_IN) == 0 {
            self.relay.lose_trunk(around);
            self.end_round(around);
        }
    }

    pub fn wake(&mut self, around: &mut Surroundings) {
        if self.due_at == around.wire.now {
            self.due_at = Time::MAX;
            self.end_round(around);
        }
    }

    fn end_round(&mut self, around: &mut Surroundings) {
        self.relay.end_round(around);

        let due_ms = self.relay.core.wake_ms().unwrap_or(i64::MAX);
        let wait_ms = due_ms.saturating_sub(around.now_ms).clamp(1, ROUND_MS.min(Caller::pause_ms(around))) as u64;
        if around.wire.now + wait_ms < self.due_at {
            self.due_at = around.wire.now + wait_ms;
            around.wire.after(wait_ms, Happening::ProxyDue);
        }
    }
}
