//! A node whose role the cluster assigns.

use crate::api::settings::Settings;
use crate::api::{Action, ClusterOrder, Event, ReplicaId, Signal};
use crate::handover::stop::{StopAdvice, StopPlan};
use crate::node::Node;
use crate::node::tests::{HISTORY, actions, answer_psync, attach, primary, synced};
use crate::primary::refusal::PsyncError;
use alloc::string::String;

const PLAN: StopPlan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };

fn follow(keeps_history: bool) -> ClusterOrder {
    ClusterOrder::Follow { primary: ("10.0.0.1".into(), 7000), id: String::new(), keeps_history }
}

fn primary_with_replica() -> Node {
    let mut node = primary(1);
    node.apply_cluster_order(0, ClusterOrder::Enable);
    attach(&mut node, ReplicaId { number: 1, slot: 0 }, 0);
    node
}

#[test]
fn data_of_another_shard_has_no_position() {
    for keeps_history in [true, false] {
        let mut node = synced(1, Settings::default(), HISTORY, 500);
        node.apply_cluster_order(0, follow(keeps_history));
        assert_eq!(node.lineage().position().map(|(_, offset)| offset), keeps_history.then_some(500));
    }
}

#[test]
fn a_promotion_in_the_middle_of_a_full_sync_ends_it_and_begins_a_new_history() {
    let mut node = synced(1, Settings::default(), HISTORY, 500);
    node.apply_cluster_order(0, follow(false));
    answer_psync(&mut node, 0, "+FULLRESYNC 9999999999999999999999999999999999999999 7");
    let attempt = node.attempt();
    assert!(node.receive_data(0, attempt, false).is_some() && node.data_is_whole(attempt));
    assert!(node.lineage().is_missing());
    node.apply_cluster_order(0, ClusterOrder::Promote);
    assert!(!node.is_replica() && !node.lineage().is_missing() && !node.data_is_built(0, attempt));
    assert!(matches!(node.decide(HISTORY.as_bytes(), 501), crate::stream::history::PsyncDecision::FullResync(_)));
}

#[test]
fn a_replica_takes_no_role_from_its_primary_alone() {
    let mut node = synced(1, Settings::default(), HISTORY, 500);
    node.apply_cluster_order(0, ClusterOrder::Enable);
    assert_eq!(node.take_role_over(0, HISTORY.as_bytes()), Err(PsyncError::FailoverInCluster));
}

#[test]
fn a_pause_holds_heartbeats_back() {
    let mut node = primary_with_replica();
    for (now_ms, is_paused) in [(1000, true), (2000, false)] {
        node.apply_cluster_order(now_ms, ClusterOrder::Pause(is_paused));
        node.handle(now_ms, Event::Tick);
        assert_eq!(actions(&mut node).contains(&Action::Append(Signal::Heartbeat)), !is_paused);
    }
}

#[test]
fn a_stop_waits_until_the_cluster_has_replaced_the_primary() {
    let mut node = primary_with_replica();
    assert_eq!(node.begin_stop(0, PLAN), StopAdvice::Wait);
    assert_eq!(actions(&mut node), [Action::AskToTakeOver("10.0.0.1".into(), 7000)]);
    assert_eq!(node.advance_stop(100), StopAdvice::Wait);
    node.apply_cluster_order(100, follow(true));
    assert_eq!([node.advance_stop(200), node.advance_stop(300)], [StopAdvice::HandedOver, StopAdvice::Go]);
}

#[test]
fn a_stopping_node_that_is_elected_again_holds_writes() {
    let mut node = primary_with_replica();
    node.begin_stop(0, PLAN);
    node.apply_cluster_order(100, follow(true));
    assert_eq!(node.advance_stop(200), StopAdvice::HandedOver);
    node.apply_cluster_order(200, ClusterOrder::Promote);
    assert!(node.stop_holds_writes());
}

#[test]
fn a_stop_goes_on_after_a_refusal_or_half_of_its_time() {
    let mut node = primary_with_replica();
    node.begin_stop(0, PLAN);
    assert_eq!([node.advance_stop(4999), node.advance_stop(5000)], [StopAdvice::Wait, StopAdvice::Go]);
    node.begin_stop(0, PLAN);
    node.handle(1, Event::SuccessorRefused("NOPERM".into()));
    assert_eq!(node.advance_stop(1), StopAdvice::Go);
}
