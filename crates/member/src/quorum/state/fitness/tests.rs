use super::Ailment::{AppendFails, DiskHangs, DiskSlow, LinkDrops, SaveFails, StreamStalls};
use super::*;

const LEADING: Duty = Duty::Leading { is_stuck: false };
const STUCK: Duty = Duty::Leading { is_stuck: true };
const LAGGING: Duty = Duty::Following { lags: true };

/// A sound voter in a group of three.
fn sound(duty: Duty) -> Signs {
    Signs { duty, syncs_always: true, majority: 2, ..Signs::default() }
}

/// A primary whose syncs all take `own_ms`, beside voters whose syncs take `others_ms`.
fn syncing(own_ms: i64, others_ms: &[i64]) -> Signs {
    let own = SyncTimes { best_ms: own_ms, last_ms: own_ms, worst_ms: own_ms };
    let comparisons = others_ms.iter().map(|&other_ms| Comparison { own, other_ms }).collect();
    Signs { syncs: own, comparisons, ..sound(LEADING) }
}

fn slow() -> Signs {
    syncing(700, &[5, 5])
}

/// Shows the server each of these signs for so many seconds. Returns its judgement, and the time.
fn after(history: &[(Signs, i64)]) -> (Fitness, FreshTime) {
    let mut fitness = Fitness::default();
    let mut now_ms = FreshTime::default();
    for (signs, seconds) in history {
        for _ in 0..seconds * 10 {
            now_ms = now_ms + 100;
            fitness.judge(now_ms, signs);
        }
    }
    (fitness, now_ms)
}

#[test]
fn a_server_is_judged_by_the_work_that_it_completes() {
    let delivered = |duty| Signs { has_delivered: true, ..sound(duty) };
    let rewriting = |signs| Signs { writes_snapshot: true, ..signs };
    let every_second = |signs| Signs { syncs_always: false, ..signs };
    let table = [
        ("sound", vec![(sound(LEADING), 60)], None),
        ("a failed append", vec![(Signs { append_fails: true, ..slow() }, 9)], Some(AppendFails)),
        ("a hang", vec![(Signs { disk_hangs: true, ..slow() }, 9)], Some(DiskHangs)),
        ("a failed save", vec![(Signs { save_stops_writes: true, ..sound(LEADING) }, 1)], Some(SaveFails)),
        // The disk.
        ("the only slow disk", vec![(slow(), 6)], Some(DiskSlow)),
        ("a slow moment", vec![(slow(), 4)], None),
        ("two slow moments", vec![(slow(), 4), (sound(LEADING), 1), (slow(), 4)], None),
        ("a slow moment in an election", vec![(Signs { duty: Duty::Electing, ..slow() }, 1)], Some(DiskSlow)),
        ("slower, but fast enough", vec![(syncing(100, &[1, 1]), 60)], None),
        ("not far slower", vec![(syncing(700, &[200, 200]), 60)], None),
        ("no fast majority", vec![(syncing(700, &[5, 700]), 60)], None),
        ("a voter is down", vec![(syncing(700, &[5]), 60)], None),
        ("slowed by a rewrite", vec![(rewriting(slow()), 60)], None),
        ("too slow even for a rewrite", vec![(rewriting(syncing(2000, &[5, 5])), 6)], Some(DiskSlow)),
        ("no writer waits", vec![(every_second(slow()), 60)], None),
        ("writers wait even so", vec![(every_second(syncing(6000, &[5, 5])), 6)], Some(DiskSlow)),
        ("repaired", vec![(slow(), 6), (syncing(5, &[]), 1)], None),
        ("the others become as slow", vec![(slow(), 6), (syncing(700, &[700, 700]), 1)], None),
        ("the others fall silent", vec![(slow(), 6), (syncing(700, &[]), 60)], Some(DiskSlow)),
        ("a rewrite is no cure", vec![(slow(), 6), (rewriting(slow()), 60)], Some(DiskSlow)),
        // The link.
        ("a stuck stream and a lost check", vec![(sound(STUCK), 6)], Some(LinkDrops)),
        ("the voters are to blame", vec![(delivered(STUCK), 60)], None),
        ("the stream moves again", vec![(sound(STUCK), 1), (sound(LEADING), 1), (sound(Duty::Electing), 1)], None),
        ("deposed while stuck", vec![(sound(STUCK), 1), (sound(Duty::Electing), 1)], Some(LinkDrops)),
        ("small writes prove nothing", vec![(sound(STUCK), 6), (sound(LEADING), 600)], Some(LinkDrops)),
        ("a check arrives at last", vec![(sound(STUCK), 6), (delivered(Duty::Waiting), 1)], None),
        ("the group has ended", vec![(sound(STUCK), 6), (sound(Duty::None), 1)], None),
        // The stream.
        ("an idle primary", vec![(sound(Duty::Following { lags: false }), 60)], None),
        ("starved", vec![(sound(LAGGING), 6)], Some(StreamStalls)),
        ("slow and steady", (1..9).map(|arrived| (Signs { arrived, ..sound(LAGGING) }, 2)).collect(), None),
        ("a new link", vec![(sound(LAGGING), 3), (sound(Duty::Waiting), 1), (sound(LAGGING), 3)], Some(StreamStalls)),
        ("the primary dies", vec![(sound(LAGGING), 6), (sound(Duty::Electing), 9)], Some(StreamStalls)),
        ("data arrives", vec![(sound(LAGGING), 6), (Signs { arrived: 1, ..sound(LAGGING) }, 1)], None),
    ];

    for (case, history, expected) in table {
        assert_eq!(after(&history).0.ailment(), expected, "{case}");
    }
}

