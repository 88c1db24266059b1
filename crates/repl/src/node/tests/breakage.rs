//! The pauses after a broken stream.

use crate::api::Event;
use crate::api::settings::Settings;
use crate::node::Node;
use crate::node::tests::{HISTORY, answer_psync, synced};
use crate::replica::link::LinkState;
use alloc::format;

/// Breaks the stream, completes the full sync that follows, and returns the pause in seconds.
fn break_and_resync(node: &mut Node, now_ms: &mut i64) -> i64 {
    node.handle(*now_ms, Event::StreamBroken { what: "a write failed".into() });
    let link = node.link().unwrap();
    assert_eq!((link.breakage().reason(), node.lineage().position()), (Some("a write failed"), None));
    let LinkState::Waiting { until_ms } = *link.state() else { panic!("{link:?}") };
    let pause_ms = until_ms - core::mem::replace(now_ms, until_ms);
    node.handle(until_ms, Event::Tick);
    answer_psync(node, until_ms, &format!("+FULLRESYNC {HISTORY} 7"));
    node.receive_data(until_ms, node.attempt(), true).unwrap();
    assert!(node.data_is_built(until_ms, node.attempt()));
    assert_eq!(node.link().unwrap().breakage().reason(), None);
    pause_ms / 1000
}

#[test]
fn the_pause_grows_across_successful_syncs_until_the_stream_stays_whole_for_an_hour() {
    let (mut node, mut now_ms) = (synced(3, Settings::default(), HISTORY, 0), 0);
    for expected_s in [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600] {
        now_ms += 59 * 60 * 1000;
        assert_eq!(break_and_resync(&mut node, &mut now_ms), expected_s);
    }
    now_ms += 60 * 60 * 1000;
    assert_eq!(break_and_resync(&mut node, &mut now_ms), 1);
    assert_eq!(node.link().unwrap().breakage().count(), 13);
}
