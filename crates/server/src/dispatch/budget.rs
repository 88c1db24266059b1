//! Keeps the buffers of all clients within their [budget](engine::clients::budget): it first slows clients down, and then closes some.
//!
//! The engine postpones requests by itself, and [`super::pacing`] holds pipelines back. This file decides who may send a long request, and
//! who is closed.

use super::context::Context;
use crate::io::Wait;
use crate::os::log::log;
use crate::os::purger::Purger;
use engine::clients::budget::Pressure;
use engine::clients::transit::STALL_MS;
use engine::clients::{Client, ClientKey, Intake};
use engine::engine::Engine;
use net::ConnId;
use std::cmp::Reverse;
use std::collections::VecDeque;

/// Under pressure, an unfinished request of this length must wait for its turn.
const LONG_REQUEST_BYTES: usize = 64 << 10;
/// The next sender waits while earlier requests take more of the log's memory than the budget, divided by this.
const LOG_DIVISOR: usize = 4;
/// A sender loses its turn if it sends nothing for this long.
const SILENCE_MS: i64 = 200;
/// If the budget stays full for this long, the largest clients are closed even if they make progress.
const PATIENCE_MS: i64 = 2000;
/// While the budget is full, the server looks for clients to close at most once in this time, since that walks all clients.
const SEARCH_PERIOD_MS: i64 = 50;

/// The state of the server's measures.
#[derive(Debug, Default)]
pub struct Enforcer {
    /// The connection that may finish its long request. If all went on at once, none might finish within the budget.
    sender: Option<ConnId>,
    /// The connections that are not read until it is their turn, in the order of their arrival.
    held: VecDeque<ConnId>,
    full_since_ms: Option<i64>,
    next_search_ms: i64,
    purger: Purger,
}

impl Enforcer {
    /// Stops reading a connection if its unfinished request is long and memory is short. Returns whether the connection is held.
    pub fn hold_if_long(&mut self, cx: &mut Context, id: ConnId) -> bool {
        if cx.connections.get(id).is_some_and(|conn| conn.is_held()) {
            return true;
        }
        if cx.engine.core.pressure() == Pressure::Low || self.sender == Some(id) || !sends_long_request(cx, id) {
            return false;
        }

        cx.connections.hold(id, true);
        self.held.push_back(id);
        true
    }

    /// Acts on the pressure, after the round's replies have been sent. Returns whether postponed requests may run again.
    #[inline]
    pub fn end_round(&mut self, cx: &mut Context) -> bool {
        let is_at_rest = self.held.is_empty() && self.full_since_ms.is_none() && !cx.engine.core.postpones_for_budget();
        if is_at_rest && cx.engine.core.pressure() == Pressure::Low {
            return false;
        }
        self.relieve(cx)
    }

    /// Gives freed pages back if the machine is nearly full. Call it with each tick.
    pub fn purge(&mut self, engine: &Engine) {
        self.purger.tick(engine.store().meter.used() as u64, engine.config().maxmemory.ceiling_bytes());
    }

    #[cold]
    fn relieve(&mut self, cx: &mut Context) -> bool {
        // Only the completion of a send shows that its memory is free.
        cx.connections.net_mut().want_completions();

        // Between two ticks, greedy clients can free and take more memory than the machine has left.
        self.purge(cx.engine);

        let now_ms = cx.engine.core.steady_ms();
        let before = cx.engine.core.pressure();
        if before >= Pressure::Full {
            let since_ms = *self.full_since_ms.get_or_insert(now_ms);
            let is_urgent = before == Pressure::Over || now_ms - since_ms >= PATIENCE_MS;
            if before == Pressure::Over || now_ms >= self.next_search_ms {
                self.next_search_ms = now_ms + SEARCH_PERIOD_MS;
                close_largest(cx, is_urgent);
            }
        }

        let pressure = cx.engine.core.pressure();
        if pressure < Pressure::Full {
            self.full_since_ms = None;
        }
        self.pass_turn(cx, pressure);
        cx.engine.core.end_postponing_for_budget() || pressure < before
    }

    fn pass_turn(&mut self, cx: &mut Context, pressure: Pressure) {
        let now_ms = cx.engine.core.steady_ms();
        self.held.retain(|id| cx.connections.get(*id).is_some_and(|conn| conn.is_held()));
        // The server makes these clients wait, so no deadline may run for them.
        for id in &self.held {
            if let Some(key) = cx.key(*id) {
                cx.engine.clients_mut()[key].active_ms = now_ms;
            }
        }

        let is_sending = |id| {
            let is_active = |key| now_ms - cx.engine.clients()[key].active_ms < SILENCE_MS;
            sends_long_request(cx, id) && cx.key(id).is_some_and(is_active)
        };
        if !self.sender.is_some_and(is_sending) {
            self.sender = None;
        }

        if pressure == Pressure::Low {
            for id in self.held.drain(..) {
                cx.connections.hold(id, false);
            }
        } else if pressure == Pressure::High
            && self.sender.is_none()
            && cx.membership.log_beyond_backlog(cx.engine) <= cx.engine.clients().budget().limit() / LOG_DIVISOR
            && let Some(id) = self.held.pop_front()
        {
            cx.connections.hold(id, false);
            self.sender = Some(id);
        }
    }
}

