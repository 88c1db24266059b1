//! The relay's own check of its invariants, and the order in which sessions get their links.

use crate::api::{Action, Arrival, Event, LinkId, Origin, Place, SessionId, Settings, View};
use crate::relay::Relay;
use crate::session::Phase;
use crate::wire::closure::Refusal;
use crate::wire::doubt::{RequestKind, Resolution, Unproven};
use crate::wire::introduction::{Answer, Supervision};
use crate::wire::state::State;
use crate::wire::tag::{Grant, Tag};
use crate::wire::token::SessionToken;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A relay whose only session is opening a link.
fn opening() -> Relay {
    let mut relay = Relay::default();
    relay.configure(Settings { timeout_ms: 1000, ..Settings::default() });
    relay.set_view(0, View { place: Place::Via(("primary".into(), 1)), ..View::default() });
    let (address, token, requests) = ("client".into(), SessionToken::default(), b"PING\r\n".to_vec());
    relay.add(
        0,
        0,
        Arrival { address, is_local: true, connected_ms: 0, origin: Origin::New, token, requests, replies: Vec::new() },
    );
    relay.check_invariants();
    relay
}

#[test]
#[should_panic(expected = "the relay wakes by each deadline")]
fn a_lost_timer_is_noticed() {
    let mut relay = opening();
    _ = relay.sessions.begin_tick();
    relay.check_invariants();
}

#[test]
#[should_panic(expected = "the session that tries the route is opening a link")]
fn an_attempt_without_a_link_is_noticed() {
    let mut relay = opening();
    relay.sessions.get_mut(0).enter(Phase::Waiting(1000), Default::default());
    relay.check_invariants();
}

#[test]
fn a_session_that_becomes_local_outranks_its_last_link() {
    let mut relay = opening();
    let last = relay.sessions.get(0).resume().token.link_number;
    relay.set_view(0, View { place: Place::Here, ..View::default() });
    let number = |action| if let Action::RunHere { token, .. } = action { Some(token.link_number) } else { None };
    assert!(core::iter::from_fn(|| relay.poll()).find_map(number).unwrap() > last);
}

const CROWD: usize = 1000;

/// The sessions that have begun to open a link since the last call.
fn connecting(relay: &mut Relay) -> Vec<SessionId> {
    let connects = |action| if let Action::Connect(LinkId::Session(id), _) = action { Some(id) } else { None };
    core::iter::from_fn(|| relay.poll()).filter_map(connects).collect()
}

fn accept(relay: &mut Relay, now_ms: i64, id: SessionId) {
    relay.handle(now_ms, id, Event::Connected);
    relay.sessions_mut().take_requests(id, &mut Vec::new());
    relay.handle(
        now_ms,
        id,
        Event::FromPrimary(b"$14\r\nrekindle-relay\r\n*0\r\n+RELAYING run history - carried version 3\r\n"),
    );
    assert!(matches!(relay.sessions.get(id).phase(), Phase::Framed(_)), "{:?}", relay.sessions.get(id).phase());
}

/// A relay with a confirmed route, and the sessions of its idle crowd that are opening a link.
fn crowded() -> (Relay, Vec<SessionId>) {
    let mut relay = opening();
    assert_eq!(connecting(&mut relay), [0]);
    for id in 1..=CROWD {
        let (address, token) = ("client".into(), SessionToken::default());
        let (requests, replies) = (Vec::new(), Vec::new());
        relay.add(
            0,
            id,
            Arrival { address, is_local: true, connected_ms: 0, origin: Origin::Moved, token, requests, replies },
        );
    }
    accept(&mut relay, 0, 0);
    let first = connecting(&mut relay);
    assert_eq!(first.len(), crate::links::route::IDLE_OPENINGS_MAX);
    (relay, first)
}

#[test]
fn a_session_with_a_request_does_not_wait_for_an_idle_crowd() {
    let (mut relay, _) = crowded();
    relay.handle(0, CROWD, Event::FromClient(b"INCR a\r\n"));
    assert_eq!(connecting(&mut relay), [CROWD]);
}

