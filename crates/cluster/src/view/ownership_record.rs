//! The ownership record: what a shard owns, as a part of its data.
//!
//! ```text
//!   <epoch>/<holder>/<shard>/<slots>[/>ID=<slots>][/<ID=<slots>]…[/<step>:JOB:SHARD=<slots>]…[/copied=<slots>]
//! ```
//! The primary of the group's `epoch`, whose id on the bus is `holder`, has written it. `>` lists the slots that migrate to a node, and
//! `<` those that are imported from one. Then come the intents, whose step is `offered`, `granted` or `prepared`, and the slots of
//! `context/group/copies.rs`. `<slots>` is like `0-5,9`, or empty. The text is one word of the group's record, so it is a stored format.
//!
//! The *former* slots are written as if they migrated to the node whose ID is all zeros. An earlier release ignores a
//! record with a new field, but skips a node that it does not know. For the same reason the shard's own intent is an
//! empty list for a reserved ID: 39 zeros, and then 1 for joining, 2 for leaving, or 3 for left. The
//! reserved ID that ends in 4 says that the shard has had a second one beside it.

use crate::formats::sets::{difference, insert_range, union};
use crate::formats::wire::NodeId;
use crate::formats::words::parse_slot;
use crate::view::{Open, View};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use base::shard::ShardIntent;
use base::slots::SlotSet;
use core::fmt;

/// The label of the former slots.
const FORMER: &str = ">0000000000000000000000000000000000000000";
/// The field of each intent that a shard can have, other than staying.
const SHARD_INTENTS: [(ShardIntent, &str); 3] = [
    (ShardIntent::Joining, ">0000000000000000000000000000000000000001="),
    (ShardIntent::Leaving, ">0000000000000000000000000000000000000002="),
    (ShardIntent::Left, ">0000000000000000000000000000000000000003="),
];
/// The field of [`SlotOwnership::has_met_other_shard`].
const MET_OTHER_SHARD: &str = ">0000000000000000000000000000000000000004=";

/// The slots of a shard and their moves, as its commit quorum records them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotOwnership {
    pub epoch: u64,
    pub holder: NodeId,
    pub shard: NodeId,
    pub slots: Box<SlotSet>,
    pub open: BTreeMap<u16, Open>,
    /// By the name of the job.
    pub intents: BTreeMap<NodeId, MigrationIntent>,
    /// The slots of which a target may have copies of keys.
    pub copied: BTreeSet<u16>,
    /// Whether the shard is joining or leaving the cluster.
    pub shard_intent: ShardIntent,
    /// Whether a shard with `group-shard` has ever had another shard in its cluster. It is never cleared.
    pub has_met_other_shard: bool,
    /// The slots that the shard has once owned or begun to import, and that are neither in `slots` nor open.
    former: Box<SlotSet>,
}

/// What a shard has promised in an atomic move of slots. It binds every later primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationIntent {
    pub step: Step,
    /// The shard at the other end.
    pub shard: NodeId,
    pub slots: Box<SlotSet>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The source will tell the target the outcome.
    Offered,
    /// The source never serves the slots again.
    Granted,
    /// The target keeps the keys until it is told the outcome.
    Prepared,
}

impl Step {
    fn word(self) -> &'static str {
        match self {
            Self::Offered => "offered",
            Self::Granted => "granted",
            Self::Prepared => "prepared",
        }
    }
}

fn parse_intent(label: &str, slots: &str) -> Option<(NodeId, MigrationIntent)> {
    let (step, ids) = label.split_once(':')?;
    let (name, shard) = ids.split_once(':')?;
    let step = [Step::Offered, Step::Granted, Step::Prepared].into_iter().find(|known| known.word() == step)?;
    let slots = Box::new(parse_slots(slots).filter(|slots| !slots.is_empty())?);
    Some((NodeId::parse(name.as_bytes())?, MigrationIntent { step, shard: NodeId::parse(shard.as_bytes())?, slots }))
}

fn parse_slots(text: &str) -> Option<SlotSet> {
    let mut slots = SlotSet::default();
    for range in text.split(',').filter(|_| !text.is_empty()) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let range = parse_slot(first.as_bytes())?..=parse_slot(last.as_bytes())?;
        insert_range(&mut slots, Some(range).filter(|range| !range.is_empty())?);
    }
    Some(slots)
}

