//! A shard that is a commit quorum. The group decides who is the primary and what it owns; the bus only spreads that.
//!
//! The group's record carries an ownership record (`view/ownership_record.rs`) that lists the shard's slots, so a winner has the last committed one whatever its view
//! says. Hence its claim is right, and needs no vote of other shards (`term.rs`). No claim on the bus takes a slot from it, unless the slot is
//! on its way to the claimant. Any other member serves no slot, deletes no key, takes no epoch, and stays in its shard.

mod copies;
mod refusals;
mod term;

pub use crate::view::ownership_record::{MigrationIntent, Step};

use crate::api::{Action, GroupOrder, GroupRole};
use crate::context::Context;
use crate::formats::sets::{difference, intersection};
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use crate::view::ownership_record::SlotOwnership;
use crate::view::{Open, View};
use alloc::boxed::Box;
use alloc::format;
use base::shard::ShardIntent;
use base::slots::SlotSet;
use refusals::Refusals;
use term::Term;

#[derive(Debug, Default)]
enum RoleState {
    #[default]
    Outside,
    /// With the moment at which it campaigns, once the bus has called the holder failed.
    Follower(Option<u64>),
    Leader(Box<Term>),
}

/// An ownership record whose commit somebody waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposalId {
    epoch: u64,
    number: u64,
}

/// What has become of a [`ProposalId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitStatus {
    /// A majority lacks the ownership record so far.
    Pending,
    /// A majority has the ownership record, and all writes before it.
    Committed,
    /// This node no longer leads, and does not know.
    Unknown,
}

/// This node's part in its shard's commit quorum, if the shard is one.
#[derive(Debug, Default)]
pub struct Group {
    state: RoleState,
    /// The last ownership record in the data.
    ownership: Option<SlotOwnership>,
    refusals: Refusals,
    /// See [`Data::forced_since`](crate::Data::forced_since).
    pub forced_since: u64,
}

impl Group {
    pub fn is_member(&self) -> bool {
        !matches!(self.state, RoleState::Outside)
    }

    /// Whether `FORCE` has founded the group again since this ownership record was written.
    fn is_overruled(&self, ownership: &SlotOwnership) -> bool {
        ownership.epoch < self.forced_since
    }

    pub fn is_follower(&self) -> bool {
        matches!(self.state, RoleState::Follower(_))
    }

    /// When this follower campaigns, if the bus has called the holder failed.
    pub fn campaigns_at(&self) -> Option<u64> {
        if let RoleState::Follower(moment) = self.state { moment } else { None }
    }

    pub fn set_campaigns_at(&mut self, moment: Option<u64>) {
        self.state = RoleState::Follower(moment);
    }

    /// The group's epoch and its primary, by the last ownership record in the data.
    pub fn recorded_holder(&self) -> Option<(u64, NodeId)> {
        let ownership = self.ownership.as_ref()?;

        // The bus may take the holder from before a `FORCE` for a primary for ever, and following it would leave the
        // forced one alone.
        if self.is_overruled(ownership) && !breaks(Mutant::FollowsAbandonedPrimary) {
            return None;
        }
        Some((ownership.epoch, ownership.holder))
    }

    fn term(&self) -> Option<&Term> {
        if let RoleState::Leader(term) = &self.state { Some(term) } else { None }
    }

    /// Whether this node leads a group, and its view has the ownership record's slots.
    pub fn is_serving(&self) -> bool {
        self.term().is_some_and(Term::is_serving)
    }

    /// Whether this node must not act as a primary, even if the bus takes it for one.
    pub fn is_passive(&self) -> bool {
        self.is_member() && !self.is_serving()
    }

    /// Whether the bus may make this node the replica of another, in its own shard or in a different one.
    pub fn may_follow(&self, is_my_shard: bool) -> bool {
        !self.is_member() || (is_my_shard && !self.is_serving())
    }

    /// The slots that a claim may show, if a group limits them.
    pub fn committed_slots(&self) -> Option<&SlotSet> {
        self.term().filter(|term| term.is_serving()).map(Term::committed_slots)
    }

    /// The last ownership record that this node has written, if it leads.
    pub fn last_proposal(&self) -> Option<ProposalId> {
        self.term().map(|term| ProposalId { epoch: term.epoch(), number: term.number() })
    }

    /// The epoch of the group in which this node serves.
    pub fn serving_epoch(&self) -> Option<u64> {
        self.term().filter(|term| term.is_serving()).map(Term::epoch)
    }

    fn last_ownership(&self) -> Option<&SlotOwnership> {
        self.term().map(Term::ownership).or(self.ownership.as_ref()).filter(|_| self.is_member())
    }

    /// The shard's slots by the last ownership record in the data.
    pub fn owned_slots(&self) -> Option<&SlotSet> {
        self.last_ownership().map(|ownership| &*ownership.slots)
    }

