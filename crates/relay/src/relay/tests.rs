//! The relay's own check of its invariants, and the order in which sessions get their links.

use super::*;
use crate::api::SessionToken;

/// A relay whose only session is opening a link.
fn opening() -> Relay {
    let mut relay = Relay::default();
    relay.configure(Settings { timeout_ms: 1000, ..Settings::default() });
    relay.set_view(0, View { place: Place::Via(("primary".into(), 1)), ..View::default() });
    let (address, token, requests) = ("client".into(), SessionToken::default(), b"PING\r\n".to_vec());
    relay.add(0, 0, Arrival { address, is_local: true, origin: Origin::New, token, requests, replies: Vec::new() });
    relay.check_invariants();
    relay
}

#[test]
#[should_panic(expected = "the relay wakes by each deadline")]
fn a_lost_timer_is_noticed() {
    let mut relay = opening();
    relay.wake_ms = None;
    relay.check_invariants();
}

#[test]
#[should_panic(expected = "the session that tries the route is opening a link")]
fn an_attempt_without_a_link_is_noticed() {
    let mut relay = opening();
    relay.get_mut(0).phase = Phase::Waiting(1000);
    relay.check_invariants();
}

#[test]
fn a_session_that_becomes_local_outranks_its_last_link() {
    let mut relay = opening();
    let last = relay.get(0).token.link_number;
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
    relay.take_requests(id, &mut Vec::new());
    relay.handle(now_ms, id, Event::FromPrimary(b"$14\r\nrekindle-relay\r\n*0\r\n+RELAYING run history\r\n"));
    assert!(matches!(relay.get(id).phase, Phase::Framed(_)), "{:?}", relay.get(id).phase);
}

/// A relay with a confirmed route, and the sessions of its idle crowd that are opening a link.
fn crowded() -> (Relay, Vec<SessionId>) {
    let mut relay = opening();
    assert_eq!(connecting(&mut relay), [0]);
    for id in 1..=CROWD {
        let (address, token) = ("client".into(), SessionToken::default());
        let (requests, replies) = (Vec::new(), Vec::new());
        relay.add(0, id, Arrival { address, is_local: true, origin: Origin::Moved, token, requests, replies });
    }
    accept(&mut relay, 0, 0);
    let first = connecting(&mut relay);
    assert_eq!(first.len(), crate::route::IDLE_OPENINGS_MAX);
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
            assert!(open.len() <= crate::route::IDLE_OPENINGS_MAX);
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
