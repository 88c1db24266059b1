//! What the primary of a group does on the bus during one of the group's epochs.
//!
//! ```text
//!   Elected ─────────────────► Saving ─────────────────────► Serving ◄─┐ a greater claim: it commits a record
//!   until its record commits     until the file has its slots         └──┘ again, and takes a greater epoch
//! ```

use super::copies::Copies;
use crate::api::{Action, GroupOrder};
use crate::context::Context;
use crate::formats::sets::{difference, intersection, union};
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use crate::view::ownership_record::{MigrationIntent, SlotOwnership, Step};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use base::shard::ShardIntent;
use base::slots::SlotSet;

/// The least time between two new epochs. Two shards can both have a slot only by an operator's commands, and then neither yields.
const DEFENCE_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Elected,
    /// `FORCE` has founded the group again. The node shows its claim before any commit, since its voters may have yet to join it.
    Forced,
    Saving {
        config_epoch: u64,
        revision: u64,
    },
    Serving,
}

/// A claim that would displace this primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Challenge {
    Heard,
    /// The commit of the ownership record with this number shows that this node still led after it had heard the claim.
    Proving(u64),
}

#[derive(Debug)]
pub struct Term {
    stage: Stage,
    /// The last ownership record that was written, and its number.
    ownership: SlotOwnership,
    number: u64,
    committed: u64,
    /// The slots of the last ownership record that is known to be committed, without those that it has granted.
    committed_slots: Box<SlotSet>,
    /// The shard's intent in that record, once this term has committed one.
    committed_intent: Option<ShardIntent>,
    copies: Copies,
    /// The slots that the shard had given up before this term, while this node has not heard of their next owner.
    unclaimed: Option<Box<SlotSet>>,
    challenge: Option<Challenge>,
    defends_at: u64,
    hands_over_at: u64,
    /// The revision of the view that the ownership record was last compared with.
    seen_revision: u64,
}

impl Term {
    /// This node has won `epoch`. `inherited` is the last ownership record in its data; a group that was just founded has none.
    pub fn new(cx: &mut Context, epoch: u64, inherited: Option<&SlotOwnership>) -> Self {
        let own = SlotOwnership::of(&cx.view, epoch);
        let inherited = Self::binding_record(inherited);
        let stage = match inherited {
            Some(ownership) if cx.group.is_overruled(ownership) => Stage::Forced,
            Some(_) => Stage::Elected,
            // The founder keeps serving, with the claim that it has shown so far.
            None if cx.view.myself().is_primary() && epoch == 1 => Stage::Serving,
            None => Stage::Forced,
        };

        let mut ownership = inherited.cloned().unwrap_or(own);
        ownership.epoch = epoch;
        ownership.holder = cx.view.me();
        if stage == Stage::Forced && inherited.is_some() {
            ownership.catch_up_with(&cx.view);
        }
        let mut term = Self {
            stage,
            committed_slots: Box::new(difference(&ownership.slots, &ownership.slots_with_intent(Step::Granted))),
            committed_intent: None,
            copies: Copies::inherit(&ownership.copied),
            unclaimed: None,
            ownership,
            number: 0,
            committed: 0,
            challenge: None,
            defends_at: 0,
            hands_over_at: cx.now() + cx.group.refusals.pause_ms(cx.now()),
            seen_revision: 0,
        };
        term.write(cx);
        term
    }

    /// The ownership record that overrules the view of a winner: any that it has inherited.
    fn binding_record(inherited: Option<&SlotOwnership>) -> Option<&SlotOwnership> {
        if breaks(Mutant::TrustsViewOverOwnership) {
            return None;
        }
        inherited
    }

    pub fn epoch(&self) -> u64 {
        self.ownership.epoch
    }

    pub fn is_serving(&self) -> bool {
        self.stage == Stage::Serving
    }

    /// The last ownership record that was written.
    pub fn ownership(&self) -> &SlotOwnership {
        &self.ownership
    }

    /// The number of the last ownership record that was written.
    pub fn number(&self) -> u64 {
        self.number
    }

    pub fn has_committed(&self, number: u64) -> bool {
        self.committed >= number
    }

    pub fn committed_slots(&self) -> &SlotSet {
        &self.committed_slots
    }

    /// The shard's intent as far as no failover can change it. `Left` lets the cluster forget the shard, so an inherited
    /// one counts only after a commit.
    pub fn shown_intent(&self) -> ShardIntent {
        match (self.committed_intent, self.ownership.shard_intent) {
            (Some(intent), _) => intent,
            (None, ShardIntent::Left) => ShardIntent::Leaving,
            (None, inherited @ (ShardIntent::Staying | ShardIntent::Joining | ShardIntent::Leaving)) => inherited,
        }
    }

    /// The slots that only uncommitted ownership records have added.
    pub fn uncommitted_gains(&self) -> SlotSet {
        difference(
            &difference(&self.ownership.slots, &self.committed_slots),
            &self.ownership.slots_with_intent(Step::Granted),
        )
    }

