//! The restart states, the fence and the leadership check, driven through the public calls alone.

use crate::*;
use repl::{PsyncAnswer, ReplicaId, ReplicationId};

const HISTORY: &[u8] = &[b'1'; 40];
const LATER: &[u8] = &[b'9'; 40];
const A: ReplicaId = ReplicaId { number: 1, slot: 0 };
const B: ReplicaId = ReplicaId { number: 2, slot: 1 };
const FENCED: Writes = Writes::Refuse(Reason::Fenced);

fn at(ms: i64) -> Now {
    Now { ms, ..Now::default() }
}

fn host(last: u8) -> HostPort {
    (format!("10.0.0.{last}"), 6379)
}

/// The file of a server with three sentinels and two replicas.
fn recalled(last_line: &str) -> Recalled {
    let sentinels: String = (1..=3).map(|n| format!("sentinel id{n} 10.0.1.{n} 26379\n")).collect();
    let text = format!("server me\nname m\n{sentinels}replica 10.0.0.2 6379\nreplica 10.0.0.3 6379\n{last_line}");
    Recalled::Known(KnownSentinels::read(&text, "me", 0).unwrap())
}

/// Starts a server with data up to `offset`, or without any. The sentinels give these answers.
fn started(start: Start, offset: Option<u64>, answers: &[Answer]) -> Member {
    let mut member = Member::new([7; 20], Settings { replica_read_only: true, ..Settings::default() });
    member.handle(at(0), Event::Start(Box::new(start)));
    let position = offset.map(|offset| (ReplicationId::parse(HISTORY).unwrap(), offset));
    member.handle(
        at(0),
        Event::Loaded(Box::new(Loaded { position, has_snapshot_keys: offset.is_some(), ..Loaded::default() })),
    );
    for answer in answers {
        member.handle(at(0), Event::SentinelAnswered(host(100), answer.clone()));
        if matches!(answer, Answer::Other(_)) {
            member.handle(at(0), Event::SentinelListed { is_listed: true });
        }
    }
    while let Some(action) = member.poll() {
        match action {
            Action::InstallData => member.handle(at(0), Event::Installed { is_empty: offset.is_none() }),
            Action::MatchPrimary { primary: (host, _), .. } => {
                member.handle(at(0), Event::PrimaryMatched { was_replica: host == "replica.example" });
            }
            _ => {}
        }
    }
    member
}

fn crashed() -> Member {
    started(Start { recalled: recalled(""), ..Start::default() }, Some(500), &[Answer::Ours, Answer::Ours])
}

fn writes_at(member: &mut Member, now_ms: i64, is_watched: bool) -> Writes {
    member.handle(at(now_ms), Event::Tick { has_sentinel_subscriber: is_watched });
    member.status(now_ms).writes()
}

fn psync(
    member: &mut Member,
    now_ms: i64,
    client: ReplicaId,
    id: &[u8],
    offset: i64,
) -> Result<PsyncAnswer, SyncError> {
    member.psync(at(now_ms), SyncRequest { client, seen_ip: "10.0.0.2", id, offset, newest_feature: None })
}

#[test]
fn each_kind_of_restart_refuses_writes_for_its_own_time() {
    let (clean, three) = ("stopped-properly 500", |answer: Answer| vec![answer; 3]);
    for (recalled, answers, fence_ms) in [
        (Recalled::Nothing, vec![], 0),
        (recalled(clean), three(Answer::Ours), 0),
        (recalled("stopped-properly 501"), three(Answer::Ours), 1000),
        (recalled(""), three(Answer::Ours), 1000),
        (recalled(clean), three(Answer::Silent), 1000),
        (recalled(clean), vec![Answer::Other(host(2)), Answer::Silent, Answer::Silent], 1000),
        (recalled(clean), three(Answer::Other(host(9))), 10_000),
        (recalled(clean), three(Answer::Refused("NOAUTH".into())), 30_000),
        (recalled(clean), three(Answer::Unasked("no thread".into())), 30_000),
        (Recalled::Unreadable, vec![], 30_000),
    ] {
        let case = format!("{recalled:?} {answers:?}");
        let mut member = started(Start { recalled, ..Start::default() }, Some(500), &answers);
        if fence_ms > 0 {
            assert_eq!(writes_at(&mut member, fence_ms - 1, true), FENCED, "{case}");
        }
        assert_eq!(writes_at(&mut member, fence_ms, true), Writes::Accept, "{case}");
    }
}

#[test]
fn only_a_former_replica_is_followed_unless_the_sentinels_were_named_by_hand() {
    for (primary, was_replica) in [(host(2), true), (("replica.example".into(), 6379), true), (host(9), false)] {
        let answers = [Answer::Other(primary.clone()), Answer::Other(primary.clone())];
        let remembering = started(Start { recalled: recalled(""), ..Start::default() }, Some(500), &answers);
        assert_eq!(remembering.primary(), was_replica.then_some(&primary));
        let hint = Some(("m".into(), vec![host(100); 3]));
        assert_eq!(started(Start { hint, ..Start::default() }, Some(500), &answers).primary(), Some(&primary));
    }
}

