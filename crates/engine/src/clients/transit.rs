//! The buffers of clients that `maxmemory` does not count, because their bytes only pass through.
//!
//! A pipeline can fill buffers with megabytes that are gone a moment later. Keys that were evicted for them do not come back.
//!
//! | a client's | counts |
//! |---|---|
//! | unused capacity | never |
//! | requests and replies that wait | once the client has stalled for [`STALL_MS`] |
//! | requests that wait behind replies which the client does not read | after [`CLOGGED_MS`] also while it sends more: they could grow without end |
//! | requests that the server has postponed | never |
//! | complete arguments of an unfinished request, queued transaction | at once, as in Redis |
//! | messages that wait behind an unfinished send | at once, since no flow control limits them; but only the longest queue of all subscribers |
//! | long values that only replies still hold | once the client has stalled; while a key owns them they are data |
//! | events and invalidations that eviction itself caused | never: evicting for them would cause more |
//! | anything, before the client has logged in | never: the server bounds it, and a stranger must not cost keys |
//!
//! Buffers count for at most half of `maxmemory` together, so that they cannot empty a cache. A client that holds more than that alone
//! does not count at all. The server closes such clients when they stay stuck.
//!
//! No buffer counts if `maxmemory` leaves room for the whole budget of clients, as it does in a group.
//!
//! Whoever resizes a client's buffers only lists the client. [`Transit::measure_listed`] measures the listed ones before a decision.

use crate::clients::{Class, Client, ClientFlags, ClientKey, Intake};
use crate::store::effects::allocated;
use resp::Out;
use slab::Slab;
use std::collections::BTreeMap;

/// A client that has neither sent nor read anything for this long is holding its buffers.
pub const STALL_MS: i64 = 1000;
/// A client that sends for this long without reading is not just writing a pipeline.
const CLOGGED_MS: i64 = 10_000;

/// One client's part.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// What it adds to the total, bytes.
    exempt: usize,
    /// The bytes of its buffers that do not just pass through.
    held: usize,
    /// Those of them that count.
    counted: usize,
    /// The bytes of messages that wait for a subscriber. They are part of `held` and of `exempt`.
    queued: usize,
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

impl Share {
    /// The bytes that the client held at the last measurement, with the long values in its replies if it has stalled.
    pub fn held(&self) -> usize {
        self.held + self.shared.stalled
    }
}

/// Bytes of replies that are shared instead of copied.
#[derive(Clone, Copy, Debug, Default)]
struct Shared {
    /// Those of clients that keep up.
    moving: usize,
    /// Those of clients that have stalled.
    stalled: usize,
}

/// The queues of the subscribers. They mostly hold copies of the same messages, so only the longest counts.
#[derive(Debug, Default)]
struct Queues {
    /// How many queues have each length above 0.
    by_length: BTreeMap<usize, usize>,
    longest: usize,
}

impl Queues {
    #[cold]
    fn resize(&mut self, old: usize, new: usize) {
        if let Some(count) = self.by_length.get_mut(&old) {
            *count -= 1;
            if *count == 0 {
                self.by_length.remove(&old);
            }
        }
        if new > 0 {
            *self.by_length.entry(new).or_default() += 1;
        }
        self.longest = self.by_length.last_key_value().map_or(0, |(bytes, _)| *bytes);
    }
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
    held: usize,
    counted: usize,
    shared: Shared,
    queues: Queues,
    /// The most bytes that count.
    counted_max: usize,
    /// The buffers have their own room beside `maxmemory`.
    has_own_room: bool,
    listed: Vec<ClientKey>,
}

/// The most that the buffers of clients count for under this `maxmemory`, bytes.
pub fn counted_bytes_max(maxmemory: usize) -> usize {
    maxmemory / 2
}

impl Transit {
    pub(crate) fn set_maxmemory(&mut self, maxmemory: usize) {
        self.counted_max = counted_bytes_max(maxmemory);
    }

    pub(crate) fn set_own_room(&mut self, has_own_room: bool) {
        self.has_own_room = has_own_room;
    }

    /// The bytes that do not count, as of the last [`Transit::measure_listed`]. `only_lent` are those of the long values that no key owns
    /// any more, and that only replies hold.
    #[inline]
    pub fn exempt(&self, only_lent: usize) -> usize {
        let stalled_values = self.stalled_values(only_lent);
        let counted_max = if self.has_own_room { 0 } else { self.counted_max };
        let beyond_max = (self.counted + self.queues.longest + stalled_values).saturating_sub(counted_max);
        self.exempt - self.queues.longest + only_lent - stalled_values + beyond_max
    }

