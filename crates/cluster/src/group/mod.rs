//! A shard that is a commit quorum. The group decides who is the primary and what it owns; the bus only spreads that.
//!
//! The group's record carries a deed (`deed.rs`) that lists the shard's slots, so a winner has the last committed one whatever its view
//! says. Hence its claim is right, and needs no vote of other shards (`term.rs`). No claim on the bus takes a slot from it, unless the slot is
//! on its way to the claimant. Any other member serves no slot, deletes no key, takes no epoch, and stays in its shard.

mod copies;
mod deed;
mod term;

pub use deed::{Pledge, Step, fuzz};

use crate::api::{Action, GroupOrder, PrimaryLink, Seat, Successor};
use crate::claims;
use crate::context::Context;
use crate::election::{self, Mode};
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::sets::{difference, intersection};
use crate::view::{Open, View};
use crate::wire::{Body, NodeId};
use alloc::boxed::Box;
use alloc::format;
use base::slots::SlotSet;
use deed::Deed;
use term::Term;

#[derive(Debug, Default)]
enum Part {
    #[default]
    Outside,
    /// With the moment at which it stands, once the bus has called the holder failed.
    Follower(Option<u64>),
    Leader(Box<Term>),
}

/// A deed whose commit somebody waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    epoch: u64,
    number: u64,
}

/// What has become of a [`Ticket`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// A majority lacks the deed so far.
    Pending,
    /// A majority has the deed, and all writes before it.
    Committed,
    /// This node no longer leads, and does not know.
    InDoubt,
}

/// See the module's description.
#[derive(Debug, Default)]
pub struct Group {
    part: Part,
    /// The last deed in the data.
    deed: Option<Deed>,
}

impl Group {
    pub fn is_member(&self) -> bool {
        !matches!(self.part, Part::Outside)
    }

    fn term(&self) -> Option<&Term> {
        if let Part::Leader(term) = &self.part { Some(term) } else { None }
    }

    /// Whether this node leads a group, and its view has the deed's slots.
    pub fn is_serving(&self) -> bool {
        self.term().is_some_and(Term::is_serving)
    }