#[test]
fn each_idle_session_gets_its_turn_when_others_are_accepted_or_gone() {
    for is_gone in [|_| false, |_| true, |id| id % 2 == 0] as [fn(SessionId) -> bool; 3] {
        let (mut relay, first) = crowded();
        let (mut open, mut served) = (VecDeque::from(first), 0);
        while let Some(id) = open.pop_front() {
            if is_gone(id) {
                relay.handle(0, id, Event::ClientGone)
            } else {
                accept(&mut relay, 0, id)
            }
            if relay.wake_ms().is_some_and(|at_ms| at_ms <= 0) {
                relay.tick(0);
            }
            open.extend(connecting(&mut relay));
            assert!(open.len() <= crate::links::route::IDLE_OPENINGS_MAX);
            served += 1;
        }
        assert_eq!(served, CROWD);
    }
}

#[test]
fn idle_sessions_stop_taking_turns_when_half_of_their_time_is_gone() {
    let (mut relay, first) = crowded();
    relay.tick(500);
    assert_eq!(connecting(&mut relay).len(), CROWD - first.len());
}

fn in_group(is_linked: bool) -> View {
    View { place: Place::Via(("primary".into(), 1)), history: "history".into(), is_linked, group: Some("ours".into()) }
}

/// A relay whose only session is idle, and has a tied link since the time 0.
fn tied(is_linked: bool) -> Relay {
    let mut relay = Relay::default();
    relay.configure(Settings { timeout_ms: 10_000, ..Settings::default() });
    relay.set_view(0, in_group(is_linked));

    let arrival = Arrival {
        address: "client".into(),
        is_local: true,
        connected_ms: 0,
        origin: Origin::Moved,
        token: SessionToken::default(),
        requests: Vec::new(),
        replies: Vec::new(),
    };
    relay.add(0, 0, arrival);
    introduce(&mut relay, 0, "+RELAYING first-run history ours tied version 3");
    assert!(relay.sessions.get(0).is_tied());
    relay
}

/// Answers the handshake of session 0, and returns its requests.
fn introduce(relay: &mut Relay, now_ms: i64, answer: &str) -> String {
    let mut requests = Vec::new();
    relay.handle(now_ms, 0, Event::Connected);
    relay.sessions_mut().take_requests(0, &mut requests);

    let replies = format!("$14\r\nrekindle-relay\r\n*0\r\n{answer}\r\n");
    relay.handle(now_ms, 0, Event::FromPrimary(replies.as_bytes()));
    String::from_utf8_lossy(&requests).into()
}

#[test]
fn a_lapse_excuses_a_lost_link_after_a_freeze_of_any_length() {
    for thaw_ms in [4000, 9900, 10_000, 600_000] {
        let mut relay = tied(true);
        relay.handle(thaw_ms, 0, Event::LinkLost("closed"));
        relay.tick(thaw_ms);
        assert!(introduce(&mut relay, thaw_ms, "-LAPSED over").contains("first-run"));

        // A primary refuses a session which says that this very process has closed its link.
        relay.tick(thaw_ms + 1000);
        let requests = introduce(&mut relay, thaw_ms + 1000, "+RELAYING first-run history ours tied version 3");
        assert!(!requests.contains("first-run"), "{thaw_ms}: {requests}");
    }
}

#[test]
fn a_client_that_leaves_has_given_up_by_the_age_of_its_request_and_not_of_its_last_link() {
    for (asked_ms, is_forwarded) in [(0, false), (590, true)] {
        let mut relay = tied(true);
        relay.handle(asked_ms, 0, Event::FromClient(b"INCR a\r\n"));
        relay.handle(600, 0, Event::LinkLost("closed"));
        relay.handle(610, 0, Event::ClientEnded);

        assert_eq!(!relay.sessions().is_closing(0), is_forwarded, "{asked_ms}");
    }
}

#[test]
fn only_a_replication_link_from_before_the_silence_keeps_the_contact() {
    for was_linked in [true, false] {
        let mut relay = tied(was_linked);
        relay.set_view(250, in_group(true));

        for now_ms in (250..4000).step_by(250) {
            relay.hear_replication(now_ms);
            relay.tick(now_ms);
        }
        assert_eq!(relay.sessions.get(0).is_tied(), was_linked);
    }
}

#[test]
fn a_link_to_a_dead_primary_ends_within_four_seconds_whenever_the_next_one_is_known() {
    for known_ms in (0..4000).step_by(50) {
        let mut relay = tied(true);
        relay.handle(0, 0, Event::FromClient(b"INCR a\r\n"));
        relay.sessions_mut().take_requests(0, &mut Vec::new());

        for now_ms in (0..4000).step_by(10) {
            if now_ms == known_ms {
                let next = (String::from("next"), 1);
                relay.note_tie(now_ms, &next, "second-run");
            }
            if relay.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
                relay.tick(now_ms);
            }
        }
        assert!(relay.sessions().is_closing(0), "{known_ms}");
    }
}