    /// The ownership record and the config epoch that the file has to show before this node acts on them.
    pub fn unsaved(&self) -> Option<(&SlotOwnership, u64)> {
        if let Stage::Saving { config_epoch, .. } = self.stage { Some((&self.ownership, config_epoch)) } else { None }
    }

    pub fn see_commit(&mut self, number: u64) {
        self.committed = number;
        if number == self.number {
            *self.committed_slots = difference(&self.ownership.slots, &self.ownership.slots_with_intent(Step::Granted));
            self.committed_intent = Some(self.ownership.shard_intent);
        }
    }

    pub fn see_challenge(&mut self) {
        self.challenge.get_or_insert(Challenge::Heard);
    }

    /// Appends the ownership record to the stream. Its commit implies that of all earlier writes.
    pub fn write(&mut self, cx: &mut Context) -> u64 {
        self.number += 1;
        let (epoch, number, ownership) = (self.epoch(), self.number, self.ownership.to_string());
        cx.actions.push_back(Action::Group(GroupOrder::Record { epoch, number, ownership }));
        number
    }

    /// The ownership record with what has changed in the view.
    fn amended(&self, cx: &Context) -> SlotOwnership {
        let mut ownership = SlotOwnership::of(&cx.view, self.epoch());
        ownership.intents = self.ownership.intents.clone();
        ownership.shard_intent = self.ownership.shard_intent;
        ownership.has_met_other_shard = self.ownership.has_met_other_shard || knows_other_shard(cx);
        ownership.copied = self.copies.listed();
        ownership.remember(&union(&self.ownership.ever_held(), cx.view.moving()));
        ownership
    }

    /// Writes one ownership record with both the changes of the view and the job's new intent.
    pub fn propose_intent(&mut self, cx: &mut Context, name: NodeId, intent: Option<MigrationIntent>) {
        self.ownership = self.amended(cx);
        self.ownership.intents.remove(&name);
        self.ownership.intents.extend(intent.map(|intent| (name, intent)));
        self.write(cx);
    }

    /// Writes one ownership record with both the changes of the view and the shard's new intent.
    pub fn propose_shard_intent(&mut self, cx: &mut Context, intent: ShardIntent) {
        self.ownership = self.amended(cx);
        self.ownership.shard_intent = intent;
        self.write(cx);
    }

    /// The slots that take no write, because a target may have copies of their keys.
    pub fn frozen_slots(&self) -> impl Iterator<Item = u16> {
        self.copies.frozen().iter().copied()
    }

    /// Writes an ownership record that lists the slot, unless no `MIGRATE` may begin in it.
    pub fn begin_copy(&mut self, cx: &mut Context, slot: u16) -> Option<u64> {
        self.copies.begin(&cx.view, slot).then(|| {
            self.ownership = self.amended(cx);
            self.write(cx)
        })
    }

    pub fn end_copy(&mut self, cx: &mut Context, slot: u16, is_sure: bool) {
        if self.copies.end(&cx.view, slot, is_sure) {
            cx.view.touch_topology();
            warn_of_frozen_slot(cx, slot);
        }
        self.write_changes(cx);
    }

    fn write_changes(&mut self, cx: &mut Context) {
        let ownership = self.amended(cx);
        if ownership != self.ownership {
            self.ownership = ownership;
            self.write(cx);
        }
    }

    /// Brings a winner to the point where it serves.
    pub fn begin_term(&mut self, cx: &mut Context) {
        let may_claim =
            self.stage == Stage::Forced || (self.stage == Stage::Elected && self.has_committed(self.number));
        if may_claim && !cx.has_met_nobody() {
            cx.saving.hurry();
            self.stage = Stage::Saving { config_epoch: cx.view.next_epoch(), revision: cx.view.touch() };
        }
        if let Stage::Saving { config_epoch, revision } = self.stage
            && cx.saving.has(revision)
        {
            cx.notice(format!(
                "Failover completed: this node leads the commit quorum of its shard, with configEpoch {config_epoch}."
            ));
            self.ownership.install(&mut cx.view, config_epoch);
            self.stage = Stage::Serving;
            cx.elected_epoch = Some(config_epoch);
            self.copies.follow(&cx.view);
            for slot in self.frozen_slots() {
                warn_of_frozen_slot(cx, slot);
            }
            self.note_departed_slots(cx);
        }
    }

    /// An earlier primary may have stopped before it had deleted the keys of slots that it gave away.
    fn note_departed_slots(&mut self, cx: &mut Context) {
        let foreign = self.foreign_slots(cx);

        // A record from the files of an earlier release has no former slots, but this node may have seen them go.
        let held = union(&self.ownership.ever_held(), &cx.departed.take().unwrap_or_default());
        cx.departed = Some(intersection(&foreign, &held));
        self.unclaimed = Some(Box::new(difference(&held, &foreign)));
        self.note_late_claims(cx);
    }

