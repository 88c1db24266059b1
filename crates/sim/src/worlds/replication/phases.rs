//! The two phases of a run: anything may fail and nothing wrong may happen; then everything is healed and all must get the same data.

use super::plan::Plan;
use super::world::World;
use crate::Violation;
use crate::explore::{Explored, Outcome};
use crate::kit::panics::catch;

/// How long clients go on after the healing.
const WRITES_MS: u64 = 300;
/// How often it is looked whether all agree.
const LOOK_MS: u64 = 100;

fn wrong(world: &World) -> Result<(), Violation> {
    world.checker.violations.first().cloned().map_or(Ok(()), Err)
}

/// Nothing happens any more: for as long as the longest time-out, everybody stays with the one primary, and who is gone is forgotten.
fn rest(world: &mut World) -> Result<(), Violation> {
    let syncs = world.checker.judged;
    let end = world.now + world.plan.longest_timeout_ms() + 2500;
    while world.now < end {
        world.run_until(world.now + LOOK_MS);
        wrong(world)?;
        if let Err(why) = world.agreement() {
            return Err(Violation { at: world.now, what: format!("peace does not last: {why}") });
        }
    }
    let more = world.checker.judged;
    let what = if (more.full_syncs, more.partial_syncs) != (syncs.full_syncs, syncs.partial_syncs) {
        "a link was given up in peace".to_owned()
    } else if let Some(server) = world.remembers_the_gone() {
        format!("server {server} keeps a replica that is gone")
    } else {
        return Ok(());
    };
    Err(Violation { at: world.now, what })
}

fn drive(world: &mut World) -> Result<Outcome, Violation> {
    world.run_until(world.plan.heal_at);
    wrong(world)?;
    world.heal();
    let (healed, bound) = (world.now, world.plan.bound_ms());
    // What was sent before may still make a second primary, which people then have to put right.
    let earliest = healed + if world.plan.rests { 2500 } else { WRITES_MS + LOOK_MS };
    while world.now < healed + bound {
        let settled = world.make_one_primary();
        if world.now >= healed + WRITES_MS {
            world.stop_writing();
        }
        world.run_until(world.now + LOOK_MS);
        wrong(world)?;
        if world.now > earliest && settled && world.agreement().is_ok() {
            let agreed_after_ms = world.now - healed;
            if world.plan.rests {
                rest(world)?;
            }
            if let Some(trial) = world.plan.trial {
                world.try_slow_link(trial);
                wrong(world)?;
            }
            return Ok(Outcome { trace: world.trace, steps: world.steps, agreed_after_ms });
        }
    }
    let why = world.agreement().err().unwrap_or_default();
    Err(Violation { at: world.now, what: format!("no agreement within {bound} ms: {why}") })
}

/// Runs a plan. What a node asserts is a violation, too.
///
/// # Errors
/// What is wrong first.
pub fn run(plan: &Plan, verbose: bool) -> Result<World, Violation> {
    run_to_end(plan, verbose).map(|(world, _)| world)
}

fn run_to_end(plan: &Plan, verbose: bool) -> Result<(World, Outcome), Violation> {
    let mut world = World::new(plan.clone());
    world.verbose = verbose;
    match catch(|| drive(&mut world)) {
        Ok(result) => result.map(|outcome| (world, outcome)),
        Err(what) => Err(Violation { at: world.now, what }),
    }
}

impl Explored for Plan {
    const SIMPLER: &'static [fn(&mut Self)] = &[
        |p| p.lost_per_mille = 0,
        |p| p.delay_ms = (1, 1),
        |p| p.buffer_bytes = 64 << 10,
        |p| p.feed_bytes = 16 << 10,
        |p| p.piece_ms = 0,
        |p| p.load_ms = 0,
        |p| p.save_ms = 0,
        |p| p.save_every_ms = 0,
        |p| p.watched = false,
        |p| p.aof = None,
        |p| p.shares = false,
        |p| p.trial = None,
        Self::heal_early,
        Self::set_plainly,
    ];

    fn from_seed(seed: u64) -> Self {
        Self::from_seed(seed)
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run_to_end(self, verbose).map(|(_, outcome)| outcome)
    }

    fn faults(&self) -> usize {
        self.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.faults.remove(fault);
    }
}
