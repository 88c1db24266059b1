//! The open slots of a replica, which are those of its primary, so that a move resumes after a failover.
//!
//! A replica learns them from `CLUSTER SETSLOT` in the replication stream (`commands/replicated_setslot.rs` is the primary's side), and from a list in the
//! header of a full sync.

use crate::context::Context;
use crate::formats::open_slots::parse_list;
use crate::formats::wire::{Flags, NodeId};
use crate::formats::words::parse_slot;
use crate::view::Open;
use crate::view::node::Node;
use alloc::collections::BTreeMap;

/// Whether a node is known to be one that neither sends nor takes a replicated `SETSLOT`, as Redis is. The bus has no flag for that,
/// but the light header for Pub/Sub came with the same release of Valkey.
pub(crate) fn lacks_replicated_slots(node: &Node) -> bool {
    let abilities = node.contact.abilities;
    abilities != Flags::default() && !abilities.has(Flags::LIGHT_PUBLISH)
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
        if !name.eq_ignore_ascii_case(b"setslot") {
            return false;
        }

        let Some(slot) = parse_slot(slot) else { return false };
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
