//! Tells the data of one shard from that of a whole group, by the last record of its commit quorum.
//!
//! An archiver of an earlier release does not notice `rekindle group convert`. It then stores one shard under the
//! names of a whole server. `cluster/src/view/ownership_record.rs` has the format.

use crate::restore::slots::Slots;
use base::slots::{SLOTS, SlotSet};
use engine::engine::replay::Replayer;

/// The field of a shard that has once had all slots.
const FORMERLY_ALL: &str = ">0000000000000000000000000000000000000000=0-16383";

/// The slots of replayed data, if it is only a part of a cluster's.
pub(crate) fn partial_slots(replayer: &Replayer) -> Option<SlotSet> {
    let keyspace = &replayer.engine().store().keyspace;
    let has_keys = (0..keyspace.databases()).any(|db| !keyspace.db(db).is_empty());
    slots_in(replayer.record()?, has_keys)
}

fn slots_in(record: &str, has_keys: bool) -> Option<SlotSet> {
    let fields: Vec<&str> = record.split_once(" deed=")?.1.split('/').collect();
    let [epoch, _, _, ranges, moves @ ..] = &fields[..] else { return None };
    // Outside a cluster, the word has the sites and the removed machines.
    epoch.parse::<u64>().ok()?;

    let slots = Slots::parse(ranges).map_or(SlotSet::EMPTY, |slots| slots.set().clone());
    let is_being_converted = ranges.is_empty() && has_keys && matches!(moves, [] | [FORMERLY_ALL]);
    if slots.len() == SLOTS || is_being_converted { None } else { Some(slots) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shard_beside_others_is_a_part() {
        for (word, has_keys, count) in [
            ("", true, None),
            (" deed=sites:main,main/a@db1:1,far/b@db2:1=ids:3/c,9/d", true, None),
            (" deed=2/a/b/0-16383", false, None),
            (" deed=2/a/b/0-16383/offered:j:s=0-99", true, None),
            (" deed=2/a/b/", true, None),
            (" deed=2/a/b/", false, Some(0)),
            (" deed=2/a/b//prepared:j:s=0-99", true, Some(0)),
            (" deed=2/a/b/0-99,200", true, Some(101)),
        ] {
            let slots = slots_in(&format!("quorum g 2 3 a@db1:1{word}"), has_keys);
            assert_eq!(slots.map(|slots| slots.len()), count, "{word}");
        }
    }
}
