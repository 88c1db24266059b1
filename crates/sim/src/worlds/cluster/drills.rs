//! Restore drills: copies of a cluster's disks start beside it, and must leave it alone.

use super::stage::{TIMEOUT, require, takes_over, within};
use super::{Plan, disagreement, form};
use crate::Violation;
use base::rng::Rng;

/// A quiet cluster whose nodes announce names in the place of addresses.
pub fn with_names_for_ips() -> Plan {
    Plan { has_names: true, has_names_for_ips: true, ..Plan::quiet(3, 3, TIMEOUT) }
}

/// Copies of some or all disks start at random moments beside the running cluster, and later one of its primaries
/// crashes. Returns the trace.
pub fn restore_drill(seed: u64, verbose: bool) -> Result<u64, Violation> {
    let rng = &mut Rng::new(seed);
    let tells_origins = rng.below(3) != 0;
    let latency = [1, 3, 20][rng.below(3) as usize];
    // With names, each copy announces the address of its original.
    let base = if tells_origins && rng.below(2) == 0 { with_names_for_ips() } else { Plan::quiet(3, 3, TIMEOUT) };
    let world = &mut form(&Plan { seed, tells_origins, latency, ..base }, verbose)?;
    let originals: Vec<_> = (0..6).filter(|_| seed.is_multiple_of(2) || rng.below(2) == 0).collect();
    let copies: Vec<_> = originals.into_iter().map(|original| world.copy_machine(original)).collect();
    world.run_for(rng.below(TIMEOUT))?;
    let acknowledged: Vec<_> = world.machines[..3].iter().map(|machine| machine.writes.clone()).collect();
    for &copy in &copies {
        if rng.below(4) == 0 {
            world.cut(&[copy], &[0, 1, 2, 3, 4, 5], rng.below(TIMEOUT));
        }
        world.start(copy);
        world.run_for(rng.below(2) * rng.below(500))?;
    }
    for _ in 0..30 {
        world.run_for(TIMEOUT / 10)?;
        // A young cluster still saves its file now and then, also without copies.
        world.run_until(20, |world| (0..6).all(|at| !world.core(at).has_unsaved_changes()))?;
        let fault = disagreement(&world.machines[..6]);
        require(world, fault.is_none(), &format!("a copy leaves the cluster alone: {fault:?}"))?;
    }
    let have_stopped = copies.iter().all(|&copy| world.machines[copy].core().is_none());
    require(world, have_stopped || !tells_origins, "each copy of ours stops")?;
    let shard = rng.below(3) as usize;
    world.crash(shard, rng.below(2) == 0);
    takes_over(world, 3 + shard, 3 * TIMEOUT)?;
    require(world, world.machines[3 + shard].writes.starts_with(&acknowledged[shard]), "no write is lost")?;
    if rng.below(2) == 0 {
        world.machines[shard].ip = world.new_ip();
    }
    world.start(shard);
    within(world, 5 * TIMEOUT, "the original returns", |world| disagreement(&world.machines[..6]).is_none())?;
    Ok(world.trace)
}