#[test]
fn a_primary_that_has_missed_a_beat_holds_a_session_only_until_it_counts_as_silent() {
    // With `quorum-failover-after 500`, the next primary can be known 400 ms after the last one has frozen.
    for known_ms in (0..1500).step_by(10) {
        let mut relay = tied(true);
        relay.handle(0, 0, Event::FromClient(b"INCR a\r\n"));
        relay.sessions_mut().take_requests(0, &mut Vec::new());

        relay.note_tie(known_ms, &(String::from("next"), 1), "second-run");
        let closed_ms = (known_ms..4000).step_by(10).find(|&now_ms| {
            if relay.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
                relay.tick(now_ms);
            }
            relay.sessions().is_closing(0)
        });

        let expected_ms = if known_ms < 400 { known_ms + 1000 } else { known_ms.max(700) };
        assert_eq!(closed_ms, Some(expected_ms), "{known_ms}");
    }
}

/// A relay that has become the primary itself. Its only session has written in the history `first`, and has then lost a
/// link to the history `second` with a write in flight, and before any frame.
fn winner_in_doubt() -> Relay {
    let mut relay = Relay::default();
    let kind_of: fn(&resp::Args) -> RequestKind = |_| RequestKind::Data;
    relay.configure(Settings { timeout_ms: 10_000, kind_of: Some(kind_of), ..Settings::default() });
    relay.set_view(0, View { group: None, ..in_group(true) });

    let state = State { history: "first".into(), ..State::default() }.encode();
    let arrival = Arrival {
        address: "client".into(),
        is_local: true,
        connected_ms: 0,
        origin: Origin::Moved,
        token: SessionToken { state, written: 5, ..SessionToken::default() },
        requests: Vec::new(),
        replies: Vec::new(),
    };
    relay.add(0, 0, arrival);

    let mut answer = resp::Out::default();
    let grant = Some(Grant { tag: Tag::new([1; 16]), settled: Some(10) });
    let (run_id, history) = ("run".into(), "second".into());
    Answer::Relaying {
        run_id,
        history,
        group: None,
        supervision: Supervision::None,
        has_messages: false,
        has_tracking: false,
        later_epoch: None,
        grant,
        resolution: None,
    }
    .encode(&mut answer);
    introduce(&mut relay, 0, String::from_utf8_lossy(&answer.buf).trim_end());

    relay.handle(0, 0, Event::FromClient(b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n"));
    relay.sessions_mut().take_requests(0, &mut Vec::new());
    relay.handle(0, 0, Event::LinkLost("reset"));
    relay.set_view(0, View { place: Place::Here, history: "third".into(), is_linked: false, group: None });
    assert!(asks_here(&mut relay));
    relay
}

fn asks_here(relay: &mut Relay) -> bool {
    core::iter::from_fn(|| relay.poll()).filter(|action| matches!(action, Action::AskHere(..))).count() > 0
}

#[test]
fn a_resolved_write_counts_in_the_history_of_the_lost_link() {
    let mut relay = winner_in_doubt();
    relay.resolve_here(0, 0, Ok(Resolution { executed: 21, written: 99, replies: b":1\r\n".into() }));

    let run_here = core::iter::from_fn(|| relay.poll()).find(|action| matches!(action, Action::RunHere { .. }));
    let Some(Action::RunHere { token, .. }) = run_here else { panic!("the session does not continue") };
    let history = State::decode(&token.state).unwrap().history;
    assert_eq!((&history[..], token.written), (&b"second"[..], 99));
}

#[test]
fn a_winner_asks_again_while_the_outcome_of_its_own_session_is_open() {
    let mut relay = winner_in_doubt();
    relay.resolve_here(0, 0, Err(Refusal::Unproven(Unproven::NotYet)));
    assert!(!relay.sessions().is_closing(0));

    let wake_ms = relay.wake_ms().unwrap();
    assert!(wake_ms < 100, "{wake_ms}");
    relay.tick(wake_ms);
    assert!(asks_here(&mut relay));
}
