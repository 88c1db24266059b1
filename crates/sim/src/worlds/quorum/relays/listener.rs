//! The proxy's subscriber that resumes after a failover, and the check that it gets each message once and in order.
//!
//! ```text
//!   LISTEN CHANNEL | IGNORE CHANNEL      these get +OK
//!   message CHANNEL NUMBER               as Redis sends it. NUMBER is that of the try that has published
//! ```

use super::{
    CONFIRMATION_IS_STALE, MESSAGE_IS_MISSED, MESSAGE_IS_REPEATED, MESSAGE_IS_UNWANTED, Surroundings, request,
};
use crate::quorum::history::End;
use crate::quorum::store::{CHANNELS, Command, channel_of};
use resp::Value;
use std::collections::BTreeSet;

/// It changes a subscription in one of this many turns.
const CHANGES_ONE_IN: u64 = 8;

#[derive(Clone, Copy, Debug, Default)]
struct Channel {
    /// Its subscription is confirmed, and its end is not.
    is_subscribed: bool,
    /// The subscriber must get each message from the call with this number on.
    owed_from: Option<u32>,
    /// The last of its messages that was acknowledged before the subscriber sent its last change. That message must
    /// come before the confirmation of an `IGNORE`, and must not come after a `LISTEN`.
    acknowledged: Option<u32>,
}

#[derive(Debug, Default)]
pub struct Listener {
    channels: [Channel; CHANNELS],
    /// The channel whose change is unanswered.
    changing: Option<usize>,
    /// The number of the last message.
    last: Option<u32>,
    heard: BTreeSet<u32>,
    input: Vec<u8>,
}

impl Listener {
    /// The subscriber connects again. Returns its first request.
    pub fn connect(&mut self, around: &Surroundings) -> Vec<u8> {
        *self = Self::default();
        self.change(around, 0)
    }

    /// The request that it sends now, if any.
    pub fn act(&mut self, around: &mut Surroundings) -> Vec<u8> {
        if self.changing.is_some() || self.is_subscribed() && around.wire.rng.below(CHANGES_ONE_IN) > 0 {
            return Vec::new();
        }
        let channel = around.wire.rng.below(CHANNELS as u64) as usize;
        self.change(around, channel)
    }

    fn change(&mut self, around: &Surroundings, channel: usize) -> Vec<u8> {
        self.changing = Some(channel);

        let calls = &around.check.history.calls;
        let is_acknowledged = |number: &u32| {
            let call = calls[*number as usize];
            call.command == Command::Publish && channel_of(*number) == channel && matches!(call.end, End::Answered(..))
        };
        let first = self.channels[channel].owed_from.take().unwrap_or(0);
        self.channels[channel].acknowledged = (first..calls.len() as u32).rev().find(is_acknowledged);

        request(&[if self.channels[channel].is_subscribed { "IGNORE" } else { "LISTEN" }, &channel.to_string()])
    }

    pub fn is_subscribed(&self) -> bool {
        self.channels.iter().any(|channel| channel.is_subscribed)
    }

    pub fn receive(&mut self, around: &mut Surroundings, output: &[u8]) {
        self.input.extend_from_slice(output);
        while let Some((value, len)) = resp::parse_value(&self.input).expect("a subscriber gets RESP") {
            self.input.drain(..len);
            if let [_, _, payload] = value.elements() {
                let bytes = payload.as_bytes().and_then(|bytes| bytes.try_into().ok());
                self.judge(around, u32::from_le_bytes(bytes.expect("a payload is a number")));
            } else if !matches!(value, Value::Error(_)) {
                self.confirm(around);
            }
        }
    }

    fn confirm(&mut self, around: &mut Surroundings) {
        let Some(changed) = self.changing.take() else { return around.find(MESSAGE_IS_UNWANTED) };
        let channel = &mut self.channels[changed];
        channel.is_subscribed = !channel.is_subscribed;
        channel.owed_from = channel.is_subscribed.then_some(around.check.history.calls.len() as u32);

        let missed = channel.acknowledged.filter(|number| !channel.is_subscribed && !self.heard.contains(number));
        if missed.is_some_and(|number| is_promised(around, number)) {
            around.find(CONFIRMATION_IS_STALE);
        }
    }

    /// A message shows the data in which it was published, and so all messages before it.
    fn judge(&mut self, around: &mut Surroundings, number: u32) {
        around.check.counts.heard_messages += 1;
        if !self.channels[channel_of(number)].is_subscribed {
            return around.find(MESSAGE_IS_UNWANTED);
        }

        self.heard.insert(number);
        let is_leaving = self.changing == Some(channel_of(number));
        if !is_leaving && self.channels[channel_of(number)].acknowledged == Some(number) && is_promised(around, number)
        {
            return around.find(CONFIRMATION_IS_STALE);
        }

        // A recovery without a majority founds another group, which may lack messages that were delivered.
        let check = &*around.check;
        let calls = &check.history.calls;
        let last = self.last.replace(number);
        let group = calls[number as usize].group;
        if group.is_none() || last.is_some_and(|last| calls[last as usize].group != group) {
            return;
        }

        let version = check.relays.published[&number];
        let before = last.map(|last| check.relays.published[&last]);
        if before.is_some_and(|before| before == version || !check.tree.includes(version, before)) {
            return around.find(MESSAGE_IS_REPEATED);
        }

        let is_owed = |other: u32| {
            calls.get(other as usize).is_some_and(|call| call.command == Command::Publish && call.group == group)
                && self.channels[channel_of(other)].owed_from.is_some_and(|first| other >= first)
        };
        let count = check.tree.len(version) - before.map_or(0, |before| check.tree.len(before));
        if check.tree.writes(version).take(count as usize).skip(1).any(is_owed) {
            around.find(MESSAGE_IS_MISSED);
        }
    }
}

/// Whether rule 44 covers this message. An operator who ends the commit quorum, or founds another, ends the promise.
fn is_promised(around: &Surroundings, message: u32) -> bool {
    let relaying = around.relaying();
    let counts = &around.check.counts;
    let later_calls = &around.check.history.calls[message as usize..];

    relaying.commits_messages
        && relaying.has_receipts
        && counts.foundings == 1
        && later_calls.iter().all(|call| call.group.is_some() || !matches!(call.end, End::Answered(..)))
}
