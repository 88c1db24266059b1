//! What archivers are sent, and how far the archive is behind.

use crate::api::settings::{LagLimit, Settings};
use crate::api::{Action, Event, ReplicaId, Signal};
use crate::handover::failover::{FailoverError, FailoverRequest};
use crate::handover::stop::{StopAdvice, StopPlan};
use crate::node::Node;
use crate::node::tests::{actions, attach, primary};
use crate::primary::refusal::PsyncError;
use crate::primary::release::Committed;
use alloc::vec;
use alloc::vec::Vec;

const ARCHIVER: ReplicaId = ReplicaId { number: 1, slot: 0 };
const REPLICA: ReplicaId = ReplicaId { number: 2, slot: 1 };

fn announce(node: &mut Node) {
    node.contact_mut(ARCHIVER, "10.0.0.1").capabilities.archiver = true;
}

fn archived() -> Node {
    let mut node = primary(1);
    announce(&mut node);
    attach(&mut node, ARCHIVER, 0);
    node
}

fn write(node: &mut Node, now_ms: i64, bytes: &[u8]) {
    node.record(bytes);
    node.begin_feeding(now_ms, 0);
}

fn sent(node: &mut Node, id: ReplicaId) -> Vec<u8> {
    let mut bytes = Vec::new();
    node.feed(id, true, 1000, &mut bytes);
    bytes
}

fn report(node: &mut Node, now_ms: i64, stored: u64) {
    sent(node, ARCHIVER);
    node.acknowledge(now_ms, ARCHIVER, node.offset() as i64);
    node.acknowledge_stored(now_ms, ARCHIVER, stored);
}

fn lag(node: &Node, now_ms: i64) -> Option<(Option<u64>, i64)> {
    node.archive_lag(now_ms).map(|lag| (lag.bytes, lag.ms))
}

#[test]
fn an_archiver_is_no_replica() {
    let mut node = archived();
    node.acknowledge_fsync(ARCHIVER, 0);
    let replicas = node.replicas();
    assert_eq!((replicas.len(), replicas.iter().count(), replicas.archivers().count()), (0, 0, 1));
    assert!(replicas.is_empty() && replicas.get(ARCHIVER).is_none() && replicas.reader(ARCHIVER).is_some());
    assert_eq!((replicas.good(0, 10), replicas.acknowledged().count()), (0, 0));
    assert_eq!(node.request_failover(0, FailoverRequest::default()), Err(FailoverError::NoReplicas));

    attach(&mut node, REPLICA, 0);
    let target = Some(("10.0.0.1".into(), 7000));
    let request = FailoverRequest { target, ..FailoverRequest::default() };
    assert_eq!(node.request_failover(0, request), Err(FailoverError::UnknownTarget));
}

#[test]
fn a_replica_cannot_turn_into_an_archiver() {
    let mut node = primary(1);
    attach(&mut node, ARCHIVER, 0);
    announce(&mut node);
    report(&mut node, 0, 0);
    assert_eq!((node.replicas().len(), lag(&node, 0)), (1, None));
}

#[test]
fn a_stop_waits_for_a_replica_and_not_for_an_archiver() {
    for (has_replica, expected) in [(false, StopAdvice::Go), (true, StopAdvice::Wait)] {
        let mut node = archived();
        if has_replica {
            attach(&mut node, REPLICA, 0);
        }
        node.record(b"write");
        let plan = StopPlan { wait: true, deadline_ms: 10_000, hand_over: false, abandons_change: false };
        assert_eq!(node.begin_stop(0, plan), expected);
    }
}

#[test]
fn a_slow_archiver_is_cut_off_and_slows_no_writer() {
    let lag_limit = LagLimit { hard_bytes: 1000, soft_bytes: 0, soft_ms: 0 };
    for (has_replica, is_slowed) in [(false, false), (true, true)] {
        let mut node = archived();
        node.configure(Settings { lag_limit, backlog_bytes: 1, backpressure_percent: 100, ..Settings::default() });
        attach(&mut node, REPLICA, 0);
        write(&mut node, 0, &[0; 990]);
        if !has_replica {
            sent(&mut node, REPLICA);
        }
        assert_eq!((1..200).any(|now_ms| node.apply_backpressure(now_ms)), is_slowed);
        write(&mut node, 200, &[0; 10]);
        assert!(actions(&mut node).contains(&Action::CutOff(ARCHIVER)));
    }
}

#[test]
fn an_archiver_alone_gets_heartbeats_and_keeps_the_backlog() {
    let mut node = archived();
    node.configure(Settings { backlog_ttl_ms: 1, heartbeat_s: 1, ..Settings::default() });
    for second in 1..5 {
        node.handle(second * 1000, Event::Tick);
        assert_eq!(actions(&mut node), [Action::Append(Signal::Heartbeat)]);
    }
    assert!(node.lineage().is_recording());
}

#[test]
fn an_archiver_does_not_wait_for_others_to_share_its_full_sync() {
    let mut node = primary(1);
    node.configure(Settings { sync_delay_ms: 5000, ..Settings::default() });
    announce(&mut node);
    node.psync(0, ARCHIVER, "10.0.0.1", b"?", -1).unwrap();
    assert_eq!(actions(&mut node), [Action::Transfer]);
}

