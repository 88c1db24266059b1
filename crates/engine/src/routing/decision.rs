//! Whether this node serves a request for one slot: a pure decision.

use super::routes::{NodeIndex, Routes};
use base::slots::Slot;

/// Why a request is not served here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detour {
    /// Its keys are in several slots.
    CrossSlot,
    /// The slot has no owner.
    Unserved,
    /// The cluster is down.
    Down,
    /// The cluster is down, and only reads are served.
    DownForWrites,
    /// Some of its keys have moved, and some have not.
    TryAgain,
    /// It writes, and the target may have copies of its keys.
    Frozen(Slot),
    /// Its keys have moved to this node, which does not own the slot yet.
    Ask(Slot, NodeIndex),
    /// This node owns the slot.
    Moved(Slot, NodeIndex),
}

/// What a request wants, and what its client has said before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wish {
    pub writes: bool,
    /// It names shard channels.
    pub is_pubsub: bool,
    /// It is `MIGRATE`, which has to run where the keys are.
    pub is_migrate: bool,
    /// `ASKING` came before it.
    pub is_asking: bool,
    /// The client has sent `READONLY`.
    pub accepts_replica: bool,
}

/// What is served while the cluster is down.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WhenDown {
    pub reads: bool,
    pub pubsub: bool,
}

/// Which keys of a request are here. It matters only while their slot moves.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Presence {
    pub has_present: bool,
    pub has_missing: bool,
    /// It names different keys.
    pub has_several: bool,
    /// It takes a key to another database, whose keys move at another time.
    pub crosses_databases: bool,
}

pub(crate) fn decide(
    routes: &Routes,
    slot: Slot,
    wish: Wish,
    when_down: WhenDown,
    presence: impl FnOnce() -> Presence,
) -> Result<(), Detour> {
    let owner = routes.owner(slot).ok_or(Detour::Unserved)?;
    if routes.is_down() {
        if !(if wish.is_pubsub { when_down.pubsub } else { when_down.reads }) {
            return Err(Detour::Down);
        }
        if wish.writes && !wish.is_pubsub {
            return Err(Detour::DownForWrites);
        }
    }
    let may_serve = !routes.is_replica() || ((wish.accepts_replica || wish.is_pubsub) && !wish.writes);
    let target = routes.migrating_to(slot);
    if may_serve && (target.is_some() || routes.is_importing(slot)) {
        if wish.is_migrate {
            return Ok(());
        }
        if wish.writes && target.is_some() && routes.is_frozen(slot) {
            return Err(Detour::Frozen(slot));
        }
        let keys = presence();
        match target {
            Some(_) if keys.crosses_databases || (keys.has_missing && keys.has_present) => {
                return Err(Detour::TryAgain);
            }
            Some(target) if keys.has_missing => return Err(Detour::Ask(slot, target)),
            None if wish.is_asking => {
                let is_split = keys.crosses_databases || (keys.has_several && keys.has_missing);
                return if is_split { Err(Detour::TryAgain) } else { Ok(()) };
            }
            Some(_) | None => {}
        }
    }

    // The keys that a node has kept of a lost slot are only for `MIGRATE`.
    let is_here = routes.is_of_shard(slot) || (wish.is_migrate && routes.has_kept(slot));
    if may_serve && is_here { Ok(()) } else { Err(Detour::Moved(slot, owner)) }
}
