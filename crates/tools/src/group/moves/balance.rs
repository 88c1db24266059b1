//! Which slots move where when a shard is filled or emptied, and how they are cut into jobs. No I/O.

use base::shard::ShardNumber;
use base::slots::{Slot, SlotSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most data in one job. A failed job begins again, and both shards hold a job's keys while it runs.
const JOB_BYTES_MAX: u64 = 128 << 20;
/// The most slots in one job. Writers to these slots pause at the job's end.
const JOB_SLOTS_MAX: usize = 1024;
/// A slot is large if it exceeds the size of all moving data divided by this number.
const LARGE_SLOT_PARTS: u64 = 100;

/// What a command wants of one shard.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    /// The shard gets an equal share, from the shards that have the most slots.
    Fill(ShardNumber),
    /// The shard's slots go to the shards that have the fewest.
    Empty(ShardNumber),
}

impl Goal {
    /// The shard that the command is about.
    pub fn shard(self) -> ShardNumber {
        let (Self::Fill(number) | Self::Empty(number)) = self;
        number
    }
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
    let named = goal.shard();
    let all_slots: usize = owners.values().map(SlotSet::len).sum();
    let due = match goal {
        Goal::Fill(_) => (all_slots / owners.len()).saturating_sub(owners[&named].len()),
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

/// Sends a slot to another shard if its planned target lacks room. All transfers must have one source. `rooms` has the
/// free bytes of each shard that may get slots. A slot that fits nowhere keeps its target.
pub fn within_rooms(
    planned: &[Transfer],
    mut rooms: BTreeMap<ShardNumber, u64>,
    bytes_of: impl Fn(Slot) -> u64,
) -> Vec<Transfer> {
    let mut slots = Vec::new();
    for transfer in planned {
        slots.extend(transfer.slots.iter().map(|slot| (slot, transfer)));
    }

    // Large slots choose first. The others keep their order, so that they stay in few ranges.
    let all_bytes = slots.iter().map(|(slot, _)| bytes_of(*slot)).fold(0, u64::saturating_add);
    let is_large = |slot: Slot| bytes_of(slot) > all_bytes / LARGE_SLOT_PARTS;
    slots.sort_by_key(|(slot, _)| Reverse(if is_large(*slot) { bytes_of(*slot) } else { 0 }));

    let mut substitutes = BTreeMap::new();
    let mut fitted = BTreeMap::new();
    for (slot, &Transfer { from, to: planned_to, .. }) in slots {
        let bytes = bytes_of(slot);
        let wanted = substitutes.get(&planned_to).copied().unwrap_or(planned_to);
        let mut candidates = [wanted].into_iter().chain(rooms.keys().copied());
        let to = candidates.find(|shard| rooms[shard] >= bytes).unwrap_or(wanted);
        if !is_large(slot) {
            substitutes.insert(planned_to, to);
        }

        rooms.insert(to, rooms[&to].saturating_sub(bytes));
        fitted.entry(to).or_insert(Transfer { from, to, slots: SlotSet::EMPTY }).slots.insert(slot);
    }
    fitted.into_values().collect()
}

impl Transfer {
    /// The slots from which [`Self::first_job`] chooses.
    pub fn first_slots(&self) -> SlotSet {
        self.slots.iter().take(JOB_SLOTS_MAX).collect()
    }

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
    use base::slots::SLOTS;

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

    /// Empties shard 3, with a new plan after each job. Returns the slots of the others, unless a job lacks room.
    fn empty_into(rooms: [u64; 2], bytes_of: fn(Slot) -> u64) -> Option<[SlotSet; 2]> {
        let [first, second, third] = [1, 2, 3].map(|number| ShardNumber::new(number).unwrap());
        let ranges = [(first, 0..5462), (second, 5462..10923), (third, 10923..16384)];
        let mut owners = BTreeMap::from(ranges.map(|(number, range)| (number, range.collect::<SlotSet>())));
        let mut rooms = BTreeMap::from([(first, rooms[0]), (second, rooms[1])]);

        loop {
            let plan = within_rooms(&transfers(&owners, Goal::Empty(third)), rooms.clone(), bytes_of);
            let Some(transfer) = plan.first() else { return Some([first, second].map(|own| owners[&own].clone())) };
            let job = transfer.first_job(bytes_of);

            rooms.insert(job.to, rooms[&job.to].checked_sub(job.slots.iter().map(bytes_of).sum())?);
            for slot in job.slots.iter() {
                assert!(owners.get_mut(&third).unwrap().remove(slot));
                owners.get_mut(&job.to).unwrap().insert(slot);
            }
        }
    }

    #[test]
    fn a_slot_takes_another_target_only_if_its_own_lacks_room() {
        let one_large = |slot| if slot == 11_000 { 20_000_000 } else { 100 };
        let [first, second] = empty_into([u64::MAX; 2], one_large).unwrap();
        assert!(first.contains(11_000) && first.len() == second.len());

        let [first, second] = empty_into([10_000_000, 20_100_000], one_large).unwrap();
        assert!(second.contains(11_000) && first.len() + second.len() == SLOTS);
        assert_eq!(empty_into([19_000_000; 2], one_large), None);
    }

    #[test]
    fn small_slots_that_overflow_a_target_stay_in_few_ranges() {
        let every_other = |slot: Slot| u64::from(slot % 2) * 1000;
        let [first, second] = empty_into([500_000, 3_000_000], every_other).unwrap();
        assert_eq!(first.len() + second.len(), SLOTS);
        assert!(first.ranges().count() + second.ranges().count() < 20);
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
