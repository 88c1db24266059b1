//! The clients whose read runs on a worker. `engine/big_reads.rs` has the way of such a read.

use crate::clients::tracking::Mode;
use crate::clients::{Client, ClientFlags, ClientKey, Clients, Kept};
use crate::table::Command;
use resp::Out;
use spec::Flags;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The most clients that wait for a worker. Further big reads run on the event loop.
pub const WAITING_MAX: usize = 64;

/// Tells a worker that nobody waits for its reply any more. The default is never cancelled.
#[derive(Clone, Debug, Default)]
pub struct Cancel(Option<Arc<AtomicBool>>);

impl Cancel {
    pub(crate) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    fn cancel(&self) {
        if let Some(flag) = &self.0 {
            flag.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the read may stop. Its reply need not be whole then.
    #[inline(always)]
    pub fn is_cancelled(&self) -> bool {
        self.0.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed))
    }

    /// The items, until the read is cancelled.
    #[inline(always)]
    pub(crate) fn until<I: Iterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.take_while(|_| !self.is_cancelled())
    }
}

/// The read that a client waits for. Dropping it cancels the work.
#[derive(Debug)]
pub(crate) struct Waiting {
    /// Tells this read from those of an earlier client with the same key.
    pub number: u64,
    pub command: &'static Command,
    pub request: Kept,
    /// What the read has taken on the event loop, nanoseconds.
    pub admission_ns: u64,
    pub cancel: Cancel,
    /// The first byte of the reply, if that has been sent ahead.
    pub sent_ahead: Option<u8>,
    /// The messages since the admission, which follow the reply. An invalidation that overtook the reply would leave a stale cache.
    pub later: Out,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

/// Which reads are big, and who waits for one.
#[derive(Debug)]
pub(crate) struct BigReads {
    /// A read of more elements is big.
    threshold: usize,
    /// A handler offers its work above this many elements: the threshold, or 0 while a read is being measured.
    offered_above: usize,
    /// While a read is being measured, the elements that it would visit.
    measured: Option<usize>,
    /// The running handler has left its work to a worker.
    is_handed_over: bool,
    /// Whoever drives the engine runs big reads.
    pub has_workers: bool,
    pub waiting: BTreeMap<ClientKey, Waiting>,
    /// The clients whose big read is postponed until a worker is free. They hold no snapshot.
    pub postponed: BTreeSet<ClientKey>,
    /// On a worker, the signal of the read that runs.
    pub cancel: Cancel,
}

impl Default for BigReads {
    /// No read is big.
    fn default() -> Self {
        Self {
            threshold: usize::MAX,
            offered_above: usize::MAX,
            measured: None,
            is_handed_over: false,
            has_workers: false,
            waiting: BTreeMap::new(),
            postponed: BTreeSet::new(),
            cancel: Cancel::default(),
        }
    }
}

impl BigReads {
    /// Takes `big-read-threshold`.
    pub fn apply_config(&mut self, config: &options::Config) {
        let elements = config.big_read_threshold.get() as usize;
        self.threshold = if elements == 0 || !self.has_workers { usize::MAX } else { elements };
        self.offered_above = self.threshold;
    }

    /// The most elements of a read that is not big.
    #[inline]
    pub fn threshold(&self) -> usize {
        self.threshold
    }

    /// Whether the handler that has just returned has left its work to a worker.
    #[inline]
    pub fn take_handover(&mut self) -> bool {
        std::mem::take(&mut self.is_handed_over)
    }
}

/// Whether a client's replies can be delayed. Those of a subscriber cannot, because no limit would bound the messages behind them.
fn can_wait(client: &Client) -> bool {
    let listening = ClientFlags::PUBSUB | ClientFlags::MONITOR;
    let servers = ClientFlags::PRIMARY | ClientFlags::REPLICA | ClientFlags::IMPORT;
    let silent = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP;
    let others = ClientFlags::DEBUGGING | ClientFlags::MOVING | ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY;
    !client.flags.any(listening | servers | silent | others)
        && client.tracking.as_ref().is_none_or(|interest| interest.mode != Mode::Broadcast)
}

impl Clients {
    /// Whether the running command, which would visit so many elements, is left to a worker.
    #[inline(always)]
    pub(crate) fn hands_over(&mut self, elements: usize) -> bool {
        elements > self.big_reads.offered_above && self.try_handover(elements)
    }

    /// Whether the running client's read would be left to a worker. `handler` stops before its work, so that a small read is not done twice.
    pub(crate) fn would_hand_over(&mut self, handler: impl FnOnce(&mut Self)) -> bool {
        if self.origin.is_nested() || self.awaiting_workers() >= WAITING_MAX || !self.caller().is_some_and(can_wait) {
            return false;
        }
        (self.big_reads.offered_above, self.big_reads.measured) = (0, Some(0));
        handler(self);
        self.big_reads.offered_above = self.big_reads.threshold;
        self.big_reads.measured.take().is_some_and(|elements| elements > self.big_reads.threshold)
    }

    #[cold]
    fn try_handover(&mut self, elements: usize) -> bool {
        if let Some(measured) = &mut self.big_reads.measured {
            *measured = elements;
            return true;
        }
        if !self.running.is_some_and(|command| command.flags.has(Flags::BIG_READ)) || self.origin.is_nested() {
            return false;
        }
        let is_full = self.awaiting_workers() >= WAITING_MAX;
        match self.caller_mut() {
            Some(client) if is_full || !can_wait(client) => return false,
            Some(client) => client.flags.set(ClientFlags::BLOCKED, true),
            // A local read of `primary-port` has no client here. The primary's worker takes it.
            None => {}
        }
        self.big_reads.is_handed_over = true;
        true
    }

    /// Whether a client waits for a worker.
    #[inline]
    pub fn awaits_worker(&self, key: ClientKey) -> bool {
        self.big_reads.waiting.contains_key(&key)
    }

    /// How many clients wait for a worker.
    pub fn awaiting_workers(&self) -> usize {
        self.big_reads.waiting.len() + self.big_reads.postponed.len()
    }
}
