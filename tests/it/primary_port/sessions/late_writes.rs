//! A trunk that a proxy keeps through its silence delivers no write of a client that has left.

use super::{Guarded, TRUNK, linked};
use crate::support::Client;
use crate::support::client::{bulk, texts};
use rustix::net::sockopt::set_socket_linger;
use std::time::Duration;

fn assert_no_late_write(leave: impl FnOnce(Client)) {
    let guarded = Guarded::start(&[]);
    let primary = guarded.primary();
    let proxy = guarded.proxy();
    let mut subscriber = linked(proxy.port);
    subscriber.call(&["SUBSCRIBE", "news"]);
    let mut leaver = linked(proxy.port);
    leaver.ok(&["CLIENT", "SETNAME", "leaver"]);

    // A reset discards what the proxy has not read, so the client stays until its write is on the trunk.
    guarded.firewall.drop_next_flow_at("old-value");
    leaver.send(&["SET", "k", "old-value"]);
    guarded.group.wait(|| !guarded.firewall.awaits_text());
    leave(leaver);

    let mut successor = Client::tcp(proxy.port).unwrap();
    successor.ok(&["SET", "k", "new-value"]);

    guarded.firewall.restore_flows(TRUNK);
    guarded.group.wait(|| guarded.clients_named("leaver") == 0);
    assert_eq!(primary.text(&["GET", "k"]), "new-value");

    // The subscriber has kept the old trunk, so its reply shows that the primary has read past the old write.
    assert_eq!(texts(&subscriber.call(&["PING"])), ["pong", ""]);
    assert_eq!(successor.call(&["GET", "k"]), bulk("new-value"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_write_of_a_client_that_has_closed_does_not_overwrite_a_later_one() {
    assert_no_late_write(drop);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_write_of_a_client_that_has_reset_its_connection_does_not_overwrite_a_later_one() {
    assert_no_late_write(|leaver| set_socket_linger(leaver.writer(), Some(Duration::ZERO)).unwrap());
}
