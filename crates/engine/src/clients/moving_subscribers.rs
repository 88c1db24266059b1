//! The subscribers that move in a planned failover, as the new primary sees them.
//!
//! ```text
//!   old primary:  pauses ─► PING "rekindle-subscribers N" in its stream ─► steps down, and hands its subscribers back
//!   new primary:  is promoted ─► publishing waits for N subscribers ─► a later one continues only if it has missed nothing
//! ```
//! The wait only makes a missed message rare. The list of channels is what keeps a subscriber from continuing after one.

use base::glob::glob_matches;
use relay::{Subscription, SubscriptionKind, Tag};
use std::collections::BTreeSet;

/// How the argument of the announcing `PING` begins.
pub(crate) const ANNOUNCEMENT: &str = "rekindle-subscribers ";
/// How the argument of a second `PING` begins, which names the subscribers of proxies with eight bytes each.
pub(crate) const PROXIED: &[u8] = b"rekindle-guests ";
/// An announcement counts for a promotion within this time. After that its failover has been called off.
const ANNOUNCED_MS: i64 = 10_000;
/// Publishing waits this long for the next subscriber, and at most [`WAIT_MS_MAX`] in all.
const WAIT_MS: i64 = 2000;
const WAIT_MS_MAX: i64 = 5000;
/// How long after the promotion a subscriber can continue.
const LISTING_MS: i64 = 30_000;
/// Beyond this many channels, or this total length of their names, every later subscriber counts as having missed a message.
const CHANNELS_MAX: usize = 1024;
const CHANNEL_BYTES_MAX: usize = 256 << 10;

/// What an announcement calls the link with this tag.
pub(crate) fn name_of_proxied(tag: Tag) -> u64 {
    tag.owner(b"").name
}

#[derive(Debug)]
struct Announcement {
    subscribers: usize,
    proxied: BTreeSet<u64>,
    at_ms: i64,
}

#[derive(Debug)]
struct Wait {
    expected: usize,
    /// Any user can claim to be a proxy's subscriber. Only these count, so that nobody can end or prolong the wait.
    proxied: BTreeSet<u64>,
    /// The client IDs of those that have arrived. A subscriber arrives twice if its relay has given the first link up.
    arrived: BTreeSet<u64>,
    /// The promotion, or the last arrival.
    progress_ms: i64,
}

/// A promotion that an announcement has preceded.
#[derive(Debug)]
struct Promotion {
    at_ms: i64,
    wait: Option<Wait>,
    /// The channels that have had a message since.
    channels: BTreeSet<Box<[u8]>>,
    shard_channels: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

/// What a server knows of the subscribers that a planned failover moves.
#[derive(Debug, Default)]
pub(crate) struct MovingSubscribers {
    announcement: Option<Announcement>,
    promotion: Option<Promotion>,
    /// This primary has taken an announcement, which its replicas still have.
    owes_cancellation: bool,
}

impl MovingSubscribers {
    /// A primary that is handing its role over has this many subscribers that can move. It may be this server, which takes its role back
    /// if the failover fails.
    pub fn announce(&mut self, now_ms: i64, subscribers: usize) {
        self.announcement =
            (subscribers > 0).then_some(Announcement { subscribers, proxied: BTreeSet::new(), at_ms: now_ms });
    }

    /// These of the announced subscribers are those of proxies.
    pub fn announce_proxied(&mut self, names: &[u8]) {
        if let Some(announcement) = &mut self.announcement {
            announcement.proxied = names.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        }
    }

    /// Whether an announcement has come since this server's last promotion.
    pub fn is_announced(&self) -> bool {
        self.announcement.is_some()
    }

    /// This server has become the primary.
    pub fn promote(&mut self, now_ms: i64) {
        self.owes_cancellation = self.is_announced();
        let announcement = self.announcement.take().filter(|announcement| now_ms - announcement.at_ms <= ANNOUNCED_MS);
        self.promotion = announcement.map(|Announcement { subscribers, proxied, .. }| Promotion {
            at_ms: now_ms,
            wait: Some(Wait { expected: subscribers, proxied, arrived: BTreeSet::new(), progress_ms: now_ms }),
            channels: BTreeSet::new(),
            shard_channels: BTreeSet::new(),
            bytes: 0,
        });
    }

    /// This server is no longer the primary.
    pub fn demote(&mut self) {
        self.promotion = None;
        self.owes_cancellation = false;
    }

    /// Rule 45: whether this primary has to announce 0 subscribers now. Otherwise a replica that succeeds it after a
    /// crash would wait for subscribers that have long arrived.
    pub fn take_cancellation(&mut self) -> bool {
        // The announcement of this primary's own failover has replaced the earlier one.
        std::mem::take(&mut self.owes_cancellation) && !self.is_announced()
    }

    /// Whether subscribers can still arrive.
    pub fn are_expected(&self) -> bool {
        self.promotion.is_some()
    }

    /// Whether publishing waits for subscribers.
    pub fn hold_publishing(&self) -> bool {
        self.promotion.as_ref().is_some_and(|promotion| promotion.wait.is_some())
    }

    /// Ends the wait and the list of channels when their times are up.
    pub fn advance(&mut self, now_ms: i64) {
        self.promotion.take_if(|promotion| now_ms - promotion.at_ms >= LISTING_MS);
        if let Some(Promotion { at_ms, wait, .. }) = &mut self.promotion {
            wait.take_if(|wait| now_ms - wait.progress_ms >= WAIT_MS || now_ms - *at_ms >= WAIT_MS_MAX);
        }
    }