fn write_slots(f: &mut fmt::Formatter<'_>, slots: &SlotSet) -> fmt::Result {
    slots.ranges().enumerate().try_for_each(|(at, range)| {
        write!(f, "{}{}", if at == 0 { "" } else { "," }, range.start())?;
        if range.start() == range.end() { Ok(()) } else { write!(f, "-{}", range.end()) }
    })
}

impl SlotOwnership {
    /// What this node's shard has in its view, with this node as the holder. The view knows no intents and no copies.
    pub fn of(view: &View, epoch: u64) -> Self {
        let (myself, open) = (view.myself(), view.open_slots().into_iter().collect());
        let slots = Box::new(view.head_of(myself).slots().clone());
        Self {
            epoch,
            holder: myself.id,
            shard: myself.shard,
            slots,
            open,
            intents: BTreeMap::new(),
            copied: BTreeSet::new(),
            shard_intent: ShardIntent::Staying,
            has_met_other_shard: false,
            former: Box::default(),
        }
    }

    /// The slots that the shard owns or imports, or once did. A key of any other slot is older than the shard.
    pub fn ever_held(&self) -> SlotSet {
        union(&self.in_use(), &self.former)
    }

    /// The slots that the shard owns, has open, or is moving.
    pub fn in_use(&self) -> SlotSet {
        let mut all = SlotSet::clone(&self.slots);
        all.extend(self.open.keys().copied());
        self.intents.values().fold(all, |all, intent| union(&all, &intent.slots))
    }

    /// Adds slots to [`Self::ever_held`].
    pub fn remember(&mut self, held: &SlotSet) {
        *self.former = difference(&union(&self.former, held), &self.slots);
        for slot in self.open.keys() {
            self.former.remove(*slot);
        }
    }

    /// `FORCE` may have lost later ownership records. Then the bus knows of whole moves that this one lacks, and a claim on another
    /// shard's slot could make that shard delete its keys. A move that this record shows as under way is settled as after an election.
    pub fn catch_up_with(&mut self, view: &View) {
        let held = self.ever_held();
        let moving =
            self.intents.values().fold(self.open.keys().copied().collect(), |all, intent| union(&all, &intent.slots));
        for node in view.voters() {
            let slots = difference(&node.owned.claimed(), &moving);
            *self.slots =
                if node.shard == self.shard { union(&self.slots, &slots) } else { difference(&self.slots, &slots) };
        }
        self.remember(&held);
    }

    /// The slots of the intents with this step.
    pub fn slots_with_intent(&self, step: Step) -> SlotSet {
        let intents = self.intents.values().filter(|intent| intent.step == step);
        intents.fold(SlotSet::default(), |all, intent| union(&all, &intent.slots))
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (mut fields, id) = (text.split('/'), |word: &str| NodeId::parse(word.as_bytes()));
        let epoch = u64::try_from(base::num::parse_i64(fields.next()?.as_bytes())?).ok()?;
        let (holder, shard) = (id(fields.next()?)?, id(fields.next()?)?);
        let mut ownership = Self {
            epoch,
            holder,
            shard,
            slots: Box::new(parse_slots(fields.next()?)?),
            open: BTreeMap::new(),
            intents: BTreeMap::new(),
            copied: BTreeSet::new(),
            shard_intent: ShardIntent::Staying,
            has_met_other_shard: false,
            former: Box::default(),
        };
        for field in fields {
            if let Some((intent, _)) = SHARD_INTENTS.iter().find(|(_, known)| *known == field) {
                if ownership.shard_intent != ShardIntent::Staying {
                    return None;
                }
                ownership.shard_intent = *intent;
                continue;
            }

            if field == MET_OTHER_SHARD {
                ownership.has_met_other_shard = true;
                continue;
            }

            let (peer, slots) = field.split_once('=')?;
            if peer == FORMER {
                *ownership.former = union(&ownership.former, &parse_slots(slots)?);
                continue;
            }

            let open = match peer.split_at_checked(1)? {
                (">", peer) => Open::MigratingTo(id(peer)?),
                ("<", peer) => Open::ImportingFrom(id(peer)?),
                _ if peer == "copied" && ownership.copied.is_empty() => {
                    ownership.copied = parse_slots(slots).filter(|slots| !slots.is_empty())?.iter().collect();
                    continue;
                }
                _ => {
                    let (name, intent) = parse_intent(peer, slots)?;
                    ownership.intents.insert(name, intent).is_none().then_some(())?;
                    continue;
                }
            };
            for slot in parse_slots(slots)?.iter() {
                ownership.open.insert(slot, open).is_none().then_some(())?;
            }
        }
        Some(ownership)
    }

