//! A stream against a model of plain maps, with clones that must keep what they saw.

use super::*;
use crate::{Element, ValueDrain, ValueRef};
use base::listpack::Listpack;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Fields = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Clone, Default)]
struct Model {
    entries: BTreeMap<StreamId, Fields>,
    /// The consumer of each pending entry.
    pending: BTreeMap<StreamId, u8>,
}

/// Entries are chosen by a number, see [`near`].
#[derive(Clone, Debug)]
enum Op {
    Add(usize, Fields),
    Delete(usize),
    DeleteLastAndRewind,
    Trim(usize, bool, Precision),
    Assign(usize, u8),
    Acknowledge(usize),
    RemoveConsumer(u8),
    Snapshot,
    Reload,
}

fn op() -> impl Strategy<Value = Op> {
    let value = prop_oneof![
        any::<i64>().prop_map(|n| n.to_string().into_bytes()),
        (0..200usize).prop_map(|len| vec![b'v'; len])
    ];
    let fields = prop::collection::vec(((b'9'..=b':').prop_map(|name| vec![name]), value), 1..3);
    let precision = prop_oneof![Just(Precision::Exact), (1..200usize).prop_map(|limit| Precision::Nodes { limit })];
    prop_oneof![
        6 => (1..30usize, fields).prop_map(|(count, fields)| Op::Add(count, fields)),
        4 => any::<usize>().prop_map(Op::Delete),
        1 => Just(Op::DeleteLastAndRewind),
        2 => (any::<usize>(), any::<bool>(), precision).prop_map(|(n, by_id, precision)| Op::Trim(n, by_id, precision)),
        3 => (any::<usize>(), 0..3u8).prop_map(|(n, consumer)| Op::Assign(n, consumer)),
        3 => any::<usize>().prop_map(Op::Acknowledge),
        1 => (0..3u8).prop_map(Op::RemoveConsumer),
        1 => Just(Op::Snapshot),
        1 => Just(Op::Reload),
    ]
}

/// The id of an entry, or the one after it.
fn near(model: &Model, n: usize) -> StreamId {
    let id = model.entries.keys().nth(n / 4 % model.entries.len().max(1)).copied().unwrap_or_default();
    if n.is_multiple_of(4) { id.successor().unwrap() } else { id }
}

fn reloaded(stream: &Stream) -> Stream {
    let (mut parts, mut loaded) = (ValueDrain::new(ValueRef::Stream(stream)).unwrap(), Stream::new());
    while let Some(part) = parts.next() {
        match part {
            Element::StreamNode(node) => {
                let listpack = Listpack::validate(node.to_listpack()).unwrap();
                loaded.load_node(&base::stream::Node::from_listpack(*node.base(), &listpack).unwrap());
            }
            Element::StreamEnd(counters, groups, _) => {
                loaded.load_end(*counters, groups.iter().map(Group::to_saved).collect(), None)
            }
            other => panic!("{other:?} in a stream"),
        }
    }
    loaded
}

