//! When full syncs begin.

use crate::api::settings::Settings;
use crate::api::{Action, Event, ReplicaId, TransferError};
use crate::node::Node;
use alloc::vec::Vec;

#[test]
fn full_syncs_back_off_while_their_file_cannot_be_written() {
    let mut node = Node::new([1; 20], Settings { diskless_sync: false, ..Settings::default() });
    node.begin_to_serve(0);
    let (replica, mut attempts) = (ReplicaId { number: 1, slot: 0 }, Vec::new());
    for second in 0..100 {
        let now_ms = second * 1000;
        if node.replicas().is_empty() {
            node.psync(now_ms, replica, "10.0.0.1", b"?", -1).unwrap();
        }
        node.handle(now_ms, Event::Tick);
        if core::iter::from_fn(|| node.poll_action()).any(|action| action == Action::Transfer) {
            attempts.push(second);
            node.begin_transfer(now_ms, replica).unwrap();
            let result = Err(TransferError::NoFile("No space left on device".into()));
            node.handle(now_ms, Event::TransferEnded { replica, result });
            node.forget_client(replica);
        }
    }
    assert_eq!(attempts, [0, 2, 6, 14, 30, 62, 94]);
}