    /// Makes this node the primary of exactly what the ownership record lists, with this config epoch.
    pub fn install(&self, view: &mut View, config_epoch: u64) {
        let (me, mut slots) = (view.me(), (*self.slots).clone());
        view.make_primary(me);
        view.set_shard(me, self.shard);
        view.raise_epoch(me, config_epoch);
        view.close_all_slots();
        for (&slot, &open) in &self.open {
            // The ownership record may be older than a failover at the other end.
            let Some(peer) = view.member(open.peer()).map(|peer| view.head_of(peer)) else { continue };
            match open {
                // The move has ended since.
                Open::MigratingTo(_) if peer.slots().contains(slot) => _ = slots.remove(slot),
                Open::MigratingTo(_) => view.set_open(slot, Some(Open::MigratingTo(peer.id))),
                Open::ImportingFrom(_) => view.set_open(slot, Some(Open::ImportingFrom(peer.id))),
            }
        }
        view.assign(&view.myself().slots().clone(), None);
        view.assign(&slots, Some(me));
    }
}

impl fmt::Display for SlotOwnership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/", self.epoch, self.holder, self.shard)?;
        write_slots(f, &self.slots)?;
        let mut lists = BTreeMap::<_, SlotSet>::new();
        for (&slot, open) in &self.open {
            let sign = if matches!(open, Open::MigratingTo(_)) { '>' } else { '<' };
            lists.entry((sign, open.peer())).or_default().insert(slot);
        }
        lists.iter().try_for_each(|((sign, peer), slots)| {
            write!(f, "/{sign}{peer}=")?;
            write_slots(f, slots)
        })?;
        if !self.former.is_empty() {
            write!(f, "/{FORMER}=")?;
            write_slots(f, &self.former)?;
        }
        if let Some((_, field)) = SHARD_INTENTS.iter().find(|(intent, _)| *intent == self.shard_intent) {
            write!(f, "/{field}")?;
        }
        if self.has_met_other_shard {
            write!(f, "/{MET_OTHER_SHARD}")?;
        }
        self.intents.iter().try_for_each(|(name, intent)| {
            write!(f, "/{}:{name}:{}=", intent.step.word(), intent.shard)?;
            write_slots(f, &intent.slots)
        })?;
        if !self.copied.is_empty() {
            f.write_str("/copied=")?;
            write_slots(f, &self.copied.iter().copied().collect())?;
        }
        Ok(())
    }
}