#[test]
fn a_start_waits_for_silent_sentinels_until_the_driver_reports_the_time_out() {
    let mut member = started(Start { recalled: recalled(""), ..Start::default() }, Some(500), &[Answer::Ours]);
    assert_eq!(member.status(999).loading, Loading::AwaitingSentinels);
    member.handle(at(1000), Event::SentinelsTimedOut);
    assert!(std::iter::from_fn(|| member.poll()).any(|action| matches!(action, Action::InstallData)));
}

#[test]
fn answers_that_came_in_time_count_however_late_the_driver_passes_them_on() {
    for hint in [None, Some(("m".into(), vec![host(100); 3]))] {
        let mut member = started(Start { hint, recalled: recalled(""), ..Start::default() }, Some(500), &[]);
        let answers = [Answer::Ours, Answer::Other(host(2)), Answer::Other(host(2))];
        let late =
            [Event::RoundBegins, Event::BatchDone, Event::Tick { has_sentinel_subscriber: false }, Event::TickDone];
        let answers = answers.map(|answer| Event::SentinelAnswered(host(100), answer));
        for event in late.into_iter().chain(answers).chain([Event::SentinelsTimedOut]) {
            member.handle(at(60_000), event);
        }
        assert_eq!(member.primary(), Some(&host(2)));
    }
}

#[test]
fn the_fence_ends_when_all_replicas_have_resumed() {
    let mut member = crashed();
    psync(&mut member, 10, A, HISTORY, 501).unwrap();
    assert_eq!(member.status(10).writes(), FENCED, "the other one may have more");
    psync(&mut member, 10, B, HISTORY, 501).unwrap();
    assert_eq!(member.status(10).writes(), Writes::Accept);

    let mut member = started(Start { recalled: Recalled::Unreadable, ..Start::default() }, Some(500), &[]);
    psync(&mut member, 10, A, HISTORY, 501).unwrap();
    assert_eq!(member.status(10).writes(), Writes::Accept, "one replica is enough where their number is unknown");
}

#[test]
fn a_replica_with_more_data_extends_the_fence_and_keeps_its_data() {
    let mut member = crashed();
    assert_eq!(psync(&mut member, 10, A, HISTORY, 502), Err(SyncError::StartedWithLess));
    assert_eq!([2999, 3000].map(|ms| writes_at(&mut member, ms, true)), [FENCED, Writes::Accept]);
    assert_eq!(psync(&mut member, 3000, A, HISTORY, 502), Ok(PsyncAnswer::FullSync { refused: true }));
    // The data file may be older than the replica's replication ID. The offsets show who has more.
    assert_eq!(psync(&mut crashed(), 10, A, LATER, 502), Err(SyncError::StartedWithLess));
    assert_eq!(psync(&mut crashed(), 10, A, LATER, 501), Ok(PsyncAnswer::FullSync { refused: true }));
}

#[test]
fn a_server_that_lost_its_folder_is_fenced_once_sentinels_reconnect() {
    let mut member = started(Start::default(), None, &[]);
    assert_eq!(psync(&mut member, 10, A, HISTORY, 502), Err(SyncError::StartedEmpty));
    assert_eq!(writes_at(&mut member, 100, false), Writes::Accept, "without sentinels it serves, as Redis does");
    let writes = [200, 2999, 3000, 4000].map(|ms| writes_at(&mut member, ms, true));
    assert_eq!(writes, [FENCED, FENCED, Writes::Accept, Writes::Accept]);
}

#[test]
fn a_server_that_started_empty_does_not_empty_a_replica_at_once() {
    for (is_watched, until_ms) in [(false, 3000), (true, 10_000)] {
        let mut member = started(Start::default(), None, &[]);
        writes_at(&mut member, 0, is_watched);
        assert_eq!(psync(&mut member, until_ms - 1, A, HISTORY, 501), Err(SyncError::StartedEmpty));
        for id in [&b"?"[..], HISTORY] {
            assert!(psync(&mut member, 0, B, id, -1).is_ok(), "an empty replica is served at once");
        }
        assert!(psync(&mut member, until_ms, A, HISTORY, 501).is_ok());
    }
}

fn woken(after_ms: i64, is_watched: bool) -> Member {
    let mut member = started(Start::default(), Some(500), &[]);
    writes_at(&mut member, 0, is_watched);
    psync(&mut member, 0, A, HISTORY, 501).unwrap();
    member.handle(at(after_ms), Event::RoundBegins);
    member.record(b"heartbeat");
    member
}

#[test]
fn after_a_stall_writes_wait_for_a_fresh_acknowledgement_or_a_timeout() {
    let held = Writes::Hold(Reason::LeadershipCheck);
    assert_eq!([woken(499, true), woken(5000, false)].map(|member| member.status(5000).writes()), [Writes::Accept; 2]);
    for (acknowledged, now_ms, expected) in
        [(500, 5099, held), (509, 5001, Writes::Accept), (500, 5100, Writes::Accept)]
    {
        let mut member = woken(5000, true);
        member.handle(at(now_ms), Event::ReplicaAcknowledged(A, acknowledged));
        member.handle(at(now_ms), Event::BatchDone);
        assert_eq!(member.status(now_ms).writes(), expected, "{acknowledged} {now_ms}");
    }
}

