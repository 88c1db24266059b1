//! Rules 30 and 38: a link's subscriptions as its relay knows them, and up to where they have had their messages.

use crate::wire::scripts::CARRIED_BYTES_MAX;
use crate::wire::subscriptions::{Heard, Subscription};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// The primary has reported more subscriptions than a relay keeps.
#[derive(Debug, PartialEq, Eq)]
pub struct TooMany;

/// Some subscriptions, and what they count against [`CARRIED_BYTES_MAX`].
#[derive(Debug, Default)]
struct Names {
    all: BTreeSet<Subscription>,
    bytes: usize,
}

impl Names {
    fn insert(&mut self, subscription: Subscription) -> Result<(), TooMany> {
        let bytes = Subscription::size_of(&subscription.name);
        if self.all.insert(subscription) {
            self.bytes += bytes;
        }
        if self.bytes > CARRIED_BYTES_MAX { Err(TooMany) } else { Ok(()) }
    }

    fn remove(&mut self, subscription: &Subscription) {
        if self.all.remove(subscription) {
            self.bytes -= Subscription::size_of(&subscription.name);
        }
    }
}

/// What has been reported ahead of a frame that is not whole yet.
#[derive(Debug, Default)]
struct Coming {
    ends_all: bool,
    /// Only subscriptions that the link has.
    ended: Names,
    begun: Names,
}

#[derive(Debug, Default)]
pub struct Listening {
    names: Names,
    coming: Option<Coming>,
    heard: u64,
    coming_heard: Option<u64>,
    /// The last whole frame has come with its offset.
    is_resumable: bool,
}

impl Listening {
    /// The frame `C`.
    pub fn begin(&mut self, subscription: Subscription) -> Result<(), TooMany> {
        self.coming.get_or_insert_default().begun.insert(subscription)
    }

    /// The frame `U`. Without a subscription, all end.
    pub fn end(&mut self, subscription: Option<Subscription>) -> Result<(), TooMany> {
        let coming = self.coming.get_or_insert_default();
        let Some(subscription) = subscription else {
            *coming = Coming { ends_all: true, ..Coming::default() };
            return Ok(());
        };

        coming.begun.remove(&subscription);
        if self.names.all.contains(&subscription) { coming.ended.insert(subscription) } else { Ok(()) }
    }

    /// The frame `H`.
    pub fn hear(&mut self, offset: u64) {
        self.coming_heard = Some(offset);
    }

    /// The frame `P`, which follows all messages before this offset.
    pub fn settle(&mut self, offset: u64) {
        self.heard = self.heard.max(offset);
    }

    /// A frame of replies or a report is whole, so what has come ahead of it counts.
    #[inline]
    pub fn end_frame(&mut self) -> Result<(), TooMany> {
        self.is_resumable = self.coming_heard.is_some();
        self.heard = self.heard.max(self.coming_heard.take().unwrap_or(0));

        match self.coming.take() {
            Some(coming) => self.apply(coming),
            None => Ok(()),
        }
    }

    #[cold]
    fn apply(&mut self, coming: Coming) -> Result<(), TooMany> {
        if coming.ends_all {
            self.names = Names::default();
        }
        for subscription in &coming.ended.all {
            self.names.remove(subscription);
        }
        for subscription in coming.begun.all {
            self.names.insert(subscription)?;
        }
        Ok(())
    }

    #[inline]
    pub fn is_subscribed(&self) -> bool {
        !self.names.all.is_empty()
    }

    pub fn subscriptions(&self) -> Vec<Subscription> {
        self.names.all.iter().cloned().collect()
    }

    /// From where a subscriber can resume whose link belongs to this replication ID.
    pub fn heard(&self, history: &str) -> Option<Heard> {
        (self.is_resumable && self.is_subscribed()).then(|| Heard { history: history.into(), offset: self.heard })
    }

    pub fn memory_bytes(&self) -> usize {
        self.names.bytes + self.coming.as_ref().map_or(0, |coming| coming.begun.bytes + coming.ended.bytes)
    }
}