fn apply(op: Op, stream: &mut Stream, model: &mut Model, limits: &Limits) {
    let group = stream.group_mut(b"g").unwrap().0;
    match op {
        Op::Add(count, fields) => {
            let entry = NewEntry::new(fields.iter().map(|(name, value)| (&name[..], &value[..]))).unwrap();
            for i in 1..=count as u64 {
                let last = stream.counters().last_id;
                let id = if i % 3 == 0 {
                    StreamId { ms: last.ms + (1 << i), seq: 0 }
                } else {
                    StreamId { seq: last.seq + i, ..last }
                };
                stream.push(id, &entry, limits);
                model.entries.insert(id, fields.clone());
            }
        }
        Op::Delete(n) => {
            let id = near(model, n);
            assert_eq!(stream.delete(id), model.entries.remove(&id).is_some());
        }
        Op::DeleteLastAndRewind => {
            assert!(model.entries.pop_last().is_none_or(|(id, _)| stream.delete(id)));
            stream.set_id(StreamId::MAX, None, Some(StreamId::MIN)).unwrap();
            stream.set_id(model.entries.keys().last().copied().unwrap_or_default(), None, None).unwrap();
        }
        Op::Trim(n, by_id, precision) => {
            let id = near(model, n);
            let excess = model.entries.range(..id).count();
            let threshold = if by_id { Threshold::MinId(id) } else { Threshold::MaxLen(model.entries.len() - excess) };
            let removed = stream.trim(threshold, precision).entries;
            match precision {
                Precision::Exact => assert_eq!(removed, excess),
                Precision::Nodes { limit } => assert!(removed <= excess.min(limit)),
            }
            (0..removed).for_each(|_| drop(model.entries.pop_first()));
        }
        Op::Assign(n, consumer) => {
            group.see(&[consumer], 0);
            for (&id, _) in model.entries.range(near(model, n)..).take(20) {
                group.assign(&[consumer], Delivery { id, time_ms: 0, count: 1 }, 0);
                model.pending.insert(id, consumer);
            }
        }
        Op::Acknowledge(n) => {
            let id = near(model, n);
            assert_eq!(
                group.acknowledge(id).map(|pending| pending.consumer.as_ref().unwrap()[0]),
                model.pending.remove(&id)
            );
        }
        Op::RemoveConsumer(consumer) => {
            let before = model.pending.len();
            model.pending.retain(|_, owner| *owner != consumer);
            assert_eq!(group.remove_consumer(&[consumer]).unwrap_or(0), before - model.pending.len());
        }
        Op::Snapshot => {}
        Op::Reload => *stream = reloaded(stream),
    }
}

fn check(stream: &Stream, model: &Model) {
    let log = stream.log();
    let owned = |entry: StreamEntry<'_>| {
        (entry.id, entry.fields().map(|(name, value)| (name.to_vec(), value.to_vec())).collect::<Fields>())
    };
    assert!(log.iter().map(owned).eq(model.entries.clone()));
    assert_eq!(stream.len(), model.entries.len());
    assert_eq!(stream.counters().first_id, model.entries.keys().next().copied().unwrap_or_default());
    assert_eq!(log.last().map(|entry| entry.id), model.entries.keys().last().copied());
    for id in (0..4 * stream.len()).rev().step_by(11).map(|n| near(model, n)).chain([StreamId::MIN, StreamId::MAX]) {
        assert!(
            log.starting_at(id).map(|entry| entry.id).take(5).eq(model.entries.range(id..).map(|(id, _)| *id).take(5))
        );
        assert!(
            log.back_from(id).map(|entry| entry.id).take(5).eq(model
                .entries
                .range(..=id)
                .rev()
                .map(|(id, _)| *id)
                .take(5))
        );
    }
    let group = stream.groups().get(b"g").unwrap();
    let pair = |pending: &Pending| (pending.delivery.id, pending.consumer.as_ref().unwrap()[0]);
    assert!(group.pending().iter().map(pair).eq(model.pending.clone()));
    for consumer in 0..3 {
        let expected = model.pending.clone().into_iter().filter(|(_, owner)| *owner == consumer);
        assert!(group.pending_of(&[consumer], StreamId::MIN).map(pair).eq(expected));
    }
}

proptest! {
    #[test]
    fn a_stream_and_its_snapshots_match_the_model(
        ops in prop::collection::vec(op(), 0..80),
        stream_node_max_entries in 0..6usize,
        stream_node_max_bytes in prop::sample::select(&[0, 300, 4096][..]),
    ) {
        let limits = Limits { stream_node_max_entries, stream_node_max_bytes, ..Limits::default() };
        let (mut stream, mut model, mut snapshots) = (Stream::new(), Model::default(), Vec::new());
        stream.add_group(b"g", Progress::default());
        for op in ops {
            if matches!(op, Op::Snapshot) {
                snapshots.push((stream.clone(), model.clone()));
            }
            apply(op, &mut stream, &mut model, &limits);
        }
        check(&stream, &model);
        snapshots.iter().for_each(|(stream, model)| check(stream, model));
    }
}