/// The fuzz target: whatever is read is written in a form that reads the same.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz(input: &[u8]) {
    if let Some(ownership) = str::from_utf8(input).ok().and_then(SlotOwnership::parse) {
        assert_eq!(SlotOwnership::parse(&alloc::format!("{ownership}")), Some(ownership));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::{String, ToString};

    fn text(form: &str) -> String {
        form.replace('A', &"a".repeat(40)).replace('B', &"b".repeat(40))
    }

    #[test]
    fn a_record_lists_slots_and_their_moves() {
        let (written, b) = (text("7/A/B/0-2,9/<B=16383/>B=1-2"), NodeId::parse(&[b'b'; 40]).unwrap());
        let ownership = SlotOwnership::parse(&written).unwrap();
        assert_eq!((ownership.epoch, ownership.shard, &*ownership.slots), (7, b, &SlotSet::from_iter([0, 1, 2, 9])));
        let open = [(1, Open::MigratingTo(b)), (2, Open::MigratingTo(b)), (16383, Open::ImportingFrom(b))];
        assert_eq!((&ownership.open, ownership.to_string()), (&open.into(), written));
        assert!(SlotOwnership::parse(&text("1/A/A/")).unwrap().slots.is_empty());
    }

    #[test]
    fn a_record_lists_migration_intents() {
        let written = text("7/A/A/0-9/granted:A:B=1-2,4/prepared:B:B=20");
        let ownership = SlotOwnership::parse(&written).unwrap();
        let steps = [Step::Offered, Step::Granted, Step::Prepared].map(|step| ownership.slots_with_intent(step));
        assert_eq!(steps, [SlotSet::default(), SlotSet::from_iter([1, 2, 4]), SlotSet::from_iter([20])]);
        assert_eq!(ownership.to_string(), written);
        for intents in ["taken:A:B=1", "granted:A=1", "granted:A:B=", "granted:A:B=1/offered:A:B=2"] {
            assert_eq!(SlotOwnership::parse(&text(&alloc::format!("1/A/A/1/{intents}"))), None, "{intents}");
        }
    }

    #[test]
    fn a_record_lists_the_slots_with_copies() {
        let written = text("7/A/A/0-9/>B=1-3/copied=1,3");
        let ownership = SlotOwnership::parse(&written).unwrap();
        assert_eq!((&ownership.copied, ownership.to_string()), (&[1, 3].into(), written));
        for copies in ["copied=", "copied", "copied=1/copied=2"] {
            assert_eq!(SlotOwnership::parse(&text(&alloc::format!("1/A/A/1/{copies}"))), None, "{copies}");
        }
    }

    #[test]
    fn a_record_has_at_most_one_intent_of_its_shard() {
        let field = |digit: u8| alloc::format!("/>{digit:040}=");
        for (digit, intent) in [(1, ShardIntent::Joining), (2, ShardIntent::Leaving), (3, ShardIntent::Left)] {
            let written = text("7/A/A/0-9") + &field(digit);
            let ownership = SlotOwnership::parse(&written).unwrap();

            assert_eq!((ownership.shard_intent, ownership.open.len()), (intent, 0));
            assert_eq!(ownership.to_string(), written);
            assert_eq!(SlotOwnership::parse(&(written + &field(1))), None);
        }
    }

    /// An earlier release ignores a record that lists one slot under two nodes.
    #[test]
    fn a_former_slot_is_neither_owned_nor_open() {
        let mut ownership = SlotOwnership::parse(&text("7/A/A/0-9/<B=12")).unwrap();
        ownership.remember(&(5..=14).collect());

        let written = text(&alloc::format!("7/A/A/0-9/<B=12/>{}=10-11,13-14", "0".repeat(40)));
        assert_eq!(ownership.to_string(), written);
        assert_eq!(ownership.ever_held(), (0..=14).collect());
        assert_eq!(SlotOwnership::parse(&written), Some(ownership));
    }

    /// A server that loaded the file would call the voters that it lists, so only the ownership record is read.
    fn released(file: &[u8]) -> SlotOwnership {
        let file = String::from_utf8_lossy(file);
        let written = file.split_once(" deed=").unwrap().1.split(|c: char| !c.is_ascii_graphic()).next().unwrap();
        let ownership = SlotOwnership::parse(written).unwrap();
        assert_eq!(ownership.to_string(), written);
        ownership
    }

    #[test]
    fn the_records_of_released_builds_are_read_whole() {
        let ownership = released(include_bytes!("../../../../tests/fixtures/released/f223e30/deed.rdb"));
        let steps = [Step::Offered, Step::Granted, Step::Prepared].map(|step| ownership.slots_with_intent(step));
        assert_eq!(steps, [SlotSet::from_iter([10]), (0..=5).chain([7]).collect(), SlotSet::from_iter([9000])]);
        assert_eq!(*ownership.slots, (0..=8000).collect());
        let ownership = released(include_bytes!("../../../../tests/fixtures/released/97a9b4d/deed.rdb"));
        assert_eq!((ownership.copied, ownership.open.into_keys().collect()), ([3300].into(), alloc::vec![3300]));
        let ownership = released(include_bytes!("../../../../tests/fixtures/released/f753c939/deed.rdb"));
        assert_eq!(*ownership.former, (100..=199).chain(9000..=16383).collect());
        let ownership = released(include_bytes!("../../../../tests/fixtures/released/804a7926/deed.rdb"));
        assert_eq!((ownership.shard_intent, *ownership.slots), (ShardIntent::Leaving, (8192..=16383).collect()));
        assert!(!ownership.has_met_other_shard);
        let ownership = released(include_bytes!("../../../../tests/fixtures/released/807efc9b/deed.rdb"));
        assert!(ownership.has_met_other_shard);
    }

    #[test]
    fn a_damaged_record_is_refused_whole() {
        let forms =
            ["", "1/A/A", "-1/A/A/", "1/Aa/A/", "1/A/A/16384", "1/A/A/2-1", "1/A/A/1,", "1/A/A/1/", "1/A/A/1/é=1"];
        for form in forms.into_iter().chain(["1/A/A/1/>B", "1/A/A/1/B=1", "1/A/A/1/>B=1/<B=1"]) {
            assert_eq!(SlotOwnership::parse(&text(form)), None, "{form}");
        }
    }
}
