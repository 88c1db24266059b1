//! Big sorted sets of short and long members against a sorted vector, with snapshots and defragmentation in between.

use super::*;
use crate::defrag::{Moves, Pass};
use crate::zset::page::SHORT_MAX;
use crate::zset::{Change, LexBound, ScoreBound};
use crate::{Element, Keyspace, Limits, Value, ValueDrain, ValueMut, ValueRef, ZSet};
use base::rng::Rng;

/// Scores are whole numbers, so that pairs have the order of the sorted set.
type Model = Vec<(i64, Vec<u8>)>;

fn limits() -> Limits {
    Limits { zset_max_listpack_entries: 0, ..Limits::default() }
}

fn below(rng: &mut Rng, end: usize) -> usize {
    rng.below(end as u64) as usize
}

/// From 0 to 300 bytes, on both sides of what a page holds itself; the long ones begin alike.
fn member(number: usize) -> Vec<u8> {
    let width = [0, 8, 14, SHORT_MAX, SHORT_MAX + 1, 31, 300][number % 7];
    if number == 0 { Vec::new() } else { format!("{number:0width$}").into_bytes() }
}

/// The bounds part the blocks, and no block between two others is nearly empty.
fn check_blocks(zset: &ZSet) {
    let blocks: Vec<&Block> = zset.table().unwrap().order().blocks().iter().collect();
    for pair in blocks.windows(2) {
        let (before, bound) = (&pair[0].page, pair[1].low.scored());
        assert!(before.get(before.len() - 1).compare(bound).is_lt() && bound.compare(pair[1].page.get(0)).is_le());
    }
    assert!(blocks.iter().skip(1).rev().skip(1).all(|block| block.page.len() >= SPARSE));
}

