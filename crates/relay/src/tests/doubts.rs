//! What a session in doubt asks of its next primaries.

use super::*;
use crate::wire::doubt::RequestKind;

#[test]
fn a_session_whose_first_write_is_in_doubt_needs_the_history_of_the_lost_primary() {
    let mut relay = Relay::default();
    relay.configure(Settings { kind_of: Some(|_| RequestKind::Data), timeout_ms: 60_000, ..Settings::default() });
    relay.set_view(0, View { place: Place::Via(address(1)), ..View::default() });
    relay.add(0, 0, arrival(Origin::Moved, b"INCR n\r\n"));

    let answer = format!("+PONG\r\n*0\r\n+RELAYING run lost - carried once {} 10 version 3\r\n", "0".repeat(32));
    let mut sent = Vec::new();
    for event in [Event::Connected, Event::FromPrimary(answer.as_bytes()), Event::LinkLost("reset")] {
        while relay.poll().is_some() {}
        relay.sessions_mut().take_requests(0, &mut sent);
        relay.handle(0, 0, event);
    }
    assert!(sent.ends_with(b"INCR n\r\n"));

    relay.tick(1000);
    while relay.poll().is_some() {}
    relay.handle(1000, 0, Event::Connected);
    sent.clear();
    relay.sessions_mut().take_requests(0, &mut sent);

    let mut rest = &sent[..];
    let mut last = Value::Null;
    while let Some((request, len)) = resp::parse_value(rest).unwrap() {
        (last, rest) = (request, &rest[len..]);
    }
    let words: Vec<&[u8]> = last.elements()[1..].iter().map(|word| word.as_bytes().unwrap()).collect();
    let Introduction { token, doubt, .. } = Introduction::parse(&words).unwrap();

    assert!(doubt.is_some() && token.written > 0);
    assert_eq!(State::decode(&token.state).unwrap().history, b"lost");
}