    /// The former primary's subscriber with this client ID has arrived. Returns whether it has missed no message.
    pub fn admit(&mut self, now_ms: i64, id: u64, subscriptions: &[Subscription]) -> bool {
        let Some(promotion) = &mut self.promotion else { return false };
        if let Some(wait) = &mut promotion.wait {
            wait.arrived.insert(id);
            wait.progress_ms = now_ms;
        }
        promotion.wait.take_if(|wait| wait.arrived.len() == wait.expected);
        self.has_missed_nothing(subscriptions)
    }

    /// The same for the subscriber of a proxy, which has proven this name.
    pub fn admit_proxied(&mut self, now_ms: i64, name: Option<u64>, subscriptions: &[Subscription]) -> bool {
        let wait = self.promotion.as_mut().and_then(|promotion| promotion.wait.as_mut());
        match name.zip(wait).and_then(|(name, wait)| wait.proxied.take(&name)) {
            Some(name) => self.admit(now_ms, name, subscriptions),
            None => self.has_missed_nothing(subscriptions),
        }
    }

    fn has_missed_nothing(&self, subscriptions: &[Subscription]) -> bool {
        let Some(promotion) = &self.promotion else { return false };
        let has_missed = |Subscription { kind, name }: &Subscription| match kind {
            SubscriptionKind::Channel => promotion.channels.contains(&name[..]),
            SubscriptionKind::Pattern => promotion.channels.iter().any(|channel| glob_matches(name, channel, false)),
            SubscriptionKind::Shard => promotion.shard_channels.contains(&name[..]),
        };
        !subscriptions.iter().any(has_missed)
    }

    /// A message is being published.
    #[inline]
    pub fn note_message(&mut self, channel: &[u8], is_sharded: bool) {
        if self.promotion.is_some() {
            self.list_channel(channel, is_sharded);
        }
    }

    #[cold]
    fn list_channel(&mut self, channel: &[u8], is_sharded: bool) {
        let Some(promotion) = &mut self.promotion else { return };
        let count = promotion.channels.len() + promotion.shard_channels.len();
        let channels = if is_sharded { &mut promotion.shard_channels } else { &mut promotion.channels };
        if channels.contains(channel) {
            return;
        }
        promotion.bytes += channel.len();
        if count < CHANNELS_MAX && promotion.bytes <= CHANNEL_BYTES_MAX {
            channels.insert(channel.into());
        } else {
            self.promotion = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SubscriptionKind::{Channel, Pattern, Shard};

    fn promoted(subscribers: usize) -> MovingSubscribers {
        let mut moving = MovingSubscribers::default();
        moving.announce(0, subscribers);
        moving.promote(0);
        moving
    }

    fn one(kind: SubscriptionKind, name: &str) -> [Subscription; 1] {
        [Subscription { kind, name: name.into() }]
    }

    #[test]
    fn only_a_subscriber_that_has_missed_nothing_continues() {
        let mut moving = promoted(1);
        moving.note_message(b"news", false);
        moving.note_message(b"orders", true);
        let cases = [
            (Channel, "news", false),
            (Channel, "orders", true),
            (Pattern, "n*", false),
            (Pattern, "o*", true),
            (Shard, "orders", false),
            (Shard, "news", true),
        ];
        for (kind, name, continues) in cases {
            assert_eq!(moving.admit(1, 1, &one(kind, name)), continues, "{kind:?} {name}");
        }
    }

    #[test]
    fn no_subscriber_continues_when_the_messages_are_unknown() {
        let mut unplanned = MovingSubscribers::default();
        unplanned.promote(0);
        let mut called_off = MovingSubscribers::default();
        called_off.announce(0, 1);
        called_off.promote(ANNOUNCED_MS + 1);
        let (mut late, mut flooded) = (promoted(1), promoted(1));
        late.advance(LISTING_MS);
        for number in 0..=CHANNELS_MAX {
            flooded.note_message(number.to_string().as_bytes(), false);
        }
        for mut moving in [unplanned, called_off, late, flooded] {
            assert!(!moving.hold_publishing() && !moving.admit(1, 1, &one(Channel, "quiet")), "{moving:?}");
        }
    }

    #[test]
    fn a_subscriber_that_arrives_over_two_links_counts_once() {
        let mut moving = promoted(2);
        assert!(moving.admit(1, 7, &one(Channel, "a")) && moving.admit(2, 7, &one(Channel, "a")));
        assert!(moving.hold_publishing());
    }

    #[test]
    fn publishing_waits_while_subscribers_keep_arriving_but_not_for_ever() {
        let mut all_arrive = promoted(2);
        all_arrive.admit(1, 1, &one(Channel, "a"));
        assert!(all_arrive.hold_publishing());
        all_arrive.admit(2, 2, &one(Channel, "a"));
        assert!(!all_arrive.hold_publishing());

        for (pause_ms, ends_ms) in [(WAIT_MS + 1, WAIT_MS), (WAIT_MS - 1, WAIT_MS_MAX)] {
            let mut moving = promoted(100);
            for now_ms in 1..=ends_ms {
                assert!(moving.hold_publishing(), "{now_ms}");
                if now_ms % pause_ms == 0 {
                    moving.admit(now_ms, now_ms as u64, &one(Channel, "a"));
                }
                moving.advance(now_ms);
            }
            assert!(!moving.hold_publishing());
        }
    }
}