    /// Whether the shard is joining or leaving by that ownership record, which may have yet to commit.
    pub fn shard_intent(&self) -> ShardIntent {
        self.last_ownership().map_or(ShardIntent::Staying, |ownership| ownership.shard_intent)
    }

    /// The same for the operator. A leader shows only what is committed.
    pub fn shown_intent(&self) -> ShardIntent {
        self.term().map_or(self.shard_intent(), Term::shown_intent)
    }

    /// Whether the last ownership record says that the cluster has ever had a second shard.
    pub fn has_met_other_shard(&self) -> bool {
        self.last_ownership().is_some_and(|ownership| ownership.has_met_other_shard)
    }

    /// Whether the shard is on its way out, and so must not get a slot.
    pub fn refuses_slots(&self) -> bool {
        self.shard_intent().is_departing() && !breaks(Mutant::LeavingShardTakesSlots)
    }

    /// The intents of that ownership record, each with the name of its job.
    pub fn intents(&self) -> impl Iterator<Item = (&NodeId, &MigrationIntent)> {
        self.last_ownership().into_iter().flat_map(|ownership| &ownership.intents)
    }

    /// The slots of those with this step.
    pub fn slots_with_intent(&self, step: Step) -> SlotSet {
        self.last_ownership().map(|ownership| ownership.slots_with_intent(step)).unwrap_or_default()
    }

    /// The slots that take no write, because a target may have copies of their keys.
    pub fn frozen_slots(&self) -> impl Iterator<Item = u16> {
        self.term().into_iter().flat_map(Term::frozen_slots)
    }

    /// Whether the ownership record of [`propose_intent`] has yet to commit. The primary of a group that has ended waits for nothing.
    pub fn awaits(&self, proposal: Option<ProposalId>) -> bool {
        self.is_member() && proposal.is_some_and(|proposal| self.commit_status(proposal) != CommitStatus::Committed)
    }

    pub fn commit_status(&self, proposal: ProposalId) -> CommitStatus {
        match self.term().filter(|term| term.epoch() == proposal.epoch) {
            Some(term) if term.has_committed(proposal.number) => CommitStatus::Committed,
            Some(_) => CommitStatus::Pending,
            None => CommitStatus::Unknown,
        }
    }

    /// The slots that this primary has in its view, although the group may never get them.
    ///
    /// A member that does not serve claims all slots of its view, and a source would yield these to it. So they leave the
    /// view when the term ends, and they are never in the file, from which a restart takes the view.
    fn uncommitted_gains(&self, view: &View) -> SlotSet {
        match self.term() {
            Some(term) if term.is_serving() => intersection(&term.uncommitted_gains(), view.myself().slots()),
            Some(_) | None => SlotSet::default(),
        }
    }

    /// Changes a copy of the view to what the file has to say: the slots of a winner that waits for a save, and no
    /// uncommitted slot.
    pub fn amend(&self, view: &mut alloc::borrow::Cow<'_, View>) {
        if let Some((ownership, config_epoch)) = self.term().and_then(Term::unsaved) {
            ownership.install(view.to_mut(), config_epoch);
        }

        let gains = self.uncommitted_gains(view);
        if !gains.is_empty() && !breaks(Mutant::SavesUncommittedSlots) {
            view.to_mut().assign(&gains, None);
        }
    }
}

/// Runs a step of the term, which needs all of the context.
fn with_term<T>(cx: &mut Context, step: impl FnOnce(&mut Term, &mut Context) -> T) -> Option<T> {
    cx.group.term()?;
    let mut state = core::mem::replace(&mut cx.group.state, RoleState::Follower(None));
    let result = if let RoleState::Leader(term) = &mut state { Some(step(term, cx)) } else { None };
    cx.group.state = state;
    result
}

/// Writes an ownership record in which a job has this intent, or none. Its commit shows that this node still leads, and covers all writes so far.
pub fn propose_intent(cx: &mut Context, name: NodeId, intent: Option<MigrationIntent>) -> Option<ProposalId> {
    cx.group.serving_epoch()?;
    with_term(cx, |term, cx| term.propose_intent(cx, name, intent));
    cx.group.last_proposal()
}

/// Writes an ownership record in which the shard has this intent. This node serves.
pub fn propose_shard_intent(cx: &mut Context, intent: ShardIntent) {
    with_term(cx, |term, cx| term.propose_shard_intent(cx, intent));
}

/// Writes the ownership record that has to commit before keys of a migrating slot leave (`copies.rs`).
pub fn begin_copy(cx: &mut Context, slot: u16) -> Option<ProposalId> {
    let epoch = cx.group.serving_epoch()?;
    let number = with_term(cx, |term, cx| term.begin_copy(cx, slot))??;
    Some(ProposalId { epoch, number })
}

/// The `MIGRATE` of this proposal has ended. In a later term its slot is frozen anyway.
pub fn end_copy(cx: &mut Context, proposal: ProposalId, slot: u16, is_sure: bool) {
    if cx.group.serving_epoch() == Some(proposal.epoch) {
        with_term(cx, |term, cx| term.end_copy(cx, slot, is_sure));
    }
}

