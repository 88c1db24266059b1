//! `rekindle proxy` on a machine of its own. It has faults of its own, and others cut it off like any client.

use super::Surroundings;
use super::callers::Caller;
use super::replica::Replica;
use crate::Time;
use crate::quorum::plan::Plan;
use crate::quorum::wire::{Happening, PROXY, Parcel, Socket, Wire};
use crate::replication::PORT;
use relay::proxy::Memory;

/// The longest sleep.
const ROUND_MS: i64 = 50;
/// While the faults last, a router resets a trunk after one of this many parcels.
const RESET_ONE_IN: u64 = 150;

#[derive(Debug)]
pub struct Proxy {
    relay: Replica,
    due_at: Time,
    /// The process does not run before this time, and its kernel keeps the parcels that come meanwhile.
    woke_at: Time,
    unread: Vec<(Socket, Parcel)>,
    /// When the last parcel of any machine was read.
    heard_at: Time,
}

impl Proxy {
    pub fn start(plan: &Plan, wire: &mut Wire) -> Self {
        Self::start_with(Memory::default(), plan, wire)
    }

    fn start_with(memory: Memory, plan: &Plan, wire: &mut Wire) -> Self {
        let mut relay = Replica::new("proxy".into(), None);
        let seeds = (0..plan.servers.len().min(2)).map(|s| (wire.host_of(s), PORT)).collect();
        relay.core.find_primary(wire.now as i64, seeds, memory.clone());
        relay.memory = memory;

        wire.has_proxy = true;
        wire.after(1, Happening::ProxyDue);
        Self { relay, due_at: wire.now + 1, woke_at: wire.now, unread: Vec::new(), heard_at: wire.now }
    }

    /// The machine loses power while it is cut off, and runs a new proxy.
    pub fn lose_power(&mut self, around: &mut Surroundings) {
        for socket in around.wire.sockets(PROXY) {
            around.check.relays.fates.note_left(socket, around.wire.now);
            around.wire.abort(socket);
        }
        *self = Self::start_with(std::mem::take(&mut self.relay.memory), around.plan, around.wire);
    }

    /// The host of the primary that the proxy hears.
    pub fn primary(&self, now: Time) -> Option<String> {
        let search = self.relay.core.search(now as i64);
        if search.obstacle.is_some() {
            return None;
        }
        search.primary.map(|((host, _), _)| host)
    }

    pub fn freeze(&mut self, around: &mut Surroundings, ms: u64) {
        self.woke_at = self.woke_at.max(around.wire.now + ms);
        self.due_at = self.woke_at;
        around.wire.after(self.woke_at - around.wire.now, Happening::ProxyDue);
    }

    pub fn read(&mut self, around: &mut Surroundings, socket: Socket, parcel: Parcel) {
        if around.wire.now < self.woke_at || !self.unread.is_empty() {
            return self.unread.push((socket, parcel));
        }

        self.heard_at = around.wire.now;
        if self.relay.owns(socket) {
            self.relay.read(around, socket, parcel);
        }
        self.end_round(around);

        let is_disturbed = around.relaying().resets_trunks && around.wire.now < around.plan.heal_at;
        if is_disturbed && around.wire.rng.below(RESET_ONE_IN) == 0 {
            self.relay.lose_trunk(around);
            self.end_round(around);
        }
    }

    pub fn wake(&mut self, around: &mut Surroundings) {
        if self.due_at == around.wire.now {
            self.due_at = Time::MAX;
            for (socket, parcel) in std::mem::take(&mut self.unread) {
                self.heard_at = around.wire.now;
                if self.relay.owns(socket) {
                    self.relay.read(around, socket, parcel);
                }
            }
            self.end_round(around);
        }
    }

    fn end_round(&mut self, around: &mut Surroundings) {
        self.relay.end_round(around);
        self.relay.judge_silence(around, self.heard_at as i64, self.woke_at as i64);

        let due_ms = self.relay.core.wake_ms().unwrap_or(i64::MAX);
        let wait_ms = due_ms.saturating_sub(around.now_ms).clamp(1, ROUND_MS.min(Caller::pause_ms(around))) as u64;
        if around.wire.now + wait_ms < self.due_at {
            self.due_at = around.wire.now + wait_ms;
            around.wire.after(wait_ms, Happening::ProxyDue);
        }
    }
}
