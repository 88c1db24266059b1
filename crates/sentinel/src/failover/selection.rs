//! Which replica becomes the primary.
//!
//! Not fit are replicas that are down or not connected, have not answered PING for five PING periods, have priority 0, whose last
//! INFO is too old (five PING periods if the primary is down, three INFO periods otherwise), or that have been without the primary for
//! longer than it has not answered us plus ten times `down-after-milliseconds`. (Redis counts from when it found the primary down, which
//! may be much later than when it died: after TILT, say. Then no replica is ever fit again.) One that has had no primary since it started is
//! fit where the primary is down: after a power cut there may be no other. Where the primary came back without its data, only those that
//! still have it are fit.
//!
//! A replica that already is the primary, by its own word and by that of the primary, which follows it, goes before all others: the
//! primary has handed over to it by itself (`FAILOVER`, or before a stop), and what was written since is there alone.
//!
//! Where the primary died before it could say so, a replica that says it is the primary, and whose history continues that of the dead one, has
//! been promoted since: by the primary, or by a sentinel whose fail-over was not finished. It goes before the others, too.
//!
//! Of the others, the first by:
//!
//! 1. whose data it has: the primary's history, what that goes on from, another one. Offsets of different histories tell nothing: a replica
//!    that is about to copy the primary may have a great one;
//! 2. whether it has had a primary since it started: otherwise its data is what it had once saved;
//! 3. lower priority, greater offset, smaller run id, as in Redis.
//!
//! In a commit quorum the rules of `quorum.rs` apply instead.

use crate::formats::info::{NEVER_LINKED, Role};
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;
use alloc::string::String;
use core::cmp::Reverse;

/// How many PING periods old what a replica says may be.
const PINGS: u64 = 5;
/// How many INFO periods old while the primary is up.
const INFOS: u64 = 3;
/// How many times `down-after-milliseconds` it may have been without its primary.
const DOWN_AFTERS: u64 = 10;

/// Whose history a replica's data is part of, the best first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum HistoryMatch {
    /// The primary's, or one that goes on from that.
    Same,
    /// The one that the primary's goes on from.
    Earlier,
    /// Another one.
    Other,
}

impl Sentinel {
    /// The best replica of a primary, if one is fit.
    pub(crate) fn select_replica(&self, id: InstanceId) -> Option<InstanceId> {
        if self.is_in_group(id) {
            return self.select_member(id);
        }
        if let Some(taker) = self.handed_over_to(id) {
            return Some(taker);
        }
        let fit = self.at(id).primary().replicas.iter().copied().filter(|r| self.is_fit(id, *r));
        if let Some(successor) =
            fit.clone().filter(|r| self.continues(id, *r)).max_by_key(|r| self.at(*r).reports().map(|r| r.offset))
        {
            return Some(successor);
        }
        fit.min_by_key(|r| {
            let (instance, replica) = (self.at(*r), self.at(*r).replica());
            // Old servers have no run id; they come last.
            let run_id = instance.run_id.as_ref();
            let never_linked = replica.link_down_ms == NEVER_LINKED;
            let rank = (replica.priority, Reverse(replica.offset), run_id.is_none(), run_id);
            (self.history_match(id, *r), never_linked, rank)
        })
    }

    /// The replica that the primary says it follows.
    pub(crate) fn followed_replica(&self, id: InstanceId) -> Option<InstanceId> {
        let primary = self.at(id).primary();
        let (host, port) = primary.follows.as_ref()?;
        let is_it = |r: &InstanceId| self.at(*r).addr.port == *port && self.is_host_of(&self.at(*r).addr, host);
        primary.replicas.iter().copied().find(is_it)
    }

    /// Whether the primary follows its own address. It is no member of a commit quorum, which repairs that by itself.
    pub(crate) fn follows_itself(&self, id: InstanceId) -> bool {
        let instance = self.at(id);
        let is_own =
            |(host, port): &(String, u16)| instance.addr.port == *port && self.is_host_of(&instance.addr, host);
        instance.primary().follows.as_ref().is_some_and(is_own) && !self.is_in_group(id)
    }

