//! Rule 37: what a primary knows of the reports that a proxy has got of one link's subscriptions.

use crate::wire::scripts::CARRIED_BYTES_MAX;
use crate::wire::subscriptions::{Subscription, SubscriptionKind, is_replayable, may_get_events};

/// What the proxy is told of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    Nothing,
    /// The change itself.
    Change,
    /// That it is to forget all subscriptions.
    Reset,
}

/// The end of the link's replies, and the end of the stream at the same moment.
#[derive(Clone, Copy, Debug)]
struct Moment {
    replied: u64,
    offset: u64,
}

#[derive(Debug, Default)]
pub struct Reporter {
    count: usize,
    bytes: usize,
    /// How many of the subscriptions can get keyspace events.
    open_to_events: usize,
    /// Keyspace events may be published.
    has_events: bool,
    /// The link has had a subscription that cannot be resumed. Nothing is reported until it has none at all.
    is_silent: bool,
    /// The last moment at which all messages in the link's output were in the stream too.
    last: Option<Moment>,
    /// The subscriptions have changed since then.
    has_changed: bool,
}

impl Reporter {
    /// The link has got this subscription.
    pub fn add(&mut self, kind: SubscriptionKind, name: &[u8]) -> Report {
        self.has_changed = true;
        self.count += 1;
        self.bytes += Subscription::size_of(name);
        self.open_to_events += usize::from(may_get_events(kind, name));

        if self.is_silent {
            return Report::Nothing;
        }
        self.is_silent = self.bytes > CARRIED_BYTES_MAX || !is_replayable(kind, name);
        if self.is_silent { Report::Reset } else { Report::Change }
    }

    /// The link has lost one of its subscriptions.
    pub fn remove(&mut self, kind: SubscriptionKind, name: &[u8]) -> Report {
        self.has_changed = true;
        self.count -= 1;
        self.bytes -= Subscription::size_of(name);
        self.open_to_events -= usize::from(may_get_events(kind, name));

        let report = if self.is_silent { Report::Nothing } else { Report::Change };
        self.is_silent &= self.count > 0;
        report
    }

    /// The link has lost all its subscriptions.
    pub fn clear(&mut self) -> Report {
        if self.count == 0 {
            return Report::Nothing;
        }

        *self = Self { has_changed: true, has_events: self.has_events, ..Self::default() };
        Report::Reset
    }

    /// Keyspace events are on or off from now on. Returns whether that concerns one of the subscriptions.
    pub fn note_events(&mut self, has_events: bool) -> bool {
        self.has_events = has_events;
        self.open_to_events > 0
    }

    /// The link's replies end at `replied`. `stream_end` is missing while the output may have a message that the stream
    /// lacks, as in a suspended script.
    #[inline]
    pub fn observe(&mut self, replied: u64, stream_end: Option<u64>) {
        if let Some(offset) = stream_end {
            self.last = Some(Moment { replied, offset });
            self.has_changed = false;
        }
    }

    /// Some of the output has been taken back, so no earlier position says anything.
    pub fn forget_output(&mut self) {
        self.last = None;
    }

    /// Whether the link is known to have no subscription.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.count == 0 && !self.has_changed
    }

    /// The offset from which a subscriber would resume after the replies up to `replied`, if it could.
    pub fn heard_at(&self, replied: u64) -> Option<u64> {
        let last = self.last?;
        let may_miss_events = self.has_events && self.open_to_events > 0;
        (last.replied == replied && !self.has_changed && !self.is_silent && !may_miss_events).then_some(last.offset)
    }
}
