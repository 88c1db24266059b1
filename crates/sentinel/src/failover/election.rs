//! Voting, and counting votes.
//!
//! An *epoch* is the number of one attempt at a failover. A sentinel gives at most one vote in each, to whoever asks
//! first. A candidate becomes the leader of its epoch with the votes of more than half of all known sentinels, and of
//! at least `quorum`. Two candidates cannot both have more than half, so an epoch has at most one leader.

use crate::api::LogLevel;
use crate::context::Context;
use crate::failover::attempts::Attempts;
use crate::view::View;
use crate::view::instance::InstanceId;
use crate::view::peer::Vote;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// What the votes say about this sentinel's candidacy.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Election {
    Won,
    Open,
    /// The votes that are still missing would not be enough.
    Lost,
}

/// Votes for `candidate` if this sentinel may, and returns its last vote. An answer with that vote must wait until the
/// epochs may be shown (`context/saving.rs`).
pub(super) fn vote(cx: &mut Context, attempts: &mut Attempts, id: InstanceId, epoch: u64, candidate: &str) -> Vote {
    let is_possible = cx.observe_epoch(id, epoch);
    if !is_possible {
        cx.log_refusal(format!("request for a vote in the impossible epoch {epoch}"));
        return Vote::default();
    }

    // There is one vote in each epoch, and none in a past epoch.
    if cx.view.primary(id).vote.epoch < epoch && cx.epochs.current() <= epoch {
        cx.view.primary_mut(id).vote = Vote { leader: Some(candidate.to_string()), epoch };
        cx.saving.epoch_changed();
        cx.emit_text(LogLevel::Warning, "+vote-for-leader", id, format!("{candidate} {epoch}"));
        if candidate != cx.my_id {
            give_way(cx, attempts, id);
        }
    }
    cx.view.primary(id).vote.clone()
}

/// Leaves the candidate that got the vote the time for its failover. While the primary is up, that failover is probably
/// manual. The wait is then short, so that it does not delay the answer to a real failure.
fn give_way(cx: &mut Context, attempts: &mut Attempts, id: InstanceId) {
    let timeout = cx.options_of(id).failover_timeout_ms * 2;
    let wait = if cx.view.is_down(id) { timeout } else { timeout.min(cx.periods.election_timeout) };
    attempts.give_way(cx.now, wait);
    cx.touch(id);
}

/// Casts this sentinel's own vote, and counts the votes for its candidacy. Its own counts once it is saved.
pub(super) fn count_votes(cx: &mut Context, attempts: &mut Attempts, id: InstanceId, epoch: u64) -> Election {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut may_still_vote = 0;
    for &peer in cx.view.primary(id).sentinels.values() {
        let opinion = &cx.view.peer(peer).opinion;
        if let Some(leader) = &opinion.vote().leader
            && opinion.vote().epoch == epoch
        {
            *counts.entry(leader).or_default() += 1;
        } else if !cx.view.is_down(peer) && !opinion.has_answered(epoch) {
            may_still_vote += 1;
        }
    }

    // A vote that is still free goes to the candidate with the most votes so far, or else to this sentinel.
    let favourite = counts.iter().max_by_key(|(_, count)| **count).map_or(cx.my_id.as_str(), |(leader, _)| leader);
    let favourite = favourite.to_string();
    let mut votes = counts.get(cx.my_id.as_str()).copied().unwrap_or(0);
    let own_vote = vote(cx, attempts, id, epoch, &favourite);
    if !cx.saving.may_show_epochs() {
        return Election::Open;
    }
    if own_vote.is_for(&cx.my_id, epoch) {
        votes += 1;
    }

    let needed = majority(&cx.view, id).max(cx.options_of(id).quorum as usize);
    if votes >= needed {
        Election::Won
    } else if votes + may_still_vote < needed {
        Election::Lost
    } else {
        Election::Open
    }
}

/// More than half of a primary's sentinels, this one included.
fn majority(view: &View, id: InstanceId) -> usize {
    let voters = view.primary(id).sentinels.len() + 1;
    voters / 2 + 1
}

/// Whether enough sentinels are up for a failover, in the words of `SENTINEL CKQUORUM`.
pub(crate) fn check_quorum(view: &View, id: InstanceId) -> Result<String, String> {
    let primary = view.primary(id);
    let usable = 1 + primary.sentinels.values().filter(|peer| !view.is_down(**peer)).count();

    let mut problems = Vec::new();
    if usable < primary.options.quorum as usize {
        problems.push("Not enough available Sentinels to reach the specified quorum for this master");
    }
    if usable < majority(view, id) {
        problems.push("Not enough available Sentinels to reach the majority and authorize a failover");
    }

    if problems.is_empty() {
        return Ok(format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached"));
    }
    Err(format!("NOQUORUM {usable} usable Sentinels. {}", problems.join(". ")))
}
