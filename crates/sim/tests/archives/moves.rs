//! A slot moves key by key, and the archiver loses sight of its source.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::mutants::{self, Mutant};
use archive::restore::{Goal, View};
use archive::{Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::slots::{SLOTS, Slot, SlotSet};

const SOURCE: ShardId = ShardId(0);
const TARGET: ShardId = ShardId(1);
/// The last step in which the source answers.
const SILENCE: i64 = 10;
const END: i64 = 60;

/// Each shard has one write in each step.
fn position(shard: ShardId, step: i64) -> Position {
    let id = ReplicationId::parse(&[b'a' + shard.0 as u8; 40]).unwrap();
    Position { id, offset: step as u64 * WRITE.len() as u64 }
}

/// The positions of the latest data. The target imports the slot throughout, with a new epoch after the step `last`.
fn latest_ends(last: i64) -> Vec<Position> {
    let mut archiver = Directed::new(Scope::Shard);
    let all: SlotSet = (0..SLOTS as Slot).collect();
    for shard in [SOURCE, TARGET] {
        archiver.add_shard(time(0), shard, position(shard, 0));
    }

    for step in 1..=END {
        let now = time(step);
        let base = Slots { assigned: all.clone(), ..Slots::default() };
        let source = Slots { owned: all.clone(), migrating: [(0, Some(TARGET))].into(), ..base.clone() };
        let target = Slots { importing: (0..1).collect(), epoch: u64::from(step > last), ..base };

        for (shard, slots) in [(SOURCE, source), (TARGET, target)] {
            if shard == TARGET || step <= SILENCE {
                let sample = Sample { asked_ms: now.ms, answered_ms: now.ms, position: position(shard, step), slots };
                archiver.core.handle_bytes(now, shard, WRITE).unwrap();
                archiver.core.handle_sample(now, shard, sample);
            }
        }
        archiver.core.handle_tick(now);
    }

    let store = archiver.stop(time(END));
    View::new(&store, Catalog::load(&store).unwrap()).plan(Goal::Latest, None).unwrap().ends()
}

#[test]
fn cuts_follow_the_target_while_the_same_move_is_open() {
    assert_eq!(latest_ends(END), [position(SOURCE, SILENCE), position(TARGET, END)]);
}

/// The target may have taken the slot and given it back. Keys that had moved first would then be in neither share.
#[test]
fn no_cut_joins_the_source_of_one_move_with_the_target_of_a_later_one() {
    let wanted = [position(SOURCE, SILENCE), position(TARGET, 30)];

    assert_eq!(latest_ends(30), wanted);
    assert_ne!(mutants::with(Mutant::TwoMovesAreOne, || latest_ends(30)), wanted);
}