    /// The keys of a slot that the shard has given up go only when another shard has it, since they may be the only ones.
    fn note_late_claims(&mut self, cx: &mut Context) {
        let Some(unclaimed) = self.unclaimed.take() else { return };
        if breaks(Mutant::SweepsOnlyAtElection) {
            return;
        }

        // A move or an open slot decides by itself what becomes of its keys.
        let in_use = union(&self.ownership.in_use(), cx.view.moving());
        let unclaimed = difference(&unclaimed, &in_use);
        let claimed = intersection(&unclaimed, &self.foreign_slots(cx));
        if !claimed.is_empty() {
            cx.departed = Some(union(&cx.departed.take().unwrap_or_default(), &claimed));
        }

        let rest = difference(&unclaimed, &claimed);
        self.unclaimed = (!rest.is_empty()).then(|| Box::new(rest));
    }

    fn foreign_slots(&self, cx: &Context) -> SlotSet {
        let others = cx.view.voters().filter(|node| node.id != cx.view.me() && node.shard != self.ownership.shard);
        others.fold(SlotSet::default(), |all, node| union(&all, node.slots()))
    }

    /// Follows all other parts, so that the ownership record has their changes before the driver hears of them.
    pub fn maintain_term(&mut self, cx: &mut Context) {
        self.hand_over_if_unable(cx);
        if !self.is_serving() {
            return;
        }
        if self.seen_revision != cx.view.revision() {
            self.seen_revision = cx.view.revision();
            self.copies.follow(&cx.view);
            let myself = cx.view.myself();
            // A shard without slots has no claim that could be contested.
            let is_rival = |node: &Node| node.is_primary() && node.shard == myself.shard && node.epoch > myself.epoch;
            if !myself.is_voter() && cx.view.peers().any(|node| is_rival(node) && !node.is_voter()) {
                self.see_challenge();
            }
            self.write_changes(cx);
            self.note_late_claims(cx);
        }
        match self.challenge {
            Some(Challenge::Heard) if cx.poll_timer(self.defends_at) => {
                self.challenge = Some(Challenge::Proving(self.write(cx)));
            }
            Some(Challenge::Proving(number)) if self.has_committed(number) => {
                let epoch = cx.view.next_epoch();
                cx.view.raise_epoch(cx.view.me(), epoch);
                cx.warn(format!(
                    "Another node claims what this shard's commit quorum owns: configEpoch set to {epoch}. If this repeats, two \
                     shards have one slot: run CLUSTER DELSLOTS on the primary that is to lose it."
                ));
                self.challenge = None;
                self.defends_at = cx.now() + DEFENCE_MS;
            }
            Some(Challenge::Heard | Challenge::Proving(_)) | None => {}
        }
    }

    /// A winner that can show no claim leaves the shard to another voter.
    fn hand_over_if_unable(&mut self, cx: &mut Context) {
        let why = match self.stage {
            Stage::Elected if self.has_committed(self.number) => {
                "this node knows no other on the bus: it needs CLUSTER MEET"
            }
            Stage::Serving if cx.my_saved_epoch() >= cx.view.myself().epoch => return,
            Stage::Saving { .. } | Stage::Serving if cx.saving.is_failing() => {
                "the cluster configuration cannot be saved"
            }
            Stage::Elected | Stage::Forced | Stage::Saving { .. } | Stage::Serving => return,
        };
        if cx.poll_timer(self.hands_over_at) {
            cx.warn(format!("Handing the shard over, because {why}."));
            let timeout_ms = cx.manual_failover_timeout();
            // The priorities alone could keep the role between two voters that both cannot serve.
            let order = if cx.group.refusals.count(cx.now()) && !breaks(Mutant::HandsOverByPriorityOnly) {
                GroupOrder::PassOn { timeout_ms }
            } else {
                GroupOrder::HandOver { to: None, timeout_ms }
            };
            cx.actions.push_back(Action::Group(order));
            self.hands_over_at = cx.now() + timeout_ms + cx.node_timeout();
            cx.wake_at(self.hands_over_at);
        }
    }
}

/// Whether the cluster of a node with `group-shard` has a second shard.
///
/// A server that joins this shard is first a primary of its own, without slots or replicas. During a conversion, the
/// listed servers can even follow each other under another shard ID. Neither is a second shard.
fn knows_other_shard(cx: &Context) -> bool {
    let listed = &cx.settings.shard_servers;
    let is_listed = |node: &Node| {
        let endpoint = node.endpoint();
        let has_host =
            |host: &str| endpoint.hostname == host || endpoint.host.is_some_and(|own| own.to_string() == host);
        listed.iter().any(|(host, port)| [endpoint.tcp_port, endpoint.tls_port].contains(port) && has_host(host))
    };
    let is_in_other_shard = |node: &Node| {
        let is_in_use = node.primary().is_some() || node.is_voter();
        is_in_use && cx.view.head_of(node).shard != cx.view.myself().shard && !is_listed(node)
    };
    !listed.is_empty() && cx.view.peers().any(is_in_other_shard)
}

fn warn_of_frozen_slot(cx: &mut Context, slot: u16) {
    cx.warn(format!(
        "A MIGRATE of slot {slot} was interrupted, so the target may have copies of its keys. The slot takes no write here \
         until its move is finished: run `rekindle cli --cluster fix --cluster-replace`."
    ));
}