#[test]
fn writes_are_refused_for_a_second_when_a_replica_has_left_during_a_stall() {
    let mut member = woken(5000, true);
    member.handle(at(5000), Event::ClientGone(A));
    member.handle(at(5000), Event::BatchDone);
    assert_eq!((member.status(5000).writes(), member.status(5000).hold()), (FENCED, None));
    assert_eq!([5999, 6000].map(|ms| writes_at(&mut member, ms, true)), [FENCED, Writes::Accept]);
}

#[test]
fn a_founding_waits_for_a_replica_that_has_fallen_silent() {
    for (silent_ms, is_founded) in [(100, true), (5000, false)] {
        // As in the server, the two steady clocks have different origins.
        let at = |ms: i64| Now { ms: 1_700_000_000_000 + ms, ns: ms as u64 * 1_000_000, unix_s: 0 };
        let mut member = started(Start::default(), Some(500), &[]);
        member.handle(at(0), Event::Quorum(quorum::Event::Address { host: "10.0.0.1".into(), port: 6379 }));
        member.set_voters(at(0), 3);
        let replicas = [(A, "10.0.0.2"), (B, "10.0.0.3")];
        let state_of = |client: ReplicaId| format!("- {:016} 0 0 0 follower 1 100 0", client.number);
        for (client, seen_ip) in replicas {
            let state = state_of(client);
            let from = quorum::Introduction { state: state.as_bytes(), seen_ip, own_ip: "10.0.0.1", has_right: true };
            member.contact_mut(client, seen_ip).port = 6379;
            member.contact_mut(client, seen_ip).capabilities.history = true;
            member.introduce(at(0), client, from).unwrap();
            member
                .psync(at(0), SyncRequest { client, seen_ip, id: HISTORY, offset: 501, newest_feature: None })
                .unwrap();
            member.handle(at(0), Event::ReplicaAcknowledged(client, 500));
        }
        member.handle(at(silent_ms), Event::Tick { has_sentinel_subscriber: false });
        // Both replicas answer on their peer links, so only the age of their acknowledgements can delay the founding.
        let actions: Vec<Action> = std::iter::from_fn(|| member.poll()).collect();
        // The calls begin with the handshakes, and a call that has waited too long is replaced by one on a new link.
        let closed: Vec<_> = actions
            .iter()
            .filter_map(
                |action| if let Action::Quorum(quorum::Action::Close { link }) = action { Some(*link) } else { None },
            )
            .collect();
        let mut answers = 0;
        for action in actions {
            let Action::Quorum(quorum::Action::Open { link, address: (host, _) }) = action else { continue };
            if closed.contains(&link) {
                continue;
            }
            let (client, _) = replicas.into_iter().find(|(_, ip)| *ip == host).unwrap();
            let line = format!("+{}", state_of(client)).into_bytes();
            member.handle(at(silent_ms), Event::Quorum(quorum::Event::Answered { link, line }));
            answers += 1;
        }
        assert_eq!(answers, 2);
        member.handle(at(silent_ms + 1), Event::Tick { has_sentinel_subscriber: false });
        let has_group = member.quorum_report(at(silent_ms + 1)).epoch > 0;
        assert_eq!(has_group, is_founded, "after {silent_ms} ms");
    }
}

#[test]
fn an_archiver_that_is_ahead_waits_without_prolonging_the_fence() {
    for (is_archiver, writes) in [(false, FENCED), (true, Writes::Accept)] {
        let mut member = crashed();
        member.contact_mut(A, "10.0.0.2").capabilities.archiver = is_archiver;
        assert_eq!(psync(&mut member, 10, A, HISTORY, 900), Err(SyncError::StartedWithLess));
        assert_eq!(writes_at(&mut member, 1000, true), writes);
    }
}

#[test]
fn archivers_do_not_end_the_fence() {
    for (is_archiver, writes) in [(false, Writes::Accept), (true, FENCED)] {
        let mut member = crashed();
        for client in [A, B] {
            member.contact_mut(client, "10.0.0.2").capabilities.archiver = is_archiver;
            assert!(matches!(psync(&mut member, 10, client, HISTORY, 501), Ok(PsyncAnswer::Continue(_))));
        }
        assert_eq!(writes_at(&mut member, 20, true), writes);
    }
}

#[test]
fn a_server_that_waits_for_its_quorum_gives_an_archiver_no_empty_snapshot() {
    let quorum = quorum::Start { voters: 3, ..quorum::Start::default() };
    let mut member = started(Start { quorum, ..Start::default() }, None, &[]);
    member.contact_mut(A, "10.0.0.2").capabilities.archiver = true;
    assert_eq!(psync(&mut member, 0, A, b"?", -1), Err(SyncError::Refused(repl::PsyncError::NothingCommitted)));
}
