//! When full syncs begin, and what a replica learns from that.

use super::{HISTORY, actions, answer_psync, synced};
use crate::api::settings::Settings;
use crate::api::{Action, Event, ReplicaId, TransferError};
use crate::node::Node;
use alloc::format;
use alloc::string::ToString;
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

#[test]
fn the_id_of_a_full_sync_is_known_from_its_start_until_a_later_one_is_learned() {
    let announced = "a".repeat(40);
    for ends_as_primary in [false, true] {
        let mut node = synced(2, Settings::default(), HISTORY, 500);
        node.follow(0, "10.0.0.8".into(), 6379);
        answer_psync(&mut node, 0, &format!("+FULLRESYNC {announced} 900"));
        assert_eq!(node.history().id.to_string(), HISTORY);
        assert_eq!(node.last_known_id().to_string(), announced);

        // A return to the ID of the data would look like a failover.
        actions(&mut node);
        node.follow(0, "10.0.0.7".into(), 6379);
        assert_eq!(node.last_known_id().to_string(), announced);

        if ends_as_primary {
            node.promote(0);
        } else {
            answer_psync(&mut node, 0, &format!("+CONTINUE {}", "b".repeat(40)));
        }
        assert_ne!(node.last_known_id().to_string(), announced);
        assert_eq!(node.last_known_id(), node.history().id);
    }
}
