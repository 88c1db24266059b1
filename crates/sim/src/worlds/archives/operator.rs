//! An operator who converts a group to a cluster and back, and adds and removes shards as `rekindle group` does.

use super::source::{SHARDS, Source, Standing};
use super::store::Memory;
use super::world::Seen;
use archive::Name;
use base::rng::Rng;

pub struct Operator {
    rng: Rng,
    /// The next command begins no earlier.
    next_ms: i64,
}

impl Operator {
    pub fn new(mut rng: Rng, now_ms: i64) -> Self {
        Self { next_ms: now_ms + rng.below(8000) as i64, rng }
    }

    /// Continues the present command. If there is none and `may_begin` is set, it may begin one.
    pub fn step(&mut self, source: &mut Source, store: &Memory, may_begin: bool, seen: &mut Seen) {
        let unsettled = source.shards().find(|(_, primary)| primary.standing != Standing::Member);
        match unsettled.map(|(number, primary)| (number, primary.standing)) {
            Some((number, Standing::Joining)) => self.fill(source, store, number),
            Some((number, _)) => self.drain(source, number, seen),
            None if may_begin && source.now_ms() >= self.next_ms => return self.begin(source, seen),
            None => return,
        }
        self.next_ms = source.now_ms() + self.rng.below(4000) as i64;
    }

    fn pick(&mut self, numbers: &[usize]) -> usize {
        numbers[self.rng.below(numbers.len() as u64) as usize]
    }

    fn begin(&mut self, source: &mut Source, seen: &mut Seen) {
        let numbers = members(source);
        let free = (0..SHARDS).find(|number| !numbers.contains(number));
        let has_had_one_shard_only = source.primaries.len() == 1;
        if !source.is_cluster || (has_had_one_shard_only && self.rng.below(2) == 0) {
            seen.note(if source.is_cluster { "undone conversion" } else { "conversion" }, true);
            let down_until_ms = source.now_ms() + [0, 500, 3000][self.rng.below(3) as usize];
            source.convert(down_until_ms);
            self.next_ms = down_until_ms + self.rng.below(4000) as i64;
        } else if let Some(number) = free.filter(|_| numbers.len() == 1 || self.rng.below(2) == 0) {
            seen.note("added shard", true);
            seen.note("reused number", source.add_shard(number, &mut self.rng));
        } else {
            let number = self.pick(&numbers);
            source.primaries[number].standing = Standing::Leaving;
        }
    }

    /// Gives a new shard its first slot once the archive has its base.
    fn fill(&mut self, source: &mut Source, store: &Memory, number: usize) {
        let life = source.primaries[number].life;
        let is_own = |name: &Name| match name {
            Name::Base(base) => source.history(base.position.id).is_some_and(|primary| primary.life == life),
            Name::Segment(_) | Name::Cuts(_) => false,
        };
        if store.objects.borrow().keys().any(is_own) {
            let from = self.pick(&members(source));
            source.primaries[number].standing = Standing::Member;
            source.begin_move(from, number, &mut self.rng);
        }
    }

    /// Moves a shard's slots away, and then removes it.
    fn drain(&mut self, source: &mut Source, number: usize, seen: &mut Seen) {
        if source.is_drained(number) {
            source.primaries[number].standing = Standing::Removed;
            seen.note("removed shard", true);
        } else {
            let target = self.pick(&members(source));
            source.begin_move(number, target, &mut self.rng);
        }
    }
}

fn members(source: &Source) -> Vec<usize> {
    source.shards().filter(|(_, primary)| primary.standing == Standing::Member).map(|(number, _)| number).collect()
}
