//! Small services of the core for the server and for the other parts.

use super::Core;
use crate::clients::action::Action;
use crate::clients::{ClientFlags, ClientKey};
use crate::store::defrag::Defragmenter;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};

impl Core {
    /// Runs a slice of active defragmentation. Returns when the next slice is due, if one has run.
    pub fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Option<i64> {
        defragmenter.run(self.clock.steady_ms, &self.config, &mut self.store.keyspace, self.clock.monotonic_ns)
    }

    /// The slots that are migrating or importing, as a full sync lists them.
    pub fn open_slots(&self) -> &str {
        self.routing.routes().open_slots()
    }

    /// Closes the running client if its output has passed its hard limit, and returns whether it did. Some commands cut their reply
    /// short there, so no later request may run: it could lift the limit, or put that reply into a receipt.
    pub fn close_if_over_output_limit(&mut self) -> bool {
        let is_over = self.out.len() > self.clients.reply_cap(&self.config) || self.out.is_cut();
        if is_over {
            self.clients.actions.push_back(Action::CloseForOutput(self.clients.current));
            self.client().flags.set(ClientFlags::CLOSING, true);
        }
        is_over
    }

    /// Delivers a message to the subscribers on this server, and returns their number.
    pub fn publish(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        let receivers = self.pubsub.publish(&mut self.clients, &mut self.out, channel, payload);
        self.review_budget();
        receivers
    }

    /// Delivers a message on a shard channel, and returns the number of clients that got it.
    pub(crate) fn publish_sharded(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        let Some((receivers, bytes)) = self.pubsub.publish_sharded(&mut self.clients, &mut self.out, channel, payload)
        else {
            return 0;
        };
        self.count_messages_for_slot(channel, bytes * receivers);
        self.review_budget();
        receivers
    }

    /// Delivers a message that was published on another node.
    pub fn deliver_from_bus(&mut self, sharded: bool, channel: &[u8], message: &[u8]) {
        if sharded {
            self.publish_sharded(channel, message);
        } else {
            self.publish(channel, message);
        }
    }

    /// Drops a client's subscriptions without telling it.
    pub fn forget_subscriptions(&mut self, key: ClientKey) {
        self.pubsub.forget(&mut self.clients, key);
    }

    /// Adds a client that has just connected from `addr` to `laddr`.
    pub fn add_client(&mut self, addr: String, laddr: String, fd: i32) -> ClientKey {
        self.clients.add(addr, laddr, fd, self.clock.steady_ms)
    }

    /// Something that `LATENCY` reports under this name has just taken so long.
    pub fn note_latency(&mut self, name: &'static str, took_ms: u64) {
        self.stats.latency_event(name, self.store.now_ms / 1000, took_ms);
    }

    /// Something that `LATENCY` reports under this name has just failed.
    pub fn note_fault(&mut self, name: &'static str) {
        self.stats.latency_fault(name, self.store.now_ms / 1000);
    }

    /// Replicated data has been this late.
    pub fn note_lag(&mut self, lag_ms: u64) {
        self.stats.data_was_late(self.store.now_ms / 1000, lag_ms);
    }

    /// Leaves work for the server to do after the batch.
    pub fn defer(&mut self, action: Action) {
        self.clients.actions.push_back(action);
    }

    /// Takes back waiting work that has been done meanwhile.
    pub fn withdraw(&mut self, done: &Action) {
        self.clients.actions.retain(|action| action != done);
    }

    /// The next piece of work.
    #[inline]
    pub fn next_action(&mut self) -> Option<Action> {
        self.clients.actions.pop_front()
    }

    /// Whether a client other than the running one has new output.
    #[inline]
    pub fn has_unprompted_output(&self) -> bool {
        !self.clients.dirty.is_empty()
    }

    /// Takes the list of those clients.
    pub fn take_unprompted_output(&mut self) -> Vec<ClientKey> {
        std::mem::take(&mut self.clients.dirty)
    }

    /// Whether a client of this server would notice a message of the primary's stream.
    #[inline]
    pub fn has_listeners(&self) -> bool {
        let tables = [&self.pubsub.channels, &self.pubsub.patterns, &self.pubsub.shard];
        tables.iter().any(|table| !table.is_empty()) || !self.clients.monitors.is_empty()
    }

    /// How many keys a slot has in all databases.
    pub fn keys_in_slot(&self, slot: Slot) -> usize {
        self.store.keyspace.iter().map(|db| db.len_of_slot(slot)).sum()
    }

    /// The slots that have a key in any database.
    pub fn slots_with_keys(&self) -> SlotSet {
        let used = self.store.keyspace.iter().filter(|db| !db.is_empty());
        used.flat_map(|db| (0..SLOTS as Slot).filter(|slot| db.len_of_slot(*slot) > 0)).collect()
    }

    /// Whether this shard owns or imports a slot.
    pub fn has_slot(&self, slot: Slot) -> bool {
        self.routing.routes().is_here(slot)
    }

    /// Whether a `MIGRATE` that moves this key has to take a turn at its target ([`base::turns`]).
    pub fn migrates_in_turns(&self, key: &[u8]) -> bool {
        self.status.leads_quorum && self.routing.routes().migrating_to(slot_of(key)).is_some()
    }

    /// Replicas show that a session is active only as often as the old `timeout` needed, so under a new one its idle time begins again.
    pub(crate) fn apply_timeout_to_sessions(&mut self) {
        if self.clients.timeout_told.take_if(|told| *told != self.config.timeout.get()).is_some() {
            let sessions = self.clients.iter().filter(|(_, client)| client.flags.any(ClientFlags::SESSION));
            for key in sessions.map(|(key, _)| key).collect::<Vec<_>>() {
                self.clients[key].active_ms = self.clock.steady_ms;
            }
        }
    }

    /// A number that changes whenever a user may have been removed.
    pub fn user_removals(&self) -> u64 {
        self.acl.removals
    }
}
