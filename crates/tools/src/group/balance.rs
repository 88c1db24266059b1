//! Which slots move where when a shard is filled or emptied, and how they are cut into jobs. No I/O.

use base::shard::ShardNumber;
use base::slots::{SLOTS, Slot, SlotSet};
use std::collections::BTreeMap;

/// A job that fails begins again, and both shards hold its keys while it runs. So it has at most so much data.
const JOB_BYTES_MAX: u64 = 128 << 20;
/// The writers of a job's slots pause at its end, so it has at most so many.
const JOB_SLOTS_MAX: usize = 1024;

/// What a command wants of one shard.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    /// It gets an equal share, from the shards that have the most slots.
    Fill(ShardNumber),
    /// Its slots go to the shards that have the fewest.
    Empty(ShardNumber),
}

/// Slots that go from one shard to another.
#[derive(Clone, Debug)]
pub struct Transfer {
    pub from: ShardNumber,
    pub to: ShardNumber,
    pub slots: SlotSet,
}

/// All that is left to move. No slot moves between two shards that the goal does not name.
pub fn transfers(owners: &BTreeMap<ShardNumber, SlotSet>, goal: Goal) -> Vec<Transfer> {
    let (Goal::Fill(named) | Goal::Empty(named)) = goal;
    let due = match goal {
        Goal::Fill(_) => (SLOTS / owners.len()).saturating_sub(owners[&named].len()),
        Goal::Empty(_) => owners[&named].len(),
    };

    let mut sizes: BTreeMap<ShardNumber, usize> = owners.iter().map(|(number, slots)| (*number, slots.len())).collect();
    sizes.remove(&named);
    for _ in 0..due {
        match goal {
            Goal::Fill(_) => *sizes.values_mut().max().expect("another shard has the slots") -= 1,
            Goal::Empty(_) => *sizes.values_mut().min().expect("the first shard stays") += 1,
        }
    }

    let mut left = owners.clone();
    let mut all = Vec::new();
    for (other, size) in sizes {
        let mut transfer = match goal {
            Goal::Fill(_) => Transfer { from: other, to: named, slots: SlotSet::EMPTY },
            Goal::Empty(_) => Transfer { from: named, to: other, slots: SlotSet::EMPTY },
        };
        let count = size.abs_diff(owners[&other].len());
        transfer.slots = left[&transfer.from].iter().take(count).collect();
        left.insert(transfer.from, left[&transfer.from].iter().skip(count).collect());

        if count > 0 {
            all.push(transfer);
        }
    }
    all
}

impl Transfer {
    /// The first part that is small enough for one job. One slot cannot be split, whatever its size.
    pub fn first_job(&self, bytes_of: impl Fn(Slot) -> u64) -> Self {
        let mut slots = SlotSet::EMPTY;
        let mut bytes = 0u64;
        for slot in self.slots.iter().take(JOB_SLOTS_MAX) {
            bytes = bytes.saturating_add(bytes_of(slot));
            if bytes > JOB_BYTES_MAX && !slots.is_empty() {
                break;
            }
            slots.insert(slot);
        }
        Self { slots, ..*self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plans again after each job, as the command does.
    fn reach(owners: &mut BTreeMap<ShardNumber, SlotSet>, goal: Goal) {
        let bytes_of = |slot: Slot| if slot.is_multiple_of(5000) { 1 << 30 } else { u64::from(slot) * 20 };
        let mut moved = SlotSet::EMPTY;
        while let Some(transfer) = transfers(owners, goal).first() {
            let job = transfer.first_job(bytes_of);
            assert!(job.slots.len() == 1 || job.slots.iter().map(bytes_of).sum::<u64>() <= JOB_BYTES_MAX);
            assert!((1..=JOB_SLOTS_MAX).contains(&job.slots.len()));

            for slot in job.slots.iter() {
                assert!(moved.insert(slot), "the slot {slot} moves twice");
                assert!(owners.get_mut(&job.from).unwrap().remove(slot));
                owners.get_mut(&job.to).unwrap().insert(slot);
            }
        }
    }

    #[test]
    fn shards_stay_even_through_growing_and_shrinking_in_bounded_jobs() {
        let mut owners = BTreeMap::from([(ShardNumber::FIRST, (0..SLOTS as Slot).collect::<SlotSet>())]);
        for number in [2, 3, 4, 5, 3, 6, 7, 3, 2, 7, 6, 4, 5, 3].map(|number| ShardNumber::new(number).unwrap()) {
            if owners.entry(number).or_default().is_empty() {
                reach(&mut owners, Goal::Fill(number));
            } else {
                reach(&mut owners, Goal::Empty(number));
                assert!(owners.remove(&number).unwrap().is_empty());
            }
            assert!(owners.values().all(|slots| slots.len().abs_diff(SLOTS / owners.len()) <= 1));
        }
        assert_eq!(owners.len(), 1);
    }
}
