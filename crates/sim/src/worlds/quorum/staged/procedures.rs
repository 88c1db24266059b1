//! The manual's procedures and a stranger's arrival, at random moments. Each run returns its trace.

use super::addresses::replace_by_stranger;
use super::stage::{ALWAYS, Stage, Verdict};
use crate::quorum::{Loss, Order, Persistence, Plan};
use base::rng::Rng;
use member::quorum::State;

/// Two voters lose their data. The operator repeats `FORCE` on one of them, while the only survivor is down, loading or
/// back.
pub fn force_after_a_lost_majority(seed: u64, verbose: bool) -> Verdict<u64> {
    let mut rng = Rng::new(seed);
    let delay_ms = (1, 1 + rng.below(10));
    let plan = Plan { seed, delay_ms, snapshot_ms: 10 + rng.below(1500), ..Plan::quiet(3, 3, ALWAYS) };
    let mut stage = Stage::begin(plan, verbose)?;
    let leader = rng.below(3) as usize;
    stage.elect(leader)?;
    let value = stage.write(leader, 1)?;
    stage.wait(|world| (0..3).all(|s| world.value(s, 1) == value))?;
    stage.run_for(100 + rng.below(500));

    let survivor = rng.below(3) as usize;
    let emptied = [(survivor + 1) % 3, (survivor + 2) % 3];
    stage.kill(survivor, [Loss::Process, Loss::Power][rng.below(2) as usize]);
    for s in emptied {
        stage.kill(s, Loss::Process);
        stage.lose_data_files(s);
        stage.start(s);
    }
    let forced = emptied[rng.below(2) as usize];
    let start_at = stage.now() + rng.below(6000);
    let mut force_at = stage.now() + rng.below(6000);
    while !stage.is(forced, State::Leading) {
        stage.expect(stage.now() < start_at + 30_000, "the group is not founded again")?;
        if stage.now() >= start_at {
            stage.start(survivor);
        }
        if stage.now() >= force_at && stage.is(forced, State::Joining) {
            stage.order(forced, Order::Force);
            force_at = stage.now() + 500 + rng.below(5000);
        }
        stage.run_for(1 + rng.below(100));
        stage.finish()?;
    }
    stage.expect(stage.value(forced, 1) == value, "the last copy of the data is erased")?;
    Ok(stage.trace)
}

/// A server with data of its own and `quorum-voters 3` starts at a dead voter's address, before or after the group's
/// election.
pub fn a_stranger_takes_an_address(seed: u64, verbose: bool) -> Verdict<u64> {
    let mut rng = Rng::new(seed);
    let delay_ms = (1, 1 + rng.below(10));
    let plan = Plan { seed, delay_ms, failover_after_ms: 600, ..Plan::quiet(3, 4, Persistence::Snapshots) };
    let mut stage = Stage::begin_with_stranger(plan, verbose)?;
    let value = stage.write(0, 1)?;
    let foreign = replace_by_stranger(&mut stage, rng.below(3) as usize, 10 + rng.below(2000))?;
    stage.run_for(5000);
    stage.finish()?;
    stage.expect(stage.value(3, 2) == foreign, "the stranger's data is erased")?;
    let leader = (0..3).find(|s| stage.is(*s, State::Leading));
    stage.expect(leader.is_some_and(|s| stage.value(s, 1) == value), "the group has no primary with its data")?;
    Ok(stage.trace)
}
