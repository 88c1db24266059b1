//! Roles and the owners of slots: a claim with a greater config epoch wins, and a shard that loses its last slot follows the winner.

use crate::api::{Facts, LinkId, PrimaryLink};
use crate::context::Context;
use crate::context::group;
use crate::context::pings;
use crate::formats::sets::{difference, intersection, union};
use crate::formats::wire::{Body, Flags, Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::ownership::{kept, unyielded};
use crate::view::Open;
use crate::view::node::Node;
use alloc::format;
use base::slots::SlotSet;

/// Takes in the role and the slots in the header of a PING, PONG or MEET. `shard` is the sender's before this packet.
pub fn read_header(cx: &mut Context, link: LinkId, header: &Header, shard: NodeId) {
    match header.primary {
        None => read_primary(cx, link, header, shard),
        Some(primary) => read_replica(cx, link, header, primary),
    }
}

fn read_primary(cx: &mut Context, link: LinkId, header: &Header, shard: NodeId) {
    let (sender, epoch) = (header.sender, header.config_epoch);
    let was_replica = cx.view.node(sender).is_replica();
    // This primary may have taken an epoch that nobody heard of before its replica was elected with the same one. The election wins.
    // But no replica is elected with an epoch that it has followed: such a claim is from before the sender's demotion.
    let myself = cx.view.myself();
    let is_late = cx.view.node(sender).contact.yielded_to_epoch.is_some_and(|followed| epoch <= followed);
    let is_successor = cx.view.node(sender).primary() == Some(myself.id)
        && epoch == myself.epoch
        && cx.elected_epoch != Some(epoch)
        && !is_late;
    cx.view.make_primary(sender);
    let has_grown = raise_epoch(cx, sender, epoch);
    let node = cx.view.node(sender);
    let is_my_shard = [shard, node.shard].contains(&cx.view.myself().shard);
    // A packet can be overtaken on the sender's other link. An older claim says nothing about the slots that it lacks.
    let is_latest = epoch == node.epoch;
    if is_overtaken(cx, sender, epoch) && !answers_later_ping(cx, link) {
        // A node may have lost its later epoch in a crash. Only the answer to a later PING tells.
        if !difference(&header.slots, &node.owned.claimed()).is_empty() {
            pings::ping(cx, sender);
        }
    } else if !node.owned.is_exactly(&header.slots) {
        let is_new_release =
            is_latest && !intersection(&node.owned.claimed(), &given_up(cx, sender, &header.slots)).is_empty();
        cx.view.confirm(sender, &header.slots, is_latest);
        let slots =
            if answers_later_ping(cx, link) { &header.slots } else { &credible(cx, sender, epoch, &header.slots) };
        claim(cx, sender, epoch + u64::from(is_successor), slots, is_my_shard);
        correct(cx, link, header);
        if is_new_release {
            // The answer tells whether the source has handed the slots over.
            pings::ping(cx, sender);
        }
        if has_grown {
            unbind_disowned(cx, sender);
        }
    }
    if is_latest {
        unyielded::read_header(cx, header);
        tell_of_handover(cx, link, header);

        // An older header may be from before the shard gave the slot away, and began to import it again.
        let myself = cx.view.myself();
        if myself.primary() == Some(sender) && header.offset >= myself.offset {
            cx.view.end_imports(&header.slots);
        }
    }
    if was_replica {
        redirect_migrations(cx, sender);
        let head = cx.view.head_of(cx.view.myself());
        let is_replaced = is_my_shard && head.id != sender && !head.is_voter() && head.epoch < epoch;
        if is_replaced && header.slots.is_empty() && cx.group.may_follow(true) {
            cx.notice(format!("Node {} has taken over this empty shard.", cx.name(sender)));
            follow(cx, sender, true);
        }
    }
}

fn read_replica(cx: &mut Context, link: LinkId, header: &Header, primary: NodeId) {
    let (sender, epoch) = (header.sender, header.config_epoch);
    let node = cx.view.node(sender);
    if node.is_primary() {
        // A packet from before the sender's promotion can arrive at any time. Only the answer to a later PING tells.
        if node.is_voter() && epoch < node.epoch && !answers_later_ping(cx, link) {
            return pings::ping(cx, sender);
        }
        // The successor's own claim may come later. The sender's word keeps its slots from being unassigned until then.
        let (handed_over, own_epoch) = (intersection(node.slots(), &header.slots), node.epoch);
        cx.view.contact(sender).yielded_to_epoch = Some(epoch);
        if primary == cx.view.me() {
            take_imports(cx, &given_up(cx, sender, &SlotSet::default()));
        } else if let Some(successor) = cx.view.member(primary).filter(|_| primary != sender)
            && (successor.is_primary() || epoch > own_epoch.max(successor.epoch))
        {
            let is_my_shard = successor.shard == cx.view.myself().shard;
            if successor.is_replica() {
                cx.view.make_primary(primary);
                raise_epoch(cx, primary, epoch);
                redirect_migrations(cx, primary);
            }
            cx.view.confirm(sender, &SlotSet::default(), true);
            if !is_overtaken(cx, primary, epoch) {
                claim(cx, primary, epoch, &handed_over, is_my_shard);
            }
        }
    }
    if Some(sender) == cx.view.myself().primary() && primary != sender {
        let successor = cx.view.member(primary).filter(|node| node.is_primary());
        if let Some(is_my_shard) = successor.map(|node| node.shard == cx.view.myself().shard) {
            skip(cx, sender, primary, is_my_shard);
        }
    }
    unyielded::read_header(cx, header);

    let before = cx.view.node(sender).primary();
    cx.view.make_replica(sender, Some(primary));
    if before != Some(primary) && cx.view.node(sender).primary().is_some() {
        cx.notice(format!("Node {} is now a replica of node {}", cx.name(sender), cx.name(primary)));
    }
}

/// Takes in an UPDATE: another node's word on the slots of a primary other than this node.
pub fn read_update(cx: &mut Context, id: NodeId, epoch: u64, slots: &SlotSet) {
    let Some(node) = cx.view.member(id) else { return };
    if epoch < node.epoch || (epoch == node.epoch && node.is_replica()) {
        return;
    }
    let is_my_shard = node.shard == cx.view.myself().shard;
    let credible = &credible(cx, id, epoch, slots);
    cx.view.make_primary(id);
    if raise_epoch(cx, id, epoch) {
        cx.view.confirm(id, slots, true);
        redirect_migrations(cx, id);
        claim(cx, id, epoch, credible, is_my_shard);
        unbind_disowned(cx, id);
    } else {
        // Redis and Valkey may name slots that the node gave up before it took this epoch. Only a handover needs their word at once.
        let stable = difference(cx.view.myself().slots(), cx.view.moving());
        claim(cx, id, epoch, &difference(credible, &stable), is_my_shard);
    }
}

/// Whether a claim with this epoch is older than one that this node has heard from the same claimant.
///
/// Such a claim gets no slot. The view has one epoch for all slots of a node, so this node would pass the slot on with
/// the later epoch. If the claimant has moved the slot away since, that would make the new owner delete the only copy
/// of the keys.
fn is_overtaken(cx: &Context, claimant: NodeId, epoch: u64) -> bool {
    epoch < cx.view.node(claimant).epoch && !breaks(Mutant::BelievesOvertakenClaim)
}

/// The part of a claim that counts even if the claim is old.
///
/// A slot that has left this replica's shard may seem free, because its next owner has passed it on. An old claim of the
/// primary would then give it back, and this replica could be elected with that slot and without its keys. So the primary
/// gets another shard's slot only with a greater epoch, or by its answer to a new PING.
fn credible(cx: &mut Context, claimant: NodeId, epoch: u64, slots: &SlotSet) -> SlotSet {
    let is_my_primary = cx.view.myself().primary() == Some(claimant);
    if !is_my_primary || cx.group.is_member() || breaks(Mutant::BelievesOldClaimOfPrimary) {
        return slots.clone();
    }

    let new = difference(slots, cx.view.node(claimant).slots());
    let mut doubted = cx.given_away.among(&new);
    for owner in cx.view.voters().filter(|owner| owner.owned.overlaps(&new)) {
        doubted = difference(&doubted, owner.slots());
        if owner.epoch >= epoch {
            let disowned = difference(owner.slots(), &owner.owned.claimed());
            doubted = union(&doubted, &intersection(&disowned, &new));
        }
    }

    if !doubted.is_empty() {
        pings::ping(cx, claimant);
    }
    difference(slots, &doubted)
}

/// A node has taken a new epoch, which must not count for the slots that it has given up. Neither `nodes.conf` nor a replica's header can
/// say that it does not, so a restart or an election would make the new owner delete their keys.
fn unbind_disowned(cx: &mut Context, id: NodeId) {
    if breaks(Mutant::KeepsDisownedSlots) {
        return;
    }
    let node = cx.view.node(id);
    let awaited = cx.view.importing().map(|(slot, _)| slot).chain(kept::slots(cx)).collect();
    let disowned = difference(node.slots(), &union(&node.owned.claimed(), &awaited));
    if disowned.is_empty() {
        return;
    }
    if cx.view.myself().primary() == Some(id) {
        cx.departed = Some(union(&cx.departed.take().unwrap_or_default(), &disowned));
    }
    cx.given_away.add(&disowned);
    cx.view.assign(&disowned, None);
}

fn raise_epoch(cx: &mut Context, id: NodeId, epoch: u64) -> bool {
    let has_grown = cx.view.raise_epoch(id, epoch);
    if has_grown {
        cx.view.contact(id).claim_revision = cx.view.revision();
        outdate_pings(cx, id);
    }
    has_grown
}

/// A node's claim has changed, and the answers to the PINGs that have left so far may be from before that.
fn outdate_pings(cx: &mut Context, id: NodeId) {
    if let Some(link) = cx.view.node(id).contact.outbound.and_then(|link| cx.links.get_mut(link)) {
        link.outdated_pings = link.pings;
    }
}

/// Whether the last packet on this link answers a PING that left after the last known change of the sender's claim.
fn answers_later_ping(cx: &Context, link: LinkId) -> bool {
    if breaks(Mutant::BelievesLatePacket) {
        return true;
    }
    cx.links.get(link).is_some_and(|link| !link.is_inbound() && link.pongs > link.outdated_pings)
}

/// The epoch and the slots of a primary, as this node may tell them to others.
fn claim_of(cx: &Context, node: &Node) -> (u64, SlotSet) {
    if node.id == cx.view.me() { cx.my_claim() } else { (node.epoch, node.owned.claimed()) }
}

/// The slots that `owner` keeps against a claim with this epoch.
fn defended(cx: &Context, owner: &Node, epoch: u64) -> SlotSet {
    if breaks(Mutant::IgnoresEpochOfOwner) {
        return SlotSet::default();
    }
    let (shown_epoch, shown) = claim_of(cx, owner);
    if owner.epoch < epoch {
        SlotSet::default()
    } else if owner.id != cx.view.me() {
        shown
    } else if shown_epoch < epoch {
        // The others judge by the epoch that this node has shown. An unsaved one protects only the slots that came with it.
        // It does protect slots in a handover: a crash could bring them back with that epoch, after their keys are gone.
        difference(owner.slots(), &difference(&shown, &cx.held))
    } else {
        owner.slots().clone()
    }
}

fn claim(cx: &mut Context, claimant: NodeId, epoch: u64, slots: &SlotSet, is_my_shard: bool) {
    let mut won = difference(slots, cx.view.node(claimant).slots());
    for owner in cx.view.voters() {
        if owner.owned.overlaps(&won) {
            won = difference(&won, &defended(cx, owner, epoch));
        }
    }
    if cx.group.is_member() {
        won = difference(&won, &group::refused(cx, claimant, epoch, slots));
    } else if let Some(kept) = unyielded::kept(cx, claimant) {
        won = difference(&won, &kept);
    }
    if won.is_empty() {
        return;
    }
    let head = cx.view.head_of(cx.view.myself());
    let (head, lost) = (head.id, intersection(head.slots(), &won));
    cx.view.assign(&won, Some(claimant));
    cx.view.contact(claimant).claim_revision = cx.view.revision();
    if !is_my_shard && !cx.group.is_member() && could_win_back(cx, &lost) {
        cx.saving.note_yield(cx.view.revision());
    }

    if claimant == head && cx.primary_link == PrimaryLink::Up {
        cx.given_away.remove(&won);
    } else if !is_my_shard && !lost.is_empty() {
        cx.given_away.add(&lost);
        outdate_pings(cx, head);
    } else if head == cx.view.me() {
        cx.given_away.remove(&lost);
    }

    let kept = redirect_open_slots(cx, claimant, &won, is_my_shard);
    if lost.is_empty() {
        return;
    }

    if !cx.view.node(head).is_voter() {
        if kept::applies(cx, is_my_shard) && !cx.view.open_slots().is_empty() {
            cx.last_winner = Some(claimant);
        } else {
            lose_last_slot(cx, claimant, is_my_shard);
        }
    }

    let count = lost.len();
    let lost = difference(&lost, &kept);
    if cx.view.myself().is_primary() {
        let outcome =
            if lost.len() == count { "their keys are deleted" } else { "those that are open keep their keys" };
        cx.notice(format!("Node {} has taken {count} slots of this node; {outcome}.", cx.name(claimant)));
        cx.slots_to_drop = Some(union(&cx.slots_to_drop.take().unwrap_or_default(), &lost));
    } else if !is_my_shard || cx.view.node(head).is_voter() {
        // A successor that has missed an import leaves those slots to this replica's primary, and so splits the shard.
        cx.departed = Some(union(&cx.departed.take().unwrap_or_default(), &lost));
    }
}

/// Whether this node could win these slots of its shard back, if it crashed before it has saved their loss.
fn could_win_back(cx: &Context, lost: &SlotSet) -> bool {
    if cx.view.myself().is_primary() {
        return !intersection(lost, cx.view.moving()).is_empty();
    }

    // The file of an election's winner has all slots of its primary, with an epoch that beats the claim.
    !lost.is_empty() && cx.saving.may_hold_slots() && !breaks(Mutant::WinnerForgetsYield)
}

/// Points the open slots that `claimant` has won at that node, or closes them. Returns those whose keys are kept.
fn redirect_open_slots(cx: &mut Context, claimant: NodeId, won: &SlotSet, is_my_shard: bool) -> SlotSet {
    let keeps_keys = kept::applies(cx, is_my_shard);
    let taken: SlotSet = cx.taken.iter().copied().filter(|slot| won.contains(*slot)).collect();
    cx.taken.retain(|slot| !won.contains(*slot));
    if keeps_keys {
        for slot in difference(&taken, cx.view.moving()).iter() {
            cx.view.set_open(slot, Some(Open::MigratingTo(claimant)));
        }
    }

    let mut kept = SlotSet::default();
    for (slot, open) in cx.view.open_slots().into_iter().filter(|(slot, _)| won.contains(*slot)) {
        let open = match open {
            Open::MigratingTo(_) if is_my_shard => Some(open),
            Open::ImportingFrom(source) if cx.view.node(source).shard == cx.view.node(claimant).shard => {
                Some(Open::ImportingFrom(claimant))
            }
            Open::MigratingTo(_) | Open::ImportingFrom(_) if keeps_keys => {
                kept.insert(slot);
                Some(Open::MigratingTo(claimant))
            }
            Open::MigratingTo(_) | Open::ImportingFrom(_) => None,
        };
        cx.view.set_open(slot, open);
    }
    kept
}

/// A promoted replica finishes the deletion of the slots that its shard has lost.
pub fn drop_departed(cx: &mut Context) {
    // Redis does not tell its replicas when it imports such a slot again, and the new keys must stay.
    let is_unsure = |primary: &Node| !primary.contact.abilities.has(Flags::LIGHT_MODULE);
    cx.departed.take_if(|_| cx.view.my_primary().is_some_and(is_unsure));
    if let Some(departed) = cx.departed.take_if(|_| cx.view.myself().is_primary()) {
        let open = cx.view.importing().map(|(slot, _)| slot).chain(kept::slots(cx)).collect();
        let kept = union(cx.view.myself().slots(), &open);
        cx.slots_to_drop = Some(union(&cx.slots_to_drop.take().unwrap_or_default(), &difference(&departed, &kept)));
    }
}

/// This node's shard has lost its last slot to `winner`.
pub fn lose_last_slot(cx: &mut Context, winner: NodeId, is_my_shard: bool) {
    let name = cx.name(winner);
    if cx.group.may_follow(is_my_shard) && (is_my_shard || cx.settings.allow_replica_migration) {
        cx.notice(format!("Configuration change detected. Reconfiguring myself as a replica of node {name}"));
        follow(cx, winner, is_my_shard);
    } else if cx.view.myself().is_primary() {
        cx.notice(format!("My last slot was migrated to node {name}. I am now an empty primary."));
    }
}

/// Does what a claim to this shard's last slot has left until the keys of the open slots are known.
pub fn follow_last_winner(cx: &mut Context, facts: &dyn Facts) {
    let Some(winner) = cx.last_winner.take() else { return };
    let is_empty = !cx.view.head_of(cx.view.myself()).is_voter() && !kept::has_open_keys(cx, facts);
    if is_empty && cx.view.member(winner).is_some_and(Node::is_primary) {
        lose_last_slot(cx, winner, false);
    }
}

/// A primary other than `except` that claims some of these slots with a greater epoch.
pub fn newer_owner(cx: &Context, slots: &SlotSet, epoch: u64, except: NodeId) -> Option<NodeId> {
    let is_newer = |node: &&Node| {
        node.id != except && node.epoch > epoch && node.owned.overlaps(slots) && {
            let (shown_epoch, shown) = claim_of(cx, node);
            shown_epoch > epoch && !intersection(&shown, slots).is_empty()
        }
    };
    cx.view.voters().find(is_newer).map(Node::id)
}

/// Tells a primary with an old claim who has its slots now.
fn correct(cx: &mut Context, link: LinkId, header: &Header) {
    let slots = if hides_moving_slots(cx) { &difference(&header.slots, cx.view.moving()) } else { &header.slots };
    if let Some(owner) = newer_owner(cx, slots, header.config_epoch, header.sender) {
        send_update(cx, link, owner);
    }
}

/// The source of an import deletes the keys when it hears the claim, so the target decides when that is, and not its replica.
fn hides_moving_slots(cx: &Context) -> bool {
    if breaks(Mutant::PassesOnWithheldClaim) {
        return false;
    }
    cx.view.myself().is_replica() && !cx.view.moving().is_empty()
}

pub fn send_update(cx: &mut Context, link: LinkId, id: NodeId) {
    let (epoch, slots) = claim_of(cx, cx.view.node(id));
    cx.send(&[link], &Body::Update { epoch, id, slots });
}

/// The slots that this primary imports and that their owner has given up, as when `SETSLOT NODE` has reached only the source.
fn given_up(cx: &Context, source: NodeId, claimed: &SlotSet) -> SlotSet {
    // A source in a commit quorum may show a release that is never committed.
    if !cx.view.myself().is_primary() || cx.group.is_member() {
        return SlotSet::default();
    }
    let bound = cx.view.node(source).slots();
    let is_given_up = |&(slot, from): &(u16, NodeId)| from == source && bound.contains(slot) && !claimed.contains(slot);
    cx.view.importing().filter(is_given_up).map(|(slot, _)| slot).collect()
}

/// Tells a primary of the slots that `SETSLOT … NODE` has given it here. A header that lacks a slot cannot say that: it looks the same after
/// `DELSLOTS`, or after a move to a third node. Redis and Valkey ignore this UPDATE, since its epoch is not new.
fn tell_of_handover(cx: &mut Context, link: LinkId, header: &Header) {
    if cx.handed_over.is_empty() {
        return;
    }
    cx.handed_over.retain(|slot| !header.slots.contains(*slot));

    let bound = cx.view.node(header.sender).slots();
    let slots: SlotSet = cx.handed_over.iter().copied().filter(|slot| bound.contains(*slot)).collect();
    if !slots.is_empty() && cx.view.myself().is_primary() {
        cx.send(&[link], &Body::Update { epoch: header.config_epoch, id: header.sender, slots });
    }
}

/// Takes in an UPDATE about this node.
pub fn read_handover(cx: &mut Context, header: &Header, slots: &SlotSet) {
    let slots = intersection(slots, &given_up(cx, header.sender, &header.slots));
    take_imports(cx, &slots);
}

fn take_imports(cx: &mut Context, slots: &SlotSet) {
    if slots.is_empty() {
        return;
    }
    cx.notice(format!("Taking {} imported slots that their source no longer claims.", slots.len()));
    for slot in slots.iter() {
        cx.view.set_open(slot, None);
        cx.taken.insert(slot);
    }
    cx.view.assign(slots, Some(cx.view.me()));
    cx.view.bump_epoch();
}

/// Points the migrations into a shard at its new primary.
fn redirect_migrations(cx: &mut Context, primary: NodeId) {
    for (slot, open) in cx.view.open_slots() {
        let (target, primary) = (cx.view.node(open.peer()), cx.view.node(primary));
        let is_replaced = target.shard == primary.shard && (target.is_replica() || target.epoch < primary.epoch);
        if matches!(open, Open::MigratingTo(_)) && is_replaced {
            cx.view.set_open(slot, Some(Open::MigratingTo(primary.id)));
        }
    }
}

/// Makes this node, which has no slots, a replica of another.
pub fn follow(cx: &mut Context, primary: NodeId, is_my_shard: bool) {
    if !is_my_shard {
        cx.view.close_all_slots();
        cx.has_foreign_data = true;
        cx.primary_link = PrimaryLink::NeverUp;
        cx.view.set_offset(cx.view.me(), 0);
    }
    cx.view.make_replica(cx.view.me(), Some(primary));
}

/// A replica whose primary has become a replica follows that one's primary.
pub fn skip_intermediate_replica(cx: &mut Context) {
    let Some(primary) = cx.view.my_primary() else { return };
    let head = cx.view.head_of(primary);
    if head.id != primary.id && head.is_primary() {
        // The view has moved this node to the new shard together with its primary, so it cannot tell whose data this node has.
        skip(cx, primary.id, head.id, false);
    }
}

fn skip(cx: &mut Context, replica: NodeId, primary: NodeId, is_my_shard: bool) {
    if !cx.group.may_follow(is_my_shard) {
        return;
    }
    cx.notice(format!("I'm a sub-replica! Reconfiguring myself as a replica of {primary} from {replica}"));
    follow(cx, primary, is_my_shard);
}
