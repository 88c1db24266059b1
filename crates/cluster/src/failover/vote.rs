//! A primary's part in an election: at most one vote in each epoch, which leaves only when it is saved.

use crate::api::LinkId;
use crate::context::Context;
use crate::formats::sets::{difference, overlap};
use crate::formats::wire::{Body, Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::ownership::claims;
use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use base::slots::SlotSet;
use core::fmt;

#[derive(Clone, Copy, Debug)]
enum Denial {
    OldEpoch(u64),
    HasVoted,
    NoPrimary,
    PrimaryIsUp,
    VotedForSibling,
    VotedForRival(NodeId),
    NewerOwner(NodeId),
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OldEpoch(current) => write!(f, "the current epoch is {current}"),
            Self::HasVoted => f.write_str("already voted for this epoch"),
            Self::NoPrimary => f.write_str("it is not known as a replica of the primary that it names"),
            Self::PrimaryIsUp => f.write_str("its primary is up"),
            Self::VotedForSibling => f.write_str("another replica of its primary has just got the vote"),
            Self::VotedForRival(id) => write!(f, "node {id} has just got the vote for some of its slots"),
            Self::NewerOwner(id) => write!(f, "node {id} has some of its slots with a greater epoch"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct PendingVote {
    candidate: NodeId,
    /// The link that the request came on. The vote follows any UPDATE that was sent there.
    link: LinkId,
    epoch: u64,
    revision: u64,
}

impl PendingVote {
    /// A vote leaves only when it is saved, so that a restart cannot forget it.
    fn may_leave(&self, cx: &Context) -> bool {
        if breaks(Mutant::VotesBeforeSave) {
            return true;
        }
        cx.saving.has(self.revision)
    }
}

/// The claim of a candidate that has got this node's vote, and may have won with it.
#[derive(Debug)]
struct BackedClaim {
    candidate: NodeId,
    primary: NodeId,
    slots: Box<SlotSet>,
    until: u64,
}

impl BackedClaim {
    /// Once this node has heard of a winner, that one's epoch decides.
    fn is_undecided(&self, cx: &Context) -> bool {
        let is_candidate = cx.view.get(self.candidate).is_some_and(|node| node.primary() == Some(self.primary));
        let has_primary = cx.view.get(self.primary).is_some_and(|node| node.is_primary());
        cx.now() < self.until && is_candidate && has_primary
    }

    /// Whether a replica of another shard asks for some of the same slots, as both ends of a move may.
    fn rivals(&self, request: &Header) -> bool {
        let is_same_shard = request.primary == Some(self.primary) || request.primary == Some(self.candidate);
        !is_same_shard && overlap(&self.slots, &request.slots)
    }
}

#[derive(Debug, Default)]
pub struct Voter {
    unsaved: Vec<PendingVote>,
    backed: Vec<BackedClaim>,
}

impl Voter {
    /// `has_resigned` says that this primary wants one of its own replicas to take over.
    pub fn read_request(&mut self, cx: &mut Context, link: LinkId, request: &Header, has_resigned: bool) {
        if !cx.view.myself().is_voter() {
            return;
        }
        let (candidate, epoch) = (request.sender, request.current_epoch);
        self.backed.retain(|claim| claim.is_undecided(cx));
        match check_request(cx, request, &self.backed, has_resigned) {
            Ok(primary) => {
                // A candidate that has missed its primary's last slots would leave them without a server.
                if !difference(&cx.view.node(primary).owned.claimed(), &request.slots).is_empty() {
                    claims::send_update(cx, link, primary);
                }
                cx.view.record_vote();
                // A repeated vote does not prolong the favour, or two candidates could each hold their voters for ever.
                if recent_candidate(cx, primary) != Some(candidate) {
                    cx.view.contact(primary).last_vote = Some((candidate, cx.now()));
                }
                self.back(cx, primary, request);
                cx.saving.hurry();
                self.unsaved.push(PendingVote { candidate, link, epoch, revision: cx.view.revision() });
            }
            Err(denial) => {
                cx.warn(format!("Failover auth denied to {} for epoch {epoch}: {denial}", cx.name(candidate)));
                if let Denial::NewerOwner(owner) = denial {
                    claims::send_update(cx, link, owner);
                }
            }
        }
    }

    /// Notes the claim that gets a vote. A repeated vote does not prolong its time either.
    fn back(&mut self, cx: &Context, primary: NodeId, request: &Header) {
        let earlier = self.backed.extract_if(.., |claim| claim.candidate == request.sender).last();
        let until = earlier.map_or(cx.now() + 2 * cx.node_timeout(), |claim| claim.until);
        self.backed.push(BackedClaim {
            candidate: request.sender,
            primary,
            slots: Box::new(request.slots.clone()),
            until,
        });
    }

    /// A save of this revision has failed.
    pub fn lose_votes(&mut self, revision: u64) {
        self.unsaved.retain(|vote| vote.revision > revision);
    }

    pub fn send_saved_votes(&mut self, cx: &mut Context) {
        for vote in self.unsaved.extract_if(.., |vote| vote.may_leave(cx)).collect::<Vec<_>>() {
            let Some(candidate) = cx.view.get(vote.candidate) else { continue };
            let link = cx.links.get(vote.link).map(|_| vote.link).or(cx.link_to(candidate));
            cx.notice(format!("Failover auth granted to {} for epoch {}", candidate.name(), vote.epoch));
            // With a later epoch in the header, the candidate would count the vote in a later election.
            let header = Header { current_epoch: vote.epoch, ..cx.header() };
            cx.send_with(link.as_slice(), Some(&header), &Body::Vote);
        }
    }
}

/// Returns the primary that the candidate may replace.
fn check_request(cx: &Context, request: &Header, backed: &[BackedClaim], has_resigned: bool) -> Result<NodeId, Denial> {
    let current = cx.view.current_epoch();
    if request.current_epoch < current {
        return Err(Denial::OldEpoch(current));
    }
    if has_voted(cx) {
        return Err(Denial::HasVoted);
    }
    if let Some(owner) = newer_owner(cx, request) {
        return Err(Denial::NewerOwner(owner));
    }
    // The first winner serves at once, and would lose its writes to the second one's greater epoch.
    if let Some(claim) = backed.iter().find(|claim| claim.rivals(request))
        && !breaks(Mutant::VotesForRivalClaims)
    {
        return Err(Denial::VotedForRival(claim.candidate));
    }
    let primary = cx.view.node(request.sender).primary().filter(|&id| request.primary == Some(id));
    let primary = cx.view.node(primary.ok_or(Denial::NoPrimary)?);
    if request.forces_vote {
        return Ok(primary.id);
    }
    if !(primary.is_failed() || (has_resigned && primary.id == cx.view.me())) {
        return Err(Denial::PrimaryIsUp);
    }
    // A second winner would replace the first and lose its writes.
    if recent_candidate(cx, primary.id).is_some_and(|id| id != request.sender) {
        return Err(Denial::VotedForSibling);
    }
    Ok(primary.id)
}

/// Whether this node has given its one vote of the current epoch.
fn has_voted(cx: &Context) -> bool {
    if breaks(Mutant::VotesTwice) {
        return false;
    }
    cx.view.last_vote_epoch() >= cx.view.current_epoch()
}

/// A primary that has some of the slots in the request with a greater epoch.
fn newer_owner(cx: &Context, request: &Header) -> Option<NodeId> {
    if breaks(Mutant::VotesForStaleClaim) {
        return None;
    }
    claims::newer_owner(cx, &request.slots, request.config_epoch, request.sender)
}

/// The replica of this primary that has recently got this node's vote.
fn recent_candidate(cx: &Context, primary: NodeId) -> Option<NodeId> {
    let (id, at) = cx.view.node(primary).contact.last_vote?;
    (cx.now() < at + 2 * cx.node_timeout()).then_some(id)
}
