//! The buffers of clients that `maxmemory` does not count, because their bytes only pass through.
//!
//! A pipeline can fill buffers with megabytes that are gone a moment later. Keys that were evicted for them do not come back.
//!
//! | a client's | counts |
//! |---|---|
//! | unused capacity | never |
//! | requests and replies that wait | once the client has stalled for [`STALL_MS`] |
//! | complete arguments of an unfinished request, queued transaction | at once, as in Redis |
//! | messages that wait behind an unfinished send | at once: no flow control limits them |
//! | long values that only replies still hold | once the client has stalled; while a key owns them they are data |
//! | events and invalidations that eviction itself caused | never: evicting for them would cause more |
//!
//! Whoever resizes a client's buffers only lists the client. [`Transit::measure_listed`] measures the listed ones before a decision.

use crate::clients::{Class, Client, ClientKey};
use crate::store::effects::allocated;
use resp::Out;
use slab::Slab;

/// A client that has had no request run and no send finished for this long is holding its buffers.
const STALL_MS: i64 = 1000;

/// One client's part.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// What it adds to the total, bytes.
    exempt: usize,
    /// The long values in its replies, once for each mention.
    shared: Shared,
    /// Its waiting output when it was last measured, bytes.
    output: usize,
    /// How much of that eviction caused.
    from_eviction: usize,
    /// Since when it has had waiting input or output at every measurement, milliseconds on the steady clock.
    waits_since_ms: Option<i64>,
    is_listed: bool,
}

/// Bytes of replies that are shared instead of copied.
#[derive(Clone, Copy, Debug, Default)]
struct Shared {
    /// Those of clients that keep up.
    moving: usize,
    /// Those of clients that have stalled.
    stalled: usize,
}

/// What the clients are measured against.
#[derive(Clone, Copy)]
pub(crate) struct Moment<'a> {
    pub steady_ms: i64,
    /// The running client, and its replies, which the engine holds meanwhile.
    pub running: (ClientKey, &'a Out),
    /// New output since the last measurement comes from an eviction.
    pub is_evicting: bool,
}

/// The sum over all clients.
#[derive(Debug, Default)]
pub struct Transit {
    exempt: usize,
    shared: Shared,
    listed: Vec<ClientKey>,
}

impl Transit {
    /// The bytes that do not count, as of the last [`Transit::measure_listed`].
    #[inline]
    pub fn exempt(&self) -> usize {
        self.exempt
    }

    /// Of the long values that only replies hold, the bytes that do not count. It is not known which client holds which, so beside a
    /// stalled client the others get no more than the length of their replies.
    #[inline]
    pub fn exempt_of_lent(&self, only_lent: usize) -> usize {
        if self.shared.stalled == 0 { only_lent } else { only_lent.min(self.shared.moving) }
    }

    #[inline]
    pub(crate) fn is_measured(&self) -> bool {
        self.listed.is_empty()
    }

    /// Notes that a client's buffers may have changed.
    #[inline]
    pub(crate) fn list(&mut self, key: ClientKey, client: &mut Client) {
        if !std::mem::replace(&mut client.transit.is_listed, true) {
            self.listed.push(key);
        }
    }

    /// Takes a client out of the sum.
    pub(crate) fn forget(&mut self, client: &mut Client) {
        let gone = Share { exempt: 0, shared: Shared::default(), ..client.transit };
        self.replace(&mut client.transit, gone);
    }

    fn replace(&mut self, old: &mut Share, new: Share) {
        self.exempt = self.exempt + new.exempt - old.exempt;
        self.shared.moving = self.shared.moving + new.shared.moving - old.shared.moving;
        self.shared.stalled = self.shared.stalled + new.shared.stalled - old.shared.stalled;
        *old = new;
    }

    /// Measures the listed clients.
    pub(crate) fn measure_listed(&mut self, clients: &mut Slab<Box<Client>>, moment: Moment) {
        while let Some(key) = self.listed.pop() {
            let Some(client) = clients.get_mut(key.0 as usize) else { continue };
            let replies = if key == moment.running.0 { moment.running.1 } else { &client.out };
            let share = measure(client, replies, moment);
            self.replace(&mut client.transit, share);
        }
    }
}

fn measure(client: &Client, replies: &Out, moment: Moment) -> Share {
    let (traffic, before) = (&client.traffic, client.transit);
    let output = replies.buf.len() + traffic.sending_bytes - traffic.sending_shared_bytes;
    let caused = if moment.is_evicting { output.saturating_sub(before.output) } else { 0 };
    let from_eviction = (before.from_eviction + caused).min(output);
    let input = traffic.argument_bytes + traffic.query_bytes;
    let waits_since_ms = (input + output > 0).then(|| before.waits_since_ms.unwrap_or(moment.steady_ms));
    let has_stalled =
        waits_since_ms.is_some_and(|since_ms| moment.steady_ms - since_ms.max(client.active_ms) >= STALL_MS);
    let (held_input, held_output) = match client.class() {
        // The server leaves out the buffers of replicas together with the log that they read.
        Class::Replica => return Share::default(),
        Class::Primary => (0, 0),
        Class::Normal | Class::PubSub if has_stalled => (input, output),
        Class::Normal => (traffic.argument_bytes, 0),
        Class::PubSub => (traffic.argument_bytes, traffic.backed_up_bytes),
    };
    let query_buffer = traffic.query_capacity - traffic.values_capacity;
    let buffers = [query_buffer, replies.buf.capacity(), traffic.sending_capacity, traffic.spare_bytes];
    let held = held_input + held_output.saturating_sub(from_eviction);
    let exempt = (buffers.into_iter().map(allocated).sum::<usize>() + traffic.values_capacity).saturating_sub(held);
    let shared_bytes = allocated(replies.shared_len() + traffic.sending_shared_bytes);
    let shared = if has_stalled {
        Shared { moving: 0, stalled: shared_bytes }
    } else {
        Shared { moving: shared_bytes, stalled: 0 }
    };
    Share { exempt, shared, output, from_eviction, waits_since_ms, is_listed: false }
}
