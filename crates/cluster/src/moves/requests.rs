//! Whether a move may begin: the arguments of `CLUSTER MIGRATESLOTS` and `SYNCSLOTS ESTABLISH` against the view. The texts are Valkey's.

use super::message::{MessageError, Ranges, is};
use crate::commands::shown;
use crate::context::Context;
use crate::sets::{difference, intersection, union};
use crate::wire::NodeId;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::slots::SlotSet;

const NOT_LEADING: &str = "This node does not lead the commit quorum of its shard.";

pub fn check_node(cx: &Context) -> Result<(), String> {
    match () {
        () if !cx.view.myself().is_primary() => Err("Slot migration can only be used on primary nodes.".into()),
        () if !cx.leads() => Err(NOT_LEADING.into()),
        () if cx.view.importing().next().is_some() => Err("Slots are being manually imported".into()),
        () if cx.view.migrating().next().is_some() => Err("Slots are being manually migrated".into()),
        () => Ok(()),
    }
}

/// The node that has all these slots.
fn owner(cx: &Context, ranges: &Ranges) -> Result<NodeId, String> {
    let unserved = cx.view.voters().fold(ranges.slots().clone(), |rest, node| difference(&rest, node.slots()));
    if let Some(slot) = unserved.iter().next() {
        return Err(format!("Slot {slot} has no node served."));
    }
    let mut owners = cx.view.voters().filter(|node| ranges.overlap(node.slots()));
    match (owners.next(), owners.next()) {
        (Some(owner), None) => Ok(owner.id),
        _ => Err("Requested slots span multiple shards".into()),
    }
}

/// The exports that the arguments of `MIGRATESLOTS` ask for, each with its target. `busy` are the slots that are being exported.
pub fn exports(cx: &Context, mut words: &[&[u8]], busy: &SlotSet) -> Result<Vec<(Ranges, NodeId)>, String> {
    check_node(cx)?;
    let (mut exports, mut named) = (Vec::new(), SlotSet::default());
    while let Some(word) = words.split_off_first() {
        if !is(word, "SLOTSRANGE") {
            return Err(MessageError::Syntax.into());
        }
        let ranges = Ranges::take(&mut words)?;
        if owner(cx, &ranges)? != cx.view.me() {
            return Err("Slots are not served by this node.".into());
        }
        if let Some(slot) = intersection(ranges.slots(), busy).iter().next() {
            return Err(format!("I am already migrating slot {slot}."));
        }
        if ranges.overlap(&named) {
            return Err("Slot ranges in migrations overlap".into());
        }
        let id = words.split_off(..2).filter(|pair| is(pair[0], "NODE")).ok_or(MessageError::Syntax)?[1];
        if id.len() != NodeId::LEN {
            return Err(format!("Invalid node name: {}", shown(id)));
        }
        let target = NodeId::parse(id).and_then(|id| cx.view.member(id));
        let target = target.ok_or_else(|| format!("Unknown node name: {}", shown(id)))?.id;
        if target == cx.view.me() {
            return Err("Target node can not be this node.".into());
        }
        named = union(&named, ranges.slots());
        exports.push((ranges, target));
    }
    Ok(exports)
}

/// Whether this node may answer for the shard that a source in a commit quorum names.
pub fn check_shard(cx: &Context, shard: NodeId) -> Result<(), String> {
    match () {
        () if !cx.leads() => Err(NOT_LEADING.into()),
        () if cx.view.myself().shard != shard => {
            Err("Target node is not in the shard that the source node names".into())
        }
        () => Ok(()),
    }
}

/// Neither end keeps its promise if the other follows different rules.
pub fn check_quorums(cx: &Context, source_has_quorum: bool) -> Result<(), String> {
    match (source_has_quorum, cx.group.is_member()) {
        (true, false) => Err("The source is in a commit quorum, and the target is not".into()),
        (false, true) => Err("The target is in a commit quorum, and the source is not".into()),
        (true, true) | (false, false) => Ok(()),
    }
}

/// `busy` are the slots that are being imported.
pub fn check_import(cx: &Context, source: NodeId, ranges: &Ranges, busy: &SlotSet) -> Result<(), String> {
    check_node(cx)?;
    if cx.view.member(source).is_none() {
        return Err("Target node does not know the source node".into());
    }
    if source == cx.view.me() {
        return Err("Source node is target node itself".into());
    }
    let owner = owner(cx, ranges)?;
    if ranges.overlap(busy) {
        return Err("Slot is already being imported on the target by a different migration".into());
    }
    if owner != source {
        return Err("Target node does not agree about current slot ownership".into());
    }
    Ok(())
}
