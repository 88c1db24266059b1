//! A client's cache must not outlast the first write on the next primary.

use super::proxy::{APP, Proxy};
use super::receipts::RECEIPTS;
use crate::support::Client;

/// Freezes the primary, and has another client of the same relay change the key that the first one has cached.
fn change_cached_key(uses_proxy: bool, tracking: &[&str]) {
    let options = [&APP.split(' ').collect::<Vec<_>>(), &RECEIPTS[..]].concat();
    let (group, ports) = super::failovers::voters_with("lease", &options);
    let proxy = Proxy::before(&group, &[]);
    let port = if uses_proxy { proxy.port } else { ports[2] };

    let [mut cache, mut writer] = [(); 2].map(|()| Client::tcp(port).unwrap());
    writer.ok(&["SET", "k", "old"]);
    cache.call(&["HELLO", "3"]);
    cache.ok(tracking);
    assert_eq!(cache.text(&["GET", "k"]), "old");
    assert!(!cache.has_been_closed());

    group.0[0].freeze();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    writer.ok(&["SET", "k", "new"]);
    assert!(cache.has_been_closed());
}

#[test]
fn a_proxy_closes_a_tracking_client_before_another_writes_on_the_next_primary() {
    change_cached_key(true, &["CLIENT", "TRACKING", "ON"]);
}

#[test]
fn a_server_closes_a_tracking_client_before_another_writes_on_the_next_primary() {
    change_cached_key(false, &["CLIENT", "TRACKING", "ON", "BCAST"]);
}
