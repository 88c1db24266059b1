//! The operator's moves of slots with keys, key by key, as `redis-cli --cluster reshard` and `fix` make them.

use super::world::World;
use crate::cluster::operator::{Site, find, id_of};
use crate::quorum::store::KEYS;
use base::slots::Slot;

/// Commands, each with its server.
pub type Steps = Vec<(usize, String)>;

fn steps(world: &World, slot: Slot, from: usize, to: usize) -> Steps {
    let (source, target) = (id_of(world, from), id_of(world, to));
    vec![
        (to, format!("SETSLOT {slot} IMPORTING {source}")),
        (from, format!("SETSLOT {slot} MIGRATING {target}")),
        (from, format!("MIGRATE {slot} {}", world.ip(to))),
        (to, format!("SETSLOT {slot} NODE {target}")),
        (from, format!("SETSLOT {slot} NODE {target}")),
    ]
}

/// Moves a key's slot to the first other primary with slots from server `near` on.
pub fn reshard(world: &World, key: usize, near: usize) -> Option<Steps> {
    let (slot, from) = (world.slots[key], world.owner(key)?);
    let to = find(world, near, |at, node| at != from && !node.slots().is_empty())?;
    Some(steps(world, slot, from, to))
}

/// Whether a move has stopped half-way. Only the source may show that, while the target's shard has no leader.
pub fn is_interrupted(world: &World) -> bool {
    let mut cores = (0..world.machine_count()).filter_map(|at| world.running(at));
    fix(world).is_some() || cores.any(|core| !core.myself().is_replica() && core.migrating().next().is_some())
}

/// Finishes a move that has stopped half-way, if there is one. The views must agree.
pub fn fix(world: &World) -> Option<Steps> {
    (0..KEYS).find_map(|key| {
        let (slot, from) = (world.slots[key], world.owner(key));
        let imports = |at| world.running(at).is_some_and(|core| core.importing().any(|(open, _)| open == slot));
        let to = find(world, 0, |at, node| Some(at) != from && !node.is_replica() && imports(at))?;
        if let Some(from) = from {
            return Some(steps(world, slot, from, to));
        }
        // A target that restarts may claim the slot by its file, though its group has not committed that. Then nobody owns it.
        let has_restarts = world.stage.servers.iter().any(|server| server.machine.runs > 1);
        // A node that was to be removed may have won, and is no `owner`. `redis-cli` would find it in the target's
        // view.
        let has_owner = world.running(to)?.nodes().any(|node| node.slots().contains(slot));
        (has_restarts && !has_owner).then(|| vec![(to, format!("SETSLOT {slot} NODE {}", id_of(world, to)))])
    })
}
