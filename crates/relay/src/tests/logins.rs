//! How long a proxy without a primary holds a new login.

use super::*;
use crate::proxy::Memory;

/// For how long a login waits that arrives at this time of an outage.
fn wait_of_login_at(arrival_ms: i64) -> i64 {
    let mut relay = Relay::default();
    relay.configure(Settings { is_proxy: true, timeout_ms: 10_000, ..Settings::default() });
    relay.find_primary(0, vec![address(1)], Memory::default());

    let mut times = (0..60_000).step_by(50);
    let closed_ms = times.find(|now_ms| {
        relay.tick(*now_ms);
        if *now_ms == arrival_ms {
            let login =
                Arrival { connected_ms: arrival_ms, is_local: true, ..arrival(Origin::New, b"AUTH secret\r\n") };
            relay.add(arrival_ms, 0, login);
        }

        while relay.poll().is_some() {}
        *now_ms >= arrival_ms && (!relay.sessions().has(0) || relay.sessions().is_closing(0))
    });
    closed_ms.unwrap() - arrival_ms
}

#[test]
fn a_login_waits_four_seconds_early_in_an_outage_and_not_at_all_once_that_has_closed_the_open_connections() {
    assert_eq!([0, 3000, 10_000, 25_000].map(wait_of_login_at), [4000, 4000, 0, 0]);
}
