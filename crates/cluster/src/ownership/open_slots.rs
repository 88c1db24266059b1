//! The open slots of a replica, which are those of its primary, so that a move resumes after a failover.
//!
//! A replica learns them from `CLUSTER SETSLOT` in the replication stream (`commands/replicated_setslot.rs` is the primary's side), and from a list in the
//! header of a full sync. The list has Valkey's form: `5<ID,7>ID,` imports slot 5 from a node and migrates slot 7 to one.

use crate::commands;
use crate::context::Context;
use crate::formats::wire::{Flags, NodeId};
use crate::view::Open;
use crate::view::node::Node;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

/// Whether a node is known to be one that neither sends nor takes a replicated `SETSLOT`, as Redis is. The bus has no flag for that,
/// but the light header for Pub/Sub came with the same release of Valkey.
pub(crate) fn lacks_replicated_slots(node: &Node) -> bool {
    let abilities = node.contact.abilities;
    abilities != Flags::default() && !abilities.has(Flags::LIGHT_PUBLISH)
}

/// The list of these open slots.
pub(crate) fn write_list(slots: impl IntoIterator<Item = (u16, Open)>) -> String {
    let entry = |(slot, open)| match open {
        Open::ImportingFrom(id) => format!("{slot}<{id},"),
        Open::MigratingTo(id) => format!("{slot}>{id},"),
    };
    slots.into_iter().map(entry).collect()
}

/// The open slots in a list, unless it is malformed.
pub(crate) fn parse_list(list: &[u8]) -> Option<BTreeMap<u16, Open>> {
    let entry = |entry: &[u8]| {
        let entry = entry.strip_suffix(b",")?;
        let at = entry.iter().position(|byte| b"<>".contains(byte))?;
        let (slot, id) = (commands::slot(&entry[..at]).ok()?, NodeId::parse(&entry[at + 1..])?);
        Some((slot, if entry[at] == b'<' { Open::ImportingFrom(id) } else { Open::MigratingTo(id) }))
    };
    list.split_inclusive(|byte| *byte == b',').map(entry).collect()
}

/// What the primary has said about its open slots and the view does not hold yet.
#[derive(Debug, Default)]
pub(crate) struct PendingOpenSlots {
    /// The slots whose other end gossip has not introduced yet.
    pending: BTreeMap<u16, Open>,
}

impl PendingOpenSlots {
    /// Takes the list of a full sync in place of all open slots.
    pub fn take_list(&mut self, cx: &mut Context, list: &[u8]) {
        if cx.view.myself().is_primary() {
            return;
        }
        cx.view.close_all_slots();
        self.pending = parse_list(list).unwrap_or_else(|| {
            cx.warn("The list of open slots in the primary's full sync is malformed, and is ignored.");
            BTreeMap::new()
        });
    }

    /// Looks at a subcommand of `CLUSTER` from the primary, and returns whether that is all it needs.
    pub fn take_command(&mut self, cx: &Context, words: &[&[u8]]) -> bool {
        let [name, slot, action, rest @ ..] = words else { return false };
        let Some(slot) = commands::slot(slot).ok().filter(|_| name.eq_ignore_ascii_case(b"setslot")) else {
            return false;
        };
        self.pending.remove(&slot);
        let Some(id) = rest.first().and_then(|word| NodeId::parse(word)) else { return false };
        let open = match action.to_ascii_lowercase().as_slice() {
            b"migrating" => Open::MigratingTo(id),
            b"importing" => Open::ImportingFrom(id),
            // The import stays open until the primary's claim arrives on the bus. If the primary fails before it has made one, the
            // source still owns the slot, and its next packet would undo an assignment and leave the imported keys unreachable.
            b"node" => {
                let is_unclaimed = |primary: &Node| primary.id == id && !primary.slots().contains(slot);
                return matches!(cx.view.open(slot), Some(Open::ImportingFrom(_)))
                    && cx.view.my_primary().is_some_and(is_unclaimed);
            }
            _ => return false,
        };
        self.pending.insert(slot, open);
        true
    }

    pub fn apply(&mut self, cx: &mut Context) {
        if cx.has_foreign_data || cx.group.is_member() || cx.view.my_primary().is_some_and(lacks_replicated_slots) {
            // Nobody would ever close them. The winner in a commit quorum takes them from the ownership record.
            self.pending.clear();
            if cx.view.myself().is_replica() {
                cx.view.close_all_slots();
            }
        }
        self.pending.retain(|&slot, open| {
            let Some(peer) = cx.view.member(open.peer()) else { return cx.view.myself().is_replica() };
            // The stream may be older than a failover at the other end.
            let peer = cx.view.head_of(peer).id;
            let open = match open {
                Open::MigratingTo(_) => Open::MigratingTo(peer),
                Open::ImportingFrom(_) => Open::ImportingFrom(peer),
            };
            let is_own_shard = peer == cx.view.head_of(cx.view.myself()).id;
            cx.view.set_open(slot, (!is_own_shard).then_some(open));
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_taken_whole_or_not_at_all() {
        let id = NodeId::parse(&[b'a'; 40]).unwrap();
        let parse = |list: &str| parse_list(list.replace("ID", id.as_str()).as_bytes());
        assert_eq!(parse("5<ID,7>ID,"), Some([(5, Open::ImportingFrom(id)), (7, Open::MigratingTo(id))].into()));
        assert_eq!(parse(""), Some(BTreeMap::new()));
        for list in ["5<ID", "5<ID,7", "16384<ID,", "-1>ID,", "<ID,", "5=ID,", "5<IDa,", "5<,", ","] {
            assert_eq!(parse(list), None, "{list}");
        }
    }
}
