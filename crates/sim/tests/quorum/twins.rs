//! Two servers with one ID, and one server at two addresses (rule 36).

use super::stage::{ALWAYS, Stage, Verdict};
use member::quorum::State;
use repl::mutants::{self, Mutant};
use sim::quorum::{Loss, Plan, World};

fn id(world: &World, s: usize) -> Option<String> {
    world.report(s).map(|report| report.id)
}

#[test]
pub fn a_refused_clone_helps_no_minority_to_elect() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 600, ..Plan::quiet(3, 4, ALWAYS) })?;
    let original = id(&stage, 2);
    [2, 3].into_iter().for_each(|s| stage.kill(s, Loss::Process));
    stage.clone_files(2, 3);
    // The clone starts while it can ask nobody for its ID.
    stage.split(&[3], &[0, 1, 2]);
    [3, 2].into_iter().for_each(|s| stage.start(s));
    stage.run_for(500);
    assert!(id(&stage, 2) == original && id(&stage, 3) == original);
    stage.heal_network();
    stage.run_for(5000);
    stage.split(&[0, 2], &[1, 3]);
    stage.run_for(8000);
    let has_one_primary = stage.is(0, State::Leading) && [1, 3].iter().all(|s| !stage.is(*s, State::Leading));
    stage.expect(has_one_primary, "the clone helps to elect a second primary")?;
    assert!(id(&stage, 2) == original && id(&stage, 3) != original);
    stage.end()
}

/// No primary refuses this clone, since it never finds one. `original` has led before the copy, or only leads after it.
fn a_clone_of_the_primary_takes_a_new_id(plan: Plan, original: usize) -> Verdict {
    let mut stage = Stage::new(plan)?;
    let first = id(&stage, original);
    for s in 0..4 {
        stage.kill(s, Loss::Process);
    }
    stage.clone_files(original, 3);
    stage.split(&[3], &[0, 1, 2]);
    stage.start(3);
    stage.run_for(500);
    for s in 0..3 {
        stage.start(s);
    }
    stage.run_for(5000);
    if !stage.is(original, State::Leading) {
        stage.elect(original)?;
    }
    assert!(id(&stage, original) == first && id(&stage, 3) == first);
    stage.heal_network();
    stage.run_for(8000);
    let holders = [original, 3].iter().filter(|s| id(&stage, **s) == first).count();
    stage.expect(holders == 1, "the primary's ID has no holder, or two")?;
    stage.end()
}

#[test]
pub fn a_server_that_has_the_id_of_the_primary_takes_a_new_one() -> Verdict {
    let plain = || Plan { failover_after_ms: 600, ..Plan::quiet(3, 4, ALWAYS) };
    for original in [0, 1] {
        a_clone_of_the_primary_takes_a_new_id(plain(), original)?;
        a_clone_of_the_primary_takes_a_new_id(plain().with_seeds(), original)?;
    }
    Ok(())
}

#[test]
fn without_its_calls_a_clone_of_the_primary_keeps_the_id() {
    let verdict = mutants::with(Mutant::QuorumCloneKeepsId, a_server_that_has_the_id_of_the_primary_takes_a_new_one);
    assert!(verdict.is_err_and(|found| found.what.contains("or two")));
}

/// A copy of a whole machine has the original's `replica-announce-ip` too.
#[test]
pub fn a_clone_that_announces_the_name_of_the_original_takes_a_new_id() -> Verdict {
    let mut stage = Stage::new(Plan { announces_names: true, ..Plan::quiet(3, 4, ALWAYS) })?;
    let original = id(&stage, 2);
    [2, 3].into_iter().for_each(|s| stage.kill(s, Loss::Process));
    stage.clone_files(2, 3);
    stage.rename(3, 2);
    stage.split(&[3], &[0, 1, 2]);
    [3, 2].into_iter().for_each(|s| stage.start(s));
    stage.run_for(500);
    assert!(id(&stage, 2) == original && id(&stage, 3) == original);
    stage.heal_network();
    stage.run_for(8000);
    stage.expect(id(&stage, 2) == original && id(&stage, 3) != original, "two servers have one ID")?;
    stage.kill(3, Loss::Process);
    stage.rename(3, 3);
    stage.end()
}

/// The voter announces another name after a power loss, and its old name still leads to it.
#[test]
pub fn a_voter_that_has_only_moved_keeps_its_id() -> Verdict {
    let mut stage = Stage::new(Plan { announces_names: true, ..Plan::quiet(3, 3, ALWAYS) })?;
    let before = id(&stage, 2);
    stage.kill(2, Loss::Power);
    stage.rename(2, 5);
    stage.point_name(5, 2);
    stage.start(2);
    stage.wait(|world| world.report(0).is_some_and(|report| report.duplicate.is_some()))?;
    stage.run_for(6000);
    stage.expect(id(&stage, 2) == before, "the voter has a new ID")?;
    assert_eq!(stage.report(0).unwrap().voters_up, 3);
    stage.end()
}
