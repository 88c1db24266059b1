//! A session that a move could close keeps its silent trunk, while the others move.

use super::{Guarded, TRUNK, linked};
use crate::support::client::texts;

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_subscriber_with_an_unanswered_ping_keeps_its_trunk() {
    let guarded = Guarded::start(&[]);
    let proxy = guarded.proxy();
    let mut subscriber = linked(proxy.port);
    subscriber.call(&["SUBSCRIBE", "news"]);
    let mut mover = linked(proxy.port);

    guarded.firewall.drop_flows(TRUNK);
    subscriber.send(&["PING"]);
    assert_eq!(mover.text(&["PING"]), "PONG");

    guarded.firewall.restore_flows(TRUNK);
    assert_eq!(texts(&subscriber.reply()), ["pong", ""]);
}