    /// Whether this node must not act as a primary, even if the bus takes it for one.
    pub fn stands_back(&self) -> bool {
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

    /// The last deed that this node has written, if it leads.
    pub fn ticket(&self) -> Option<Ticket> {
        self.term().map(|term| Ticket { epoch: term.epoch(), number: term.number() })
    }

    /// The epoch of the group in which this node serves.
    pub fn office(&self) -> Option<u64> {
        self.term().filter(|term| term.is_serving()).map(Term::epoch)
    }

    fn last_deed(&self) -> Option<&Deed> {
        self.term().map(Term::deed).or(self.deed.as_ref()).filter(|_| self.is_member())
    }

    /// The shard's slots by the last deed in the data.
    pub fn deeded_slots(&self) -> Option<&SlotSet> {
        self.last_deed().map(|deed| &*deed.slots)
    }

    /// The pledges of that deed, each with the name of its job.
    pub fn pledges(&self) -> impl Iterator<Item = (&NodeId, &Pledge)> {
        self.last_deed().into_iter().flat_map(|deed| &deed.pledges)
    }

    /// The slots of those with this step.
    pub fn pledged(&self, step: Step) -> SlotSet {
        self.last_deed().map(|deed| deed.pledged(step)).unwrap_or_default()
    }

    /// The slots that take no write, because a target may have copies of their keys.
    pub fn slots_in_doubt(&self) -> impl Iterator<Item = u16> {
        self.term().into_iter().flat_map(Term::slots_in_doubt)
    }

    /// Whether the deed of [`pledge`] has yet to commit. The primary of a group that has ended waits for nothing.
    pub fn awaits(&self, ticket: Option<Ticket>) -> bool {
        self.is_member() && ticket.is_some_and(|ticket| self.fate_of(ticket) != Fate::Committed)
    }

    pub fn fate_of(&self, ticket: Ticket) -> Fate {
        match self.term().filter(|term| term.epoch() == ticket.epoch) {
            Some(term) if term.has_committed(ticket.number) => Fate::Committed,
            Some(_) => Fate::Pending,
            None => Fate::InDoubt,
        }
    }

    /// Changes a copy of the view to what the file has to say, if a winner waits for a save.
    pub fn amend(&self, view: &mut alloc::borrow::Cow<'_, View>) {
        if let Some((deed, config_epoch)) = self.term().and_then(Term::unsaved) {
            deed.install(view.to_mut(), config_epoch);
        }
    }
}

/// Runs a step of the term, which needs all of the context.
fn with_term<T>(cx: &mut Context, step: impl FnOnce(&mut Term, &mut Context) -> T) -> Option<T> {
    cx.group.term()?;
    let mut part = core::mem::replace(&mut cx.group.part, Part::Follower(None));
    let result = if let Part::Leader(term) = &mut part { Some(step(term, cx)) } else { None };
    cx.group.part = part;
    result
}

/// Writes a deed in which a job has this pledge, or none. Its commit shows that this node still leads, and covers all writes so far.
pub fn pledge(cx: &mut Context, name: NodeId, pledge: Option<Pledge>) -> Option<Ticket> {
    cx.group.office()?;
    with_term(cx, |term, cx| term.pledge(cx, name, pledge));
    cx.group.ticket()
}

/// Writes the deed that has to commit before keys of a migrating slot leave (`copies.rs`).
pub fn begin_copy(cx: &mut Context, slot: u16) -> Option<Ticket> {
    let epoch = cx.group.office()?;
    let number = with_term(cx, |term, cx| term.begin_copy(cx, slot))??;
    Some(Ticket { epoch, number })
}

/// The `MIGRATE` of this ticket has ended. In a later term its slot is in doubt anyway.
pub fn end_copy(cx: &mut Context, ticket: Ticket, slot: u16, is_sure: bool) {
    if cx.group.office() == Some(ticket.epoch) {
        with_term(cx, |term, cx| term.end_copy(cx, slot, is_sure));
    }
}

/// The last record in the data has this deed.
pub fn take_deed(cx: &mut Context, text: Option<&str>) {
    cx.group.deed = text.and_then(Deed::parse);
    if text.is_some() && cx.group.deed.is_none() {
        cx.warn("The deed in the record of the commit quorum is malformed, and is ignored.");
    }
}

/// The node's place in a group has changed.
pub fn take_seat(cx: &mut Context, seat: Option<Seat>) {
    match (&mut cx.group.part, seat) {
        (Part::Outside, None) | (Part::Follower(_), Some(Seat::Follows)) => {}
        (Part::Leader(term), Some(Seat::Leads { epoch, committed })) if term.epoch() == epoch => {
            term.see_commit(committed);
        }
        (part, seat) => {
            if matches!(part, Part::Leader(term) if term.unsaved().is_some()) {
                // The file may already name this node as primary.
                cx.view.touch();
            }
            // Its claim has no limit from now on, and a source would yield a slot to it that the group may never get.
            if let (Part::Leader(term), Some(_)) = (&*part, seat)
                && term.is_serving()
            {
                cx.view.assign(&intersection(&term.uncommitted_gains(), cx.view.myself().slots()), None);
            }
            cx.group.part = match seat {
                None => Part::Outside,
                Some(Seat::Follows) => Part::Follower(None),
                Some(Seat::Leads { epoch, .. }) => {
                    let inherited = cx.group.deed.clone();
                    Part::Leader(Box::new(Term::begin(cx, epoch, inherited.as_ref())))
                }
            };
        }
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

/// The part of a claim that this node does not accept because its group owns the slots.
pub fn refused(cx: &mut Context, claimant: NodeId, epoch: u64, slots: &SlotSet) -> SlotSet {
    if !cx.group.is_serving() || breaks(Mutant::YieldsDeededSlots) {
        return SlotSet::default();
    }
    let (view, myself) = (&cx.view, cx.view.myself());
    let is_on_its_way = |slot: &u16| matches!(view.open(*slot), Some(Open::MigratingTo(target)) if view.node(target).shard == view.node(claimant).shard);
    let contested = intersection(slots, myself.slots());
    let kept = difference(&contested, &view.migrating().map(|(slot, _)| slot).filter(is_on_its_way).collect());
    // Granted slots stay until the target has answered, but are not fought for.
    if !difference(&kept, &cx.group.pledged(Step::Granted)).is_empty()
        && epoch >= myself.epoch
        && let Part::Leader(term) = &mut cx.group.part
    {
        term.see_challenge();
    }
    kept
}

/// `CLUSTER FAILOVER` on a member that is a replica. No mode skips the group's election.
pub fn start_failover(cx: &mut Context, mode: Mode) {
    match mode {
        Mode::Plain => {
            cx.notice("Manual failover user request accepted.");
            let primary = cx.view.myself().primary();
            cx.send(&cx.links_to(|node| Some(node.id) == primary), &Body::StartFailover);
        }
        Mode::Force | Mode::Takeover => {
            cx.notice("Forced failover user request accepted: standing for election in the commit quorum.");
            cx.actions.push_back(Action::Group(GroupOrder::Stand { against: None }));
        }
    }
}

/// A replica has sent MFSTART.
pub fn hand_over(cx: &mut Context, replica: NodeId) {
    cx.notice(format!("Manual failover requested by replica {}.", cx.name(replica)));
    let endpoint = &cx.view.node(replica).endpoint;
    let hosts = endpoint.host.map(|host| format!("{host}")).into_iter().chain([endpoint.hostname.clone()]).collect();
    let port = if cx.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
    let (to, timeout_ms) = (Some(Successor { hosts, port }), cx.manual_failover_timeout());
    cx.actions.push_back(Action::Group(GroupOrder::HandOver { to, timeout_ms }));
}

/// The steps that may change this node's role on the bus. They come before the other parts.
pub fn settle_role(cx: &mut Context) {
    with_term(cx, Term::take_office);
    let Part::Follower(stands_at) = cx.group.part else { return };
    let deed = cx.group.deed.as_ref().filter(|deed| deed.holder != cx.view.me());
    let holder = deed.and_then(|deed| Some((deed.epoch, cx.view.member(deed.holder)?)));
    let Some((epoch, holder, is_failed)) =
        holder.filter(|(_, node)| node.is_primary()).map(|(epoch, node)| (epoch, node.id, Node::is_failed(node)))
    else {
        return cx.group.part = Part::Follower(None);
    };
    // Without a link the deed may be an old one.
    if cx.primary_link == PrimaryLink::Up && cx.view.myself().primary() != Some(holder) {
        cx.notice(format!("Following node {}, which leads the commit quorum of this shard.", cx.name(holder)));
        claims::follow(cx, holder, true);
    }
    // Voters that miss their primary elect another by themselves, and get time for that. This is for a primary that only the other
    // shards miss.
    let mut stands_at =
        is_failed.then(|| stands_at.unwrap_or_else(|| cx.now() + election::turn_after_others(cx, holder)));
    if let Some(at) = stands_at.as_mut().filter(|at| cx.is_due(**at)) {
        cx.actions.push_back(Action::Group(GroupOrder::Stand { against: Some(epoch) }));
        *at = cx.now() + 2 * cx.node_timeout();
        cx.is_due(*at);
    }
    cx.group.part = Part::Follower(stands_at);
}

/// Writes what the other parts have changed into a deed, and answers challenges.
pub fn settle_deed(cx: &mut Context) {
    with_term(cx, Term::keep_office);
}