    /// The replica to which the primary has handed over by itself, if both say so and it is up.
    pub(crate) fn handed_over_to(&self, id: InstanceId) -> Option<InstanceId> {
        let taker = self.followed_replica(id)?;
        let (instance, link) = (self.at(taker), self.link(taker));
        let (reports, patience) = (&instance.replica().reports, self.periods.ping * PINGS);
        let is_primary = reports.role == Role::Primary && reports.at.is_some_and(|at| self.now <= at + patience);
        (is_primary && !instance.s_down && !link.disconnected() && !self.successor_lost_data(id, taker))
            .then_some(taker)
    }

    /// Whether a replica says that it is a primary, with a history that continues the primary's.
    fn continues(&self, id: InstanceId, replica: InstanceId) -> bool {
        let (reports, replid) = (&self.at(replica).replica().reports, &self.at(id).primary().reports.replid);
        reports.role == Role::Primary && replid.is_some() && reports.second_replid == *replid
    }

    fn history_match(&self, id: InstanceId, replica: InstanceId) -> HistoryMatch {
        let (ours, theirs) = (&self.at(id).primary().reports, &self.at(replica).replica().reports);
        // Where it left the primary's history before the end of that, it has something else.
        let goes_on =
            ours.replid.is_some() && ours.replid == theirs.second_replid && theirs.second_offset >= ours.offset;
        // A primary that has lost data tells a history that is older than that of any replica that still has it.
        if ours.replid == theirs.replid || goes_on || self.lost_its_data(id) {
            HistoryMatch::Same
        } else if ours.second_replid.is_some() && ours.second_replid == theirs.replid {
            HistoryMatch::Earlier
        } else {
            HistoryMatch::Other
        }
    }

    /// Whether no server is a primary or hears one: somebody has made the primary a replica of its own replica. None of them ever gets a link
    /// again, so that for how long they have had none tells nothing.
    fn nobody_leads(&self, id: InstanceId) -> bool {
        let primary = self.at(id).primary();
        let answers = self.now <= self.link(id).last_available + primary.down_after_ms;
        let is_lost = |role: Role, link_down_ms: u64| role == Role::Replica && link_down_ms > 0;
        let replicas = primary.replicas.iter().map(|r| self.at(*r)).filter(|r| !r.s_down);
        answers
            && is_lost(primary.reports.role, primary.link_down_ms)
            && replicas.map(|r| r.replica()).all(|r| is_lost(r.reports.role, r.link_down_ms))
    }

    /// Whether a replica is up, and has answered PING and INFO lately.
    pub(crate) fn is_responsive(&self, id: InstanceId, replica: InstanceId) -> bool {
        let (instance, link) = (self.at(replica), self.link(replica));
        let patience = if self.at(id).s_down { self.periods.ping * PINGS } else { self.periods.info * INFOS };
        !instance.s_down
            && !link.disconnected()
            && self.now <= link.last_available + self.periods.ping * PINGS
            && instance.replica().reports.at.is_some_and(|at| self.now <= at + patience)
    }

    fn is_fit(&self, id: InstanceId, replica: InstanceId) -> bool {
        self.is_responsive(id, replica)
            && self.at(replica).replica().priority != 0
            && self.has_best_data(id, replica)
            && !self.successor_lost_data(id, replica)
            && self.had_link_recently(id, replica)
    }

    /// Whether a replica lost its link not much earlier than the primary failed, or the length of that outage proves nothing.
    fn had_link_recently(&self, id: InstanceId, replica: InstanceId) -> bool {
        let primary = self.at(id);
        let down_for = if primary.s_down { self.now - self.link(id).last_available } else { 0 };
        let link_down_ms = self.at(replica).replica().link_down_ms;
        link_down_ms <= down_for + primary.primary().down_after_ms * DOWN_AFTERS
            || primary.s_down && (link_down_ms == NEVER_LINKED || self.nobody_leads(id))
    }
}