    /// By how many bytes the clients hold more than counts at most.
    pub fn excess(&self, only_lent: usize) -> usize {
        (self.held + self.stalled_values(only_lent)).saturating_sub(self.counted_max)
    }

    /// Of the long values that only replies hold, the bytes that stalled clients hold. It is not known which client holds which, so beside
    /// a stalled client the others are credited with no more than the length of their replies.
    #[inline]
    fn stalled_values(&self, only_lent: usize) -> usize {
        if self.shared.stalled == 0 { 0 } else { only_lent.saturating_sub(self.shared.moving) }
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
        let gone = Share { exempt: 0, held: 0, counted: 0, queued: 0, shared: Shared::default(), ..client.transit };
        self.replace(&mut client.transit, gone);
    }

    fn replace(&mut self, old: &mut Share, new: Share) {
        self.exempt = self.exempt + new.exempt - old.exempt;
        self.held = self.held + new.held - old.held;
        self.counted = self.counted + new.counted - old.counted;
        self.shared.moving = self.shared.moving + new.shared.moving - old.shared.moving;
        self.shared.stalled = self.shared.stalled + new.shared.stalled - old.shared.stalled;
        if new.queued != old.queued {
            self.queues.resize(old.queued, new.queued);
        }
        *old = new;
    }

    /// Measures the listed clients.
    pub(crate) fn measure_listed(&mut self, clients: &mut Slab<Box<Client>>, moment: Moment) {
        while let Some(key) = self.listed.pop() {
            let Some(client) = clients.get_mut(key.0 as usize) else { continue };
            let replies = if key == moment.running.0 { moment.running.1 } else { &client.out };
            let share = measure(client, replies, moment, self.counted_max);
            self.replace(&mut client.transit, share);
        }
    }
}

fn measure(client: &Client, replies: &Out, moment: Moment, counted_max: usize) -> Share {
    let (traffic, before) = (&client.traffic, client.transit);
    let output = replies.buf.len() + traffic.sending_bytes - traffic.sending_shared_bytes;
    let caused = if moment.is_evicting { output.saturating_sub(before.output) } else { 0 };
    let from_eviction = (before.from_eviction + caused).min(output);
    let input = traffic.argument_bytes + traffic.query_bytes;
    let waits_since_ms = (input + output > 0).then(|| before.waits_since_ms.unwrap_or(moment.steady_ms));
    // Reading is checked only once a second, so a reader may look inactive for a little longer than that.
    let has_stalled = traffic.intake != Intake::Reading
        && waits_since_ms.is_some_and(|since_ms| moment.steady_ms - since_ms.max(client.active_ms) >= STALL_MS);
    let is_clogged = matches!(traffic.intake, Intake::Clogged(since_ms) if moment.steady_ms - since_ms >= CLOGGED_MS);
    let lasting_input = if is_clogged { input } else { traffic.argument_bytes };
    let (held_input, held_output) = match client.class() {
        // The server leaves out the buffers of replicas together with the log that they read.
        Class::Replica => return Share::default(),
        Class::Primary => (0, 0),
        Class::Normal | Class::PubSub if !client.authenticated => (0, 0),
        // The server has made this client wait, and bounds what it reads ahead meanwhile.
        Class::Normal | Class::PubSub if has_stalled && client.flags.any(ClientFlags::POSTPONED) => (0, output),
        Class::Normal | Class::PubSub if has_stalled => (input, output),
        Class::Normal => (lasting_input, 0),
        Class::PubSub => (lasting_input, traffic.backed_up_bytes),
    };
    let query_buffer = traffic.query_capacity - traffic.values_capacity;
    let buffers = [query_buffer, replies.buf.capacity(), traffic.sending_capacity, traffic.spare_bytes];
    let capacity = buffers.into_iter().map(allocated).sum::<usize>() + traffic.values_capacity;
    let held = capacity.min(held_input + held_output.saturating_sub(from_eviction));
    let chargeable = if held > counted_max { 0 } else { held };
    let queued = if client.class() == Class::PubSub { chargeable.saturating_sub(held_input) } else { 0 };
    let counted = chargeable - queued;
    let shared_bytes = allocated(replies.shared_len() + traffic.sending_shared_bytes);
    let shared = if has_stalled {
        Shared { moving: 0, stalled: shared_bytes }
    } else {
        Shared { moving: shared_bytes, stalled: 0 }
    };
    Share {
        exempt: capacity - counted,
        held,
        counted,
        queued,
        shared,
        output,
        from_eviction,
        waits_since_ms,
        is_listed: false,
    }
}
