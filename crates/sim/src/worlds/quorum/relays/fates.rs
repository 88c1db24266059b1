//! What the checks know of each link from both of its ends, and the checks that need that.

use super::{BACKLOG_SUFFICES, Hearing, JOB_GOES_TO_DEAD_SESSION, PROMISE_MS, STALL_MS, Surroundings};
use crate::Time;
use crate::quorum::wire::Socket;
use crate::quorum::world::RETRANSMIT_MS;
use relay::{LinkDoubt, Tag};
use std::collections::{BTreeMap, VecDeque};

/// A backlog that reaches this far back before a link's last frame must resolve the link's doubt.
const REACH_MS: Time = 10_000;
/// The promise of the manual for a primary that has stalled.
pub const AFTER_STALL_MS: i64 = 1000;

#[derive(Debug, Default)]
struct Fate {
    /// For each parcel of frames that is under way, where the primary's stream had ended [`REACH_MS`] before that left.
    under_way: VecDeque<u64>,
    /// The same for the last parcel that the relay has received.
    reach: Option<u64>,
    /// When the relay has closed the link, or has lost the link's client.
    left_at: Option<Time>,
}

/// The fates of all links, by the numbers of the primaries' sockets.
#[derive(Debug, Default)]
pub struct Fates {
    all: BTreeMap<u64, Fate>,
    numbers: BTreeMap<Tag, u64>,
}

impl Fates {
    pub fn note_tag(&mut self, tag: Tag, link: Socket) {
        self.numbers.insert(tag, link.number());
    }

    /// A primary with this timeline sends frames over a link.
    pub fn note_sent(&mut self, link: Socket, now: Time, timeline: &Timeline) {
        self.all.entry(link.number()).or_default().under_way.push_back(timeline.offset_before(now, REACH_MS));
    }

    /// A relay has received a parcel at its end of a link.
    pub fn note_received(&mut self, own_end: Socket) {
        if let Some(fate) = self.all.get_mut(&own_end.peer().number()) {
            fate.reach = fate.under_way.pop_front().or(fate.reach);
        }
    }

    /// A relay has no use for its end of a link any more.
    pub fn note_left(&mut self, own_end: Socket, now: Time) {
        self.all.entry(own_end.peer().number()).or_default().left_at.get_or_insert(now);
    }

    /// Whether the relay has no use for this link of a primary.
    pub fn was_left(&self, link: Socket) -> bool {
        self.all.get(&link.number()).is_some_and(|fate| fate.left_at.is_some())
    }
}

/// Where a primary's stream has ended over time. A primary settles nothing while a script is suspended, so that time
/// does not count.
#[derive(Debug, Default)]
pub struct Timeline {
    /// Each offset with the time at which the stream first ended there, less the time in scripts until then.
    offsets: Vec<(Time, u64)>,
    in_scripts_ms: Time,
    /// The last round, if it ended with a suspended script.
    script_seen_at: Option<Time>,
}

impl Timeline {
    pub fn note(&mut self, now: Time, offset: u64, has_script: bool) {
        self.in_scripts_ms = now - self.without_scripts(now);
        self.script_seen_at = has_script.then_some(now);
        if self.offsets.last().is_none_or(|(_, last)| *last != offset) {
            self.offsets.push((now - self.in_scripts_ms, offset));
        }
    }

    fn without_scripts(&self, now: Time) -> Time {
        self.script_seen_at.unwrap_or(now) - self.in_scripts_ms
    }

    /// Before its first entry, the timeline has the offset with which the server began to lead.
    fn offset_before(&self, now: Time, ago_ms: Time) -> u64 {
        let at = self.without_scripts(now).saturating_sub(ago_ms);
        let later = self.offsets.partition_point(|(noted_at, _)| *noted_at <= at);
        self.offsets.get(later.saturating_sub(1)).map_or(0, |(_, offset)| *offset)
    }
}

impl Surroundings<'_> {
    /// This server has refused a doubt, since its backlog is too short.
    pub(super) fn judge_short_backlog(&mut self, doubt: &LinkDoubt) {
        let fates = &self.check.relays.fates;
        let Some(reach) = fates.numbers.get(&doubt.tag).and_then(|number| fates.all.get(number)?.reach) else { return };

        // No server keeps receipts after an operator has ended the commit quorum.
        let member = self.member();
        let is_in_backlog =
            member.holds(doubt.history.as_bytes(), reach) && member.log().boundary_before(reach).is_some();
        if is_in_backlog && member.group().is_some() {
            self.find(BACKLOG_SUFFICES);
        }
    }

    /// This server gives an element to the session of a link. It has last heard that link's relay at `heard_ms`.
    pub(super) fn judge_element(&mut self, hearing: &Hearing, link: Socket, heard_ms: i64, promise_ms: i64) {
        self.check.counts.relayed_elements += 1;

        // A server that has stalled, in this round or just before, has yet to read its sockets.
        if self.now_ms - hearing.woke.0 <= AFTER_STALL_MS || self.wire.now - hearing.round_at > STALL_MS as u64 {
            return;
        }

        // Bytes that have left before the session was closed may still be under way, or wait for a stalled server.
        let left_at = self.check.relays.fates.all.get(&link.number()).and_then(|fate| fate.left_at);
        let closed_for = left_at.map_or(0, |at| self.wire.now - at.max(hearing.woke.1));
        let under_way = self.wire.queue_ms + RETRANSMIT_MS;
        if self.now_ms - heard_ms > PROMISE_MS || closed_for > promise_ms as u64 + under_way {
            self.wire.tell(|| format!("{link:?} was heard at {heard_ms} and left at {left_at:?}"));
            self.find(JOB_GOES_TO_DEAD_SESSION);
        }
    }
}
