//! Names and objects: what is accepted, and that no damage goes unnoticed.

use archive::catalog::Catalog;
use archive::error::{Damage, Fault};
use archive::object::{Reader, Writer};
use archive::restore::{Goal, Refusal, View};
use archive::store::Entry;
use archive::{Archiver, Name, Now, Origin, Position, ReplicationId, Scope, Settings, ShardId};
use sim::archives::Memory;

/// A name in which `A` and `B` stand for replication IDs, and `T` for the leading digits of a time.
fn text(short: &str) -> String {
    short.replace('A', &"a".repeat(40)).replace('B', &"b".repeat(40)).replace('T', "17000000000")
}

fn name(short: &str) -> Name {
    Name::parse(&text(short)).unwrap_or_else(|| panic!("{short}"))
}

fn catalog(names: &[&str]) -> Catalog {
    Catalog::new(names.iter().map(|short| Entry { name: name(short), bytes: 1 }))
}

#[test]
fn only_the_exact_spelling_is_a_name() {
    for good in [
        "base/T00-server-A-0.base",
        "base/T00-server-A-0.late",
        "stream/T00-T10-shard-B-5-9-A.late",
        "cuts/T00-T00.timely",
    ] {
        assert_eq!(name(good).to_string(), text(good));
    }
    for bad in [
        "base/T00-server-A-00.base",
        "base/T00-server-A-+0.base",
        "base/T00-server-A-0.base.bak",
        "base/T00-server-A-0 (1).base",
        "base/T00-server-A-0.timely",
        "base/T0-server-A-0.base",
        "x/base/T00-server-A-0.base",
        "stream/T10-T00-server-A-5-9.timely",
        "stream/T00-T10-server-A-9-5.timely",
        "stream/T00-T10-server-A-5-9-A.timely",
        "stream/T00-T10-server-A-5-9-B-B.timely",
        "stream/T00-T10-server-A-5-99999999999999999999.timely",
        "cuts/T00-T10.base",
    ] {
        assert_eq!(Name::parse(&text(bad)), None, "{bad}");
    }
}

#[test]
fn every_changed_byte_truncation_addition_and_other_name_is_noticed() {
    let (own, mut writer) = (name("base/T00-server-A-0.base"), Writer::default());
    let records =
        [writer.snapshot(b"first"), writer.snapshot(b"second"), writer.snapshot(b"third"), writer.finish(&own)];
    let whole = records.concat();
    let damage = |name: Name, bytes: &[u8]| match Reader::new(name, bytes).finish() {
        Err(Fault::Damaged(named, damage)) if *named == name => Some(damage),
        outcome => outcome.map(|()| None).unwrap(),
    };
    assert_eq!(damage(own, &whole), None);
    for at in 0..whole.len() {
        assert_eq!(damage(own, &whole[..at]), Some(Damage::Truncated(at as u64)));
        for bit in 0..8 {
            let mut altered = whole.clone();
            altered[at] ^= 1 << bit;
            assert!(damage(own, &altered).is_some(), "bit {bit} of byte {at}");
        }
    }
    for order in [&[0, 2, 1, 3][..], &[0, 1, 3], &[0, 1, 2, 3, 3]] {
        let bytes: Vec<u8> = order.iter().flat_map(|index| records[*index].clone()).collect();
        assert!(matches!(damage(own, &bytes), Some(Damage::Altered(_))), "{order:?}");
    }
    assert_eq!(damage(name("base/T00-server-A-1.base"), &whole), Some(Damage::Renamed(own.to_string())));
}

