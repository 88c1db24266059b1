//! How long a proxy without a primary holds a new login.

use super::*;
use crate::proxy::Memory;

/// For how long a new connection waits that arrives with these requests at this time of an outage.
fn wait_of(requests: &[u8], arrival_ms: i64) -> i64 {
    let mut relay = Relay::default();
    relay.configure(Settings { is_proxy: true, timeout_ms: 10_000, ..Settings::default() });
    relay.find_primary(0, vec![address(1)], Memory::default());

    let mut times = (0..100_000).step_by(50);
    let closed_ms = times.find(|now_ms| {
        relay.tick(*now_ms);
        if *now_ms == arrival_ms {
            let login = Arrival { connected_ms: arrival_ms, is_local: true, ..arrival(Origin::New, requests) };
            relay.add(arrival_ms, 0, login);
        }

        while relay.poll().is_some() {}
        *now_ms >= arrival_ms && (!relay.sessions().has(0) || relay.sessions().is_closing(0))
    });
    closed_ms.unwrap() - arrival_ms
}

/// ioredis 5 exits after 20 attempts, which take only 10 s if each is closed at once.
#[test]
fn a_login_waits_four_seconds_at_any_time_of_an_outage() {
    for requests in
        [&b"AUTH secret\r\n"[..], b"AUTH secret\r\nINFO\r\n", b"AUTH secret\r\nINCR n\r\nPUBLISH news 1\r\n"]
    {
        assert_eq!([0, 3000, 10_000, 25_000].map(|arrival_ms| wait_of(requests, arrival_ms)), [4000; 4]);
    }
}

#[test]
fn a_login_with_messages_behind_it_waits_a_minute() {
    for requests in [&b"AUTH secret\r\nINFO\r\nPUBLISH news 1\r\n"[..], b"HELLO 3\r\nPSUBSCRIBE *\r\n"] {
        assert_eq!([0, 25_000].map(|arrival_ms| wait_of(requests, arrival_ms)), [60_000; 2]);
    }
    assert_eq!(wait_of(b"PUBLISH news 1\r\n", 0), 10_000);
}