fn check(zset: &ZSet, model: &Model, rng: &mut Rng) {
    let owned = |(member, score): (base::listpack::Elem<'_>, f64)| (score as i64, member.to_vec());
    assert!(zset.iter().map(owned).eq(model.iter().cloned()));
    assert!(zset.iter_back_from(model.len().wrapping_sub(1)).map(owned).eq(model.iter().rev().cloned()));
    check_blocks(zset);
    for _ in 0..model.len().min(30) {
        let rank = below(rng, model.len());
        let (score, member) = &model[rank];
        assert_eq!((zset.rank(member), zset.score(member)), (Some(rank), Some(*score as f64)));
        assert!(zset.iter_from(rank).take(20).map(owned).eq(model[rank..].iter().take(20).cloned()));
        assert!(zset.iter_back_from(rank).take(20).map(owned).eq(model[..=rank].iter().rev().take(20).cloned()));
        let alike = model.partition_point(|pair| pair.0 < *score)..model.partition_point(|pair| pair.0 <= *score);
        let bound = ScoreBound::Included(*score as f64);
        assert_eq!(zset.ranks_by_score(bound, bound), alike);
        if alike.len() == model.len() {
            assert_eq!(zset.ranks_by_lex(LexBound::Excluded(member), LexBound::Max, false), rank + 1..model.len());
            assert_eq!(zset.ranks_by_lex(LexBound::Included(member), LexBound::Max, false), rank..model.len());
        }
    }
}

fn write(zset: &mut ZSet, model: &mut Model, rng: &mut Rng, score: i64, is_growing: bool) {
    let member = member(below(rng, 1500));
    let found = model.iter().position(|pair| pair.1 == member);
    match below(rng, if is_growing { 20 } else { 60 }) {
        0..18 => {
            let change = match found.map(|rank| model.remove(rank).0) {
                None => Change::Added,
                Some(old) if old == score => Change::Same,
                Some(_) => Change::Updated,
            };
            assert_eq!(zset.insert(&member, score as f64, &limits()), change);
            let pair = (score, member);
            model.insert(model.partition_point(|other| *other < pair), pair);
        }
        18 | 20..25 => {
            let start = [0, below(rng, model.len() + 1), model.len().saturating_sub(3)][below(rng, 3)];
            let (ranks, mut taken) = (start..model.len().min(start + below(rng, 12)), Model::new());
            zset.remove_ranks(ranks.clone(), |member, score| taken.push((score as i64, member.to_vec())));
            assert!(model.drain(ranks).eq(taken));
        }
        25 if below(rng, 4) == 0 => {
            // Enough for whole pages.
            let (count, mut taken) = (below(rng, 250), Model::new());
            let take = |member: base::listpack::Elem<'_>, score| taken.push((score as i64, member.to_vec()));
            if below(rng, 2) == 0 {
                zset.remove_highest(count, take);
                assert!(model.drain(model.len().saturating_sub(count)..).rev().eq(taken));
            } else {
                let start = [0, below(rng, model.len() + 1)][below(rng, 2)];
                zset.remove_ranks(start..start + count, take);
                assert!(model.drain(start..model.len().min(start + count)).eq(taken));
            }
        }
        _ => assert_eq!(zset.remove(&member), found.map(|rank| model.remove(rank).0 as f64)),
    }
}

/// `score` gives the score of a write from its number and a random one.
fn run(seed: u64, score: fn(i64, i64) -> i64) {
    let (mut keyspace, mut model, mut rng) = (Keyspace::new(1), Model::new(), Rng::new(seed));
    let mut zset = ZSet::new();
    zset.reserve(1, 0, &limits());
    keyspace.db_mut(0).insert_value(b"z", Value::ZSet(zset), None);
    let (mut pass, mut reader, mut copy) = (Pass::default(), None::<std::thread::JoinHandle<()>>, None);
    for round in 0..100 {
        let entry = keyspace.db_mut(0).get_mut(b"z").unwrap();
        let Some(ValueMut::ZSet(zset)) = entry.value_mut() else { panic!("it is a sorted set") };
        for step in 0..100 {
            let score = score(round * 100 + step, below(&mut rng, 1000) as i64);
            write(zset, &mut model, &mut rng, score, round % 50 < 30);
        }
        check(zset, &model, &mut rng);
        copy.take().into_iter().for_each(|(copy, then)| check(&copy, &then, &mut rng));
        match below(&mut rng, 5) {
            0 => copy = Some((zset.clone(), model.clone())),
            1 => {
                reader.take().into_iter().for_each(|reader| reader.join().unwrap());
                let (mut drain, mut then) = (ValueDrain::new(ValueRef::ZSet(zset)).unwrap(), model.clone());
                reader = Some(std::thread::spawn(move || {
                    while let Some(Element::Scored(member, score)) = drain.next() {
                        assert_eq!(Some((score as i64, member.to_vec())), then.pop(), "seed {seed}");
                    }
                    assert!(then.is_empty(), "seed {seed}");
                }));
            }
            _ => {}
        }
        let db = keyspace.db(0);
        db.prefetch(&[db.hash(b"z")], &());
        if pass.advance(&mut keyspace, &mut Moves::default(), || below(&mut rng, 40) > 0) {
            pass = Pass::default();
        }
    }
    reader.into_iter().for_each(|reader| reader.join().unwrap());
}

#[test]
fn members_keep_their_order_however_their_scores_come() {
    run(1, |_, random| random);
    run(2, |_, random| random % 5);
    run(3, |_, _| 7);
    run(4, |number, _| number);
    run(5, |number, _| -number);
}

#[test]
fn a_removal_of_any_share_leaves_the_other_members_and_a_copy_whole() {
    let (mut rng, mut full) = (Rng::new(7), ZSet::new());
    let mut all: Model = (0..1000).map(|number| (number as i64 % 50, member(number))).collect();
    for (score, member) in &all {
        full.insert(member, *score as f64, &limits());
    }
    all.sort();
    for count in [500, 749, 750, 751, 999, 1000] {
        for start in [Some(0), Some((1000 - count) / 2), Some(1000 - count), None] {
            let (mut zset, mut model, mut taken) = (full.clone(), all.clone(), Model::new());
            let take = |member: base::listpack::Elem<'_>, score| taken.push((score as i64, member.to_vec()));
            if let Some(start) = start {
                zset.remove_ranks(start..start + count, take);
                assert!(model.drain(start..start + count).eq(taken));
            } else {
                zset.remove_highest(count, take);
                assert!(model.drain(1000 - count..).rev().eq(taken));
            }
            check(&zset, &model, &mut rng);
        }
    }
    check(&full, &all, &mut rng);
}

#[test]
fn members_that_come_in_order_leave_full_pages_behind() {
    let blocks = |zset: &ZSet| zset.table().unwrap().order().blocks().len();
    let mut loaded = crate::Elements::default();
    (0..1000).for_each(|number| loaded.add_scored(format!("{number:04}").as_bytes(), f64::from(number)));
    let fewest = blocks(&loaded.into_zset(&limits()).unwrap());
    for step in [1.0, -1.0] {
        let mut zset = ZSet::new();
        (0..1000)
            .for_each(|number| _ = zset.insert(format!("{number:04}").as_bytes(), f64::from(number) * step, &limits()));
        assert!(blocks(&zset) <= fewest + fewest / 10, "{} blocks, and {fewest} would do", blocks(&zset));
    }
}

#[test]
fn loaded_members_of_any_length_are_found_and_doubles_are_refused() {
    let (mut rng, load) = (Rng::new(6), |model: &Model| {
        let mut elements = crate::Elements::default();
        model.iter().for_each(|(score, member)| elements.add_scored(member, *score as f64));
        elements.into_zset(&limits())
    });
    let mut model: Model = (0..500).map(|number| (number as i64 % 3, member(number))).collect();
    let zset = load(&model).unwrap();
    model.sort();
    check(&zset, &model, &mut rng);
    // One of these doubles is the first member of a page, and its twin the last one of the page before.
    for double in &model[..20] {
        assert!(load(&[&model[..], std::slice::from_ref(double)].concat()).is_err());
    }
}