#[test]
fn an_archiver_gets_the_stream_as_far_as_it_is_committed() {
    let mut node = archived();
    attach(&mut node, REPLICA, 0);
    node.set_committed(Committed::UpTo(3));
    write(&mut node, 0, b"abcdef");
    assert_eq!((sent(&mut node, ARCHIVER), sent(&mut node, REPLICA)), (b"abc".to_vec(), b"abcdef".to_vec()));
    assert_eq!(node.next_due(None, true), None);
    node.set_committed(Committed::Unknown);
    assert_eq!(sent(&mut node, ARCHIVER), b"");
    node.set_committed(Committed::UpTo(6));
    assert_eq!((node.next_due(None, true), sent(&mut node, ARCHIVER)), (Some(ARCHIVER), b"def".to_vec()));
}

fn with_held_snapshot() -> Node {
    let mut node = primary(1);
    attach(&mut node, REPLICA, 0);
    node.set_committed(Committed::UpTo(3));
    node.record(b"abcdef");
    announce(&mut node);
    node.psync(0, ARCHIVER, "10.0.0.1", b"?", -1).unwrap();
    assert!(node.begin_transfer(0, ARCHIVER).unwrap().is_held);
    actions(&mut node);
    node
}

#[test]
fn a_snapshot_leaves_when_all_of_it_is_committed() {
    let mut node = with_held_snapshot();
    for (committed, expected) in [(5, vec![]), (6, vec![Action::ReleaseTransfer(ARCHIVER)]), (7, vec![])] {
        node.set_committed(Committed::UpTo(committed));
        write(&mut node, 0, b"later");
        assert_eq!(actions(&mut node), expected, "{committed}");
    }
}

#[test]
fn a_snapshot_that_is_never_committed_is_given_up() {
    let mut node = with_held_snapshot();
    let timeout_ms = node.settings().timeout_ms;
    for (now_ms, is_closed) in [(timeout_ms, false), (timeout_ms + 1000, true)] {
        node.handle(now_ms, Event::Tick);
        assert_eq!(actions(&mut node).contains(&Action::CloseReplica(ARCHIVER)), is_closed);
    }
}

#[test]
fn a_server_that_does_not_know_what_is_committed_serves_no_archiver() {
    let mut node = archived();
    node.set_committed(Committed::Unknown);
    node.handle(1000, Event::Tick);
    assert!(actions(&mut node).contains(&Action::CloseReplica(ARCHIVER)));
    node.forget_client(ARCHIVER);
    announce(&mut node);
    assert_eq!(node.psync(0, ARCHIVER, "10.0.0.1", b"?", -1), Err(PsyncError::NothingCommitted));
    assert_eq!(node.sync(0, ARCHIVER, "10.0.0.1"), Err(PsyncError::NothingCommitted));
    assert!(node.psync(0, REPLICA, "10.0.0.1", b"?", -1).is_ok());
}

#[test]
fn the_lag_is_the_age_of_the_oldest_write_that_is_not_stored() {
    assert_eq!(lag(&primary(1), 0), None);
    let mut node = archived();
    assert_eq!(lag(&node, 700), Some((None, 700)), "no snapshot is stored yet");
    report(&mut node, 1000, 0);
    assert_eq!(lag(&node, 1500), Some((Some(0), 0)));
    write(&mut node, 1600, b"abc");
    write(&mut node, 1900, b"de");
    // The store is unreachable, and the archiver keeps reporting.
    report(&mut node, 60_000, 0);
    assert_eq!(lag(&node, 60_100), Some((Some(5), 58_500)));
    report(&mut node, 61_000, 3);
    assert_eq!(lag(&node, 61_000), Some((Some(2), 59_100)));
    report(&mut node, 62_000, 5);
    assert_eq!(lag(&node, 62_000), Some((Some(0), 0)));
}

#[test]
fn the_lag_grows_after_the_archiver_has_gone() {
    let mut node = archived();
    report(&mut node, 1000, 0);
    node.forget_abandoned_archive();
    node.forget_client(ARCHIVER);
    assert_eq!(lag(&node, 9000), Some((Some(0), 8000)));
    write(&mut node, 10_000, b"abc");
    assert_eq!(lag(&node, 11_000), Some((Some(3), 10_000)));

    announce(&mut node);
    let id = node.history().id;
    node.psync(50_000, ARCHIVER, "10.0.0.1", id.as_str().as_bytes(), 1).unwrap();
    report(&mut node, 50_000, 0);
    assert_eq!(lag(&node, 50_000), Some((Some(3), 40_000)), "the write was made while it was away");
    node.forget_client(ARCHIVER);
    node.forget_abandoned_archive();
    assert_eq!(lag(&node, 51_000), None);
}

#[test]
fn an_offset_that_this_link_has_not_brought_is_not_believed() {
    let mut node = primary(1);
    attach(&mut node, REPLICA, 0);
    node.record(b"abcdef");
    announce(&mut node);
    attach(&mut node, ARCHIVER, 0);
    for of_another_history in [5, 7] {
        report(&mut node, 500, of_another_history);
        assert_eq!(lag(&node, 500), Some((None, 500)));
    }
}

#[test]
fn a_former_primary_leaves_the_lag_to_its_successor() {
    let mut node = archived();
    node.forget_client(ARCHIVER);
    node.follow(0, "10.0.0.9".into(), 6379);
    node.handle(1000, Event::Tick);
    assert_eq!(lag(&node, 1000), None);
}