#[test]
fn an_ill_primary_gives_way_only_to_a_fit_voter() {
    let alone = Outlook { limit_ms: 1000, ..Outlook::default() };
    let lagging = Outlook { has_fit_voter: true, ..alone };
    let ready = Outlook { has_successor: true, ..lagging };
    let stuck_since = |ms| Outlook { stuck: Some((FreshTime::from_ms(ms), "stuck")), ..alone };
    let failing = || Signs { append_fails: true, ..sound(LEADING) };
    let refusing = || Signs { save_stops_writes: true, ..sound(LEADING) };
    let table = [
        (sound(LEADING), ready, Course::Stay),
        (sound(LEADING), stuck_since(9500), Course::Stay),
        (sound(LEADING), stuck_since(9000), Course::StepDown("stuck")),
        (failing(), alone, Course::Stay),
        (failing(), lagging, Course::StepDown(AppendFails.words())),
        (failing(), Outlook { limit_ms: 20_000, ..ready }, Course::Stay),
        (sound(STUCK), ready, Course::StepDown(LinkDrops.words())),
        (refusing(), alone, Course::Stay),
        (refusing(), ready, Course::HandOver(SaveFails.words())),
        (slow(), lagging, Course::Stay),
        (slow(), ready, Course::HandOver(DiskSlow.words())),
    ];

    for (signs, outlook, expected) in table {
        let (mut fitness, now_ms) = after(&[(signs.clone(), 10)]);
        assert_eq!(fitness.course(now_ms, outlook), expected, "{signs:?} {outlook:?}");
    }
}

#[test]
fn a_handover_that_does_not_end_becomes_a_step_down() {
    let outlook = Outlook { limit_ms: 1000, has_fit_voter: true, has_successor: true, ..Outlook::default() };
    let (mut fitness, now_ms) = after(&[(slow(), 10)]);

    let courses = [0, 1000, 5000].map(|ms| fitness.course(now_ms + ms, outlook));

    assert_eq!(courses, [Course::HandOver(DiskSlow.words()), Course::Stay, Course::StepDown(DiskSlow.words())]);
}
