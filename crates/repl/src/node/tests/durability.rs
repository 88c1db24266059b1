//! What replicas get while the append-only file reads the log too.

use crate::api::settings::Settings;
use crate::api::{Event, ReplicaId};
use crate::node::Node;
use crate::primary::feeding::Feed;
use crate::primary::psync::PsyncAnswer;
use crate::stream::durability::AofReader;
use crate::stream::history::{PsyncDecision, ReplicationId};
use alloc::{vec, vec::Vec};

const OLD: &[u8] = &[b'1'; 40];
const REPLICA: ReplicaId = ReplicaId { number: 1, slot: 0 };

fn restarted(offset: u64, backlog: &[u8]) -> Node {
    let mut node = Node::new([7; 20], Settings::default());
    node.restore_with_backlog(ReplicationId::parse(OLD).unwrap(), offset, backlog, None);
    node.begin_to_serve(0);
    node
}

fn sent(node: &mut Node) -> Vec<u8> {
    let mut bytes = Vec::new();
    node.feed(REPLICA, true, 1000, &mut bytes);
    bytes
}

#[test]
fn a_replica_gets_the_recovered_backlog_and_then_only_what_is_released() {
    let mut node = restarted(100, b"abc");
    assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 99), Ok(PsyncAnswer::Continue(_))));
    node.record(b"defg");
    node.set_aof_reader(Some(AofReader { released: Some(101), ..AofReader::default() }));
    assert_eq!(sent(&mut node), b"bcd");
    assert_eq!(node.next_due(None, true), None);
    node.set_aof_reader(None);
    assert_eq!(sent(&mut node), b"efg");
}

#[test]
fn only_a_member_of_a_settled_quorum_gets_what_is_written_and_not_synced() {
    for (is_member, is_settled, expected) in [(true, true, "def"), (false, true, "d"), (true, false, "d")] {
        let mut node = restarted(100, b"");
        assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 101), Ok(PsyncAnswer::Continue(_))));
        node.record(b"defg");
        node.contact_mut(REPLICA, "").is_member = is_member;
        node.set_settled(is_settled);
        node.set_aof_reader(Some(AofReader { released: Some(101), unwritten: Some(103), retained: None }));
        assert_eq!(sent(&mut node), expected.as_bytes());
        assert_eq!(node.next_due(None, true), None);
    }
}

#[test]
fn a_replica_that_is_served_from_files_is_not_cut_off_for_their_size() {
    let mut node = restarted(1 << 40, b"");
    node.set_aof_reader(Some(AofReader { retained: Some(10), ..AofReader::default() }));
    assert!(matches!(node.decide(OLD, 10), PsyncDecision::FullResync(_)));
    assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 11), Ok(PsyncAnswer::Continue(_))));
    node.begin_feeding(0, 0);
    assert!(!node.cx.actions.contains(&crate::api::Action::CutOff(REPLICA)));
    assert_eq!(node.feed(REPLICA, true, 50, &mut Vec::new()), Feed::Stored { position: 10, len: 50 });
}

#[test]
fn unwritten_bytes_stay_in_memory_without_any_replica() {
    let mut node = Node::new([7; 20], Settings { backlog_ttl_ms: 1, ..Settings::default() });
    node.set_aof_reader(Some(AofReader { unwritten: Some(0), ..AofReader::default() }));
    node.record(&vec![0; 3 << 20]);
    node.trim();
    node.stored(1 << 20);
    for second in 1..5 {
        node.handle(second * 1000, Event::Tick);
    }
    assert_eq!((node.log().first_in_memory(), node.lineage().is_recording()), (0, true));
    node.follow(5000, "primary".into(), 6379);
    assert_eq!(node.lineage().position(), None, "no other server knows this history");
}