/// The last record in the data has this ownership record.
pub fn observe_ownership(cx: &mut Context, text: Option<&str>) {
    cx.group.ownership = text.and_then(SlotOwnership::parse);
    if text.is_some() && cx.group.ownership.is_none() {
        cx.warn("The ownership of slots in the record of the commit quorum is malformed, and is ignored.");
    }
}

/// Warns of the loaded keys that are older than the shard, as in a group that has restarted in cluster mode.
pub fn warn_of_keys_without_slot(cx: &mut Context, slots_with_keys: &SlotSet) {
    let recorded = cx.group.ownership.as_ref().map(SlotOwnership::ever_held).unwrap_or_default();
    let stray = difference(&difference(slots_with_keys, &recorded), cx.view.head_of(cx.view.myself()).slots());
    if cx.group.is_member() && !stray.is_empty() {
        cx.warn(format!(
            "This shard has keys in {} slots that it has never owned. It keeps them, but no client reaches them, \
             and a move of such a slot into this shard can delete them. `rekindle backup` saves them.",
            stray.len()
        ));
    }
}

/// The node's place in a group has changed.
pub fn observe_role(cx: &mut Context, group_role: Option<GroupRole>) {
    let gains = cx.group.uncommitted_gains(&cx.view);
    match (&mut cx.group.state, group_role) {
        (RoleState::Outside, None) | (RoleState::Follower(_), Some(GroupRole::Follower)) => {}
        (RoleState::Leader(term), Some(GroupRole::Leader { epoch, committed })) if term.epoch() == epoch => {
            term.see_commit(committed);
        }
        (state, group_role) => {
            if matches!(state, RoleState::Leader(term) if term.unsaved().is_some()) {
                // The file may already name this node as primary.
                cx.view.touch();
            }
            if group_role.is_some() {
                cx.view.assign(&gains, None);
            }
            cx.group.state = match group_role {
                None => RoleState::Outside,
                Some(GroupRole::Follower) => RoleState::Follower(None),
                Some(GroupRole::Leader { epoch, .. }) => {
                    let inherited = cx.group.ownership.clone();
                    RoleState::Leader(Box::new(Term::new(cx, epoch, inherited.as_ref())))
                }
            };
        }
    }

    // The file may now have the slots that it has left out.
    if !gains.is_empty() && gains != cx.group.uncommitted_gains(&cx.view) {
        cx.view.touch();
    }
}

/// An operator takes this node out of its shard.
pub fn leave(cx: &mut Context) {
    if cx.group.is_member() {
        cx.group = Group::default();
        cx.has_left_group = true;
        let founds_anew = cx.view.myself().is_primary();
        cx.actions.push_back(Action::Group(GroupOrder::Leave { founds_anew }));
    }
}

/// Rule 62: leaving removes the voter file, but an old snapshot or `quorum-group` may still name the group at the next
/// start. `nodes.conf` tells whether the node has left, unless the node `is_new`.
pub fn leave_again(cx: &mut Context, is_new: bool, has_record: bool) {
    let myself = cx.view.myself();
    let has_left = match &cx.group.ownership {
        Some(ownership) => !is_new && ownership.shard != myself.shard,
        None => !has_record && myself.is_primary() && myself.slots().is_empty(),
    };

    if has_left && !breaks(Mutant::RejoinsAfterReset) {
        cx.has_foreign_data = myself.is_replica();
        leave(cx);
    }
}

/// The part of a claim that this node does not accept because its group owns the slots.
pub fn refused(cx: &mut Context, claimant: NodeId, epoch: u64, slots: &SlotSet) -> SlotSet {
    if breaks(Mutant::YieldsOwnedSlots) {
        return SlotSet::default();
    }
    if !cx.group.is_serving() {
        return SlotSet::default();
    }
    let (view, myself) = (&cx.view, cx.view.myself());
    let is_on_its_way = |slot: &u16| matches!(view.open(*slot), Some(Open::MigratingTo(target)) if view.node(target).shard == view.node(claimant).shard);
    let contested = intersection(slots, myself.slots());
    let kept = difference(&contested, &view.migrating().map(|(slot, _)| slot).filter(is_on_its_way).collect());
    // Granted slots stay until the target has answered, but are not fought for.
    if !difference(&kept, &cx.group.slots_with_intent(Step::Granted)).is_empty()
        && epoch >= myself.epoch
        && let RoleState::Leader(term) = &mut cx.group.state
    {
        term.see_challenge();
    }
    kept
}

/// Brings a winner to the point where it serves.
pub fn begin_term(cx: &mut Context) {
    with_term(cx, Term::begin_term);
}

/// Writes what the other parts have changed into an ownership record, and answers challenges.
pub fn propose_changes(cx: &mut Context) {
    with_term(cx, Term::maintain_term);
}
