//! The fuzz target: any bytes as what a primary answers to a relay, and as what a relay tells a primary.

use crate::{Action, Arrival, Event, Introduction, Origin, Place, Relay, SessionToken, Settings, State, View};
use alloc::vec::Vec;

/// The first byte gives the size of the pieces in which the others arrive. If it is even, the relay has a `group-name`.
///
/// # Panics
/// If a state does not survive its own encoding, or the relay makes more replies than it was sent bytes.
pub fn fuzz_relay(data: &[u8]) {
    let Some((piece, data)) = data.split_first() else { return };
    if let Some(state) = State::decode(data) {
        let bytes = state.encode();
        assert!(bytes.len() > crate::STATE_BYTES_MAX || State::decode(&bytes) == Some(state));
    }
    _ = Introduction::parse(&data.split(|byte| *byte == b' ').collect::<Vec<_>>());

    let mut relay = Relay::default();
    relay.configure(Settings {
        timeout_ms: 1000,
        group_name: (piece % 2 == 0).then(|| "shop".into()),
        ..Settings::default()
    });
    relay.see(0, View { place: Place::Via(("primary".into(), 1)), ..View::default() });
    let token = SessionToken { state: State::default().encode(), written: 0 };
    let (address, requests) = ("192.0.2.1:1".into(), b"PING\r\nPING\r\n".to_vec());
    relay.add(0, 0, Arrival { address, is_local: false, origin: Origin::New, token, requests, replies: Vec::new() });
    let (mut has_link, mut replies_len) = (false, 0);
    for (now_ms, bytes) in (0..).zip(data.chunks(usize::from(*piece) + 1)) {
        relay.tick(now_ms);
        while let Some(action) = relay.poll() {
            match action {
                Action::Connect(..) => {
                    has_link = true;
                    relay.handle(now_ms, 0, Event::Connected);
                }
                Action::Disconnect(_) => has_link = false,
                Action::Warn(text) | Action::Note(text) => assert!(!text.contains(['\r', '\n']), "{text:?}"),
                Action::Avoid(_) | Action::Tend(_) | Action::RunHere { .. } => {}
            }
        }
        if has_link {
            relay.take_requests(0, &mut Vec::new());
            relay.handle(now_ms, 0, Event::FromPrimary(bytes));
        }
        replies_len += relay.take_replies(0, Vec::new()).len();
    }
    assert!(replies_len <= 3 * data.len() + 200);
}

#[cfg(test)]
mod tests {
    extern crate std;

    use std::format;

    #[test]
    fn the_corpus_runs() {
        let folder = format!("{}/../../fuzz/corpus/relay", env!("CARGO_MANIFEST_DIR"));
        let mut files = 0;
        for file in std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder}: {error}")) {
            super::fuzz_relay(&std::fs::read(file.unwrap().path()).unwrap());
            files += 1;
        }
        assert!(files > 0, "{folder} is empty");
    }
}
