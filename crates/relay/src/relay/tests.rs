//! The relay's own check of its invariants.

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