fn sends_long_request(cx: &Context, id: ConnId) -> bool {
    let Some(conn) = cx.connections.get(id) else { return false };
    let client = cx.key(id).and_then(|key| cx.engine.clients().get(key));
    conn.announced_len() >= LONG_REQUEST_BYTES && client.is_some_and(Client::is_in_budget)
}

fn close_largest(cx: &mut Context, is_urgent: bool) {
    let now_ms = cx.engine.core.steady_ms();
    let limit = cx.engine.clients().budget().limit();
    let only_lent = cx.engine.store().meter.only_lent();
    let sum = cx.engine.clients().budget().sum().bytes(only_lent);

    let mut holders = Vec::new();
    for (key, client) in cx.engine.clients().iter() {
        let bytes = client.waiting.bytes(only_lent);
        if bytes > 0 {
            let is_spared = waits_only_for_commit(cx, key);
            let unread_ms = (client.traffic.sending_bytes > 0).then(|| now_ms - client.active_ms);
            holders.push(Holder { key, bytes, is_stalled: is_stalled(cx, key), unread_ms, is_spared });
        }
    }

    for Holder { key, bytes, .. } in choose_victims(holders, sum, limit, is_urgent) {
        log!(
            Warning,
            "Closing a client that holds {bytes} bytes, because all clients together may hold only {limit} (maxmemory-clients): {}",
            cx.engine.core.logged_client_line(key)
        );
        super::limits::discard_evicted(cx, key);
    }
}

/// A client for which bytes wait. `K` names it.
pub struct Holder<K> {
    pub key: K,
    pub bytes: usize,
    /// The client itself keeps those bytes waiting.
    pub is_stalled: bool,
    /// If replies wait for the client to read them, for how long it has neither read nor sent.
    pub unread_ms: Option<i64>,
    /// The client must not be closed.
    pub is_spared: bool,
}

/// Chooses the largest stalled clients until half of the budget is free. With `is_urgent`, it then chooses other clients until
/// the budget holds: first one that alone holds more than half of it, and then those that have left their replies unread for longest.
/// Size alone would be a bad guide, since one ordinary pipeline is larger than each of a hundred clients that have just stopped reading.
pub fn choose_victims<K>(mut holders: Vec<Holder<K>>, mut sum: usize, limit: usize, is_urgent: bool) -> Vec<Holder<K>> {
    // A client with less than half of the average is not the cause, even if it is stalled or all larger ones are gone.
    let bytes_min = sum / holders.len().max(1) / 2;
    holders.retain(|holder| holder.bytes >= bytes_min && !holder.is_spared);
    holders.sort_by_key(|holder| {
        let unread_ms = if holder.is_stalled { None } else { holder.unread_ms };
        Reverse((holder.is_stalled, holder.bytes > limit / 2, unread_ms, holder.bytes))
    });

    let mut victims = Vec::new();
    for holder in holders {
        let must_go = if holder.is_stalled { sum > limit / 2 } else { is_urgent && sum > limit };
        if !must_go {
            break;
        }
        sum = sum.saturating_sub(holder.bytes);
        victims.push(holder);
    }
    victims
}

/// Whether a client keeps its bytes waiting itself: it does not read its replies, or does not finish its request or its transaction.
fn is_stalled(cx: &Context, key: ClientKey) -> bool {
    let now_ms = cx.engine.core.steady_ms();
    let client = &cx.engine.clients()[key];
    let is_silent = now_ms - client.active_ms >= STALL_MS;

    match client.traffic.intake {
        Intake::Reading => false,
        // A client that still sends may be writing its whole pipeline before it reads.
        Intake::Clogged(_) => is_silent,
        Intake::Idle => {
            let waits_for_server = |id| {
                cx.connections.get(id).is_some_and(|conn| conn.is_held())
                    || cx.wait(id).is_some_and(|wait| wait.is_unanswered() && wait != Wait::Blocked)
            };
            is_silent && (client.traffic.sending_bytes > 0 || !cx.conn_of(key).is_some_and(waits_for_server))
        }
    }
}

/// Whether the commit gate holds all of a client's replies. They leave without the client's help.
fn waits_only_for_commit(cx: &Context, key: ClientKey) -> bool {
    cx.engine.core.pressure() < Pressure::Over
        && cx.membership.sendable(key.0) == Some(0)
        && cx.engine.clients()[key].traffic.sending_bytes == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The victims among clients with these bytes and times, none of which has stalled yet, under a budget of 1,000 bytes.
    fn victims(clients: &[(usize, Option<i64>)]) -> Vec<usize> {
        let holder = |(key, &(bytes, unread_ms))| Holder { key, bytes, is_stalled: false, unread_ms, is_spared: false };
        let holders = clients.iter().enumerate().map(holder).collect();
        let sum = clients.iter().map(|(bytes, _)| bytes).sum();
        choose_victims(holders, sum, 1000, true).iter().map(|victim| victim.key).collect()
    }

    #[test]
    fn a_busy_pipeline_outlasts_smaller_clients_that_have_just_stopped_reading() {
        for pipeline in [(400, None), (400, Some(0))] {
            let clients = [&[pipeline][..], &[(100, Some(20)); 12]].concat();
            assert_eq!(victims(&clients), [1, 2, 3, 4, 5, 6]);
        }
    }

    #[test]
    fn a_client_that_alone_holds_most_of_the_budget_goes_first() {
        assert_eq!(victims(&[(300, Some(20)), (300, Some(20)), (900, Some(0))]), [2]);
    }
}