#[test]
fn a_missing_segment_is_a_hole_that_no_restore_passes() {
    let names = [
        "base/T00-server-A-0.base",
        "stream/T00-T10-server-A-0-10.timely",
        "stream/T10-T20-server-A-10-20.timely",
        "stream/T20-T30-server-A-20-30.timely",
        "stream/T30-T40-server-B-30-40-A.timely",
    ];
    let (store, whole) = (Memory::new(0), catalog(&names));
    assert_eq!((whole.holes().len(), whole.spans().len()), (0, 1));
    for (missing, last_ms) in [(0, None), (1, Some(0)), (2, Some(10)), (3, Some(20))] {
        let damaged = whole.without(&[name(names[missing])]);
        let holes = damaged.holes();
        assert_eq!(holes.iter().map(|hole| Name::Segment(hole.before)).collect::<Vec<_>>(), [name(names[missing + 1])]);
        assert_eq!(damaged.spans().last().map(|span| span.last_ms % 100), last_ms);
        let end = Position { id: ReplicationId::parse(text("B").as_bytes()).unwrap(), offset: 40 };
        assert_eq!(damaged.route(end, i64::MAX), None);
        assert_eq!(View::new(&store, damaged).plan(Goal::Latest, None), Err(Refusal::Hole(Box::new(holes[0]))));
    }
}

#[test]
fn a_missing_segment_next_to_a_renewed_base_is_found_and_a_full_sync_is_no_damage() {
    let stream = [
        "stream/T00-T10-server-A-0-10.timely",
        "stream/T10-T20-server-A-10-20.timely",
        "stream/T20-T30-server-A-20-30.timely",
        "stream/T30-T40-server-A-30-40.timely",
        "stream/T40-T50-server-A-40-50.timely",
    ];
    for base in ["base/T25-server-A-25.base", "base/T29-server-A-30.base", "base/T35-server-A-30.base"] {
        let whole = catalog(&[&["base/T00-server-A-0.base", base], &stream[..]].concat());
        assert_eq!((whole.holes(), whole.tears()), (vec![], vec![]));
        for missing in 1..4 {
            let damaged = whole.without(&[name(stream[missing])]);
            let found: Vec<Name> =
                [damaged.holes(), damaged.tears()].concat().iter().map(|hole| Name::Segment(hole.before)).collect();
            // A stream that begins after its base was taken is what a full sync leaves.
            let is_full_sync = base.contains("T29") && missing == 2;
            assert_eq!(found, Vec::from_iter((!is_full_sync).then(|| name(stream[missing + 1]))), "{base} {missing}");
        }
    }
}

#[test]
fn the_corpus_runs() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/archive")).unwrap();
    let inputs: Vec<Vec<u8>> = files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    assert!(inputs.len() >= 4);
    inputs.iter().for_each(|input| archive::fuzz::fuzz_archive(input));
}

#[test]
fn a_source_that_keeps_sending_unknown_commands_gets_one_new_base_an_hour() {
    let settings = Settings {
        scope: Scope::Server,
        spool_bytes: 1 << 30,
        segment_ms: 1000,
        base_ms: i64::MAX,
        is_command: |_| false,
    };
    let (at, shard) = (|ms| Now { ms, steady_ms: ms, agrees_with_system: true }, ShardId(0));
    let (mut core, mut bases) = (Archiver::new(settings, at(0), &[]), Vec::new());
    let mut position = Position { id: ReplicationId::parse(text("A").as_bytes()).unwrap(), offset: 0 };
    core.add_shard(at(0), shard, None);
    core.handle_base(at(0), shard, &core.name_base(0, position, None), 1, Origin::Link);
    for minute in 1..=130 {
        let (now, command) = (at(minute * 60_000), b"*1\r\n$4\r\nbump\r\n");
        core.handle_bytes(now, shard, command).unwrap();
        core.handle_tick(now);
        // The stream has the next such command before the base is stored.
        if core.wants_base(now, shard) {
            core.handle_base(now, shard, &core.name_base(now.ms, position, None), 1, Origin::Renewal);
            bases.push(minute);
        }
        position.offset += command.len() as u64;
    }
    assert_eq!((bases, core.take_unknown().len()), (vec![1, 2, 62, 122], 4));
}
