//! A group finds a successor although the first choice is out of reach, or the old primary has become a replica.

use crate::api::settings::Settings;
use crate::api::{Action, ClusterOrder, Event, ReplicaId};
use crate::handover::failover::FailoverRequest;
use crate::handover::stop::{StopAdvice, StopPlan};
use crate::node::Node;
use crate::node::tests::{HISTORY, actions, answer_psync, attach, primary, synced};
use alloc::string::String;

const PLAN: StopPlan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };

/// A primary that prefers the replica at port 7000 to the one at 7001.
fn primary_with_two_replicas() -> Node {
    let mut node = primary(1);
    for slot in 0..2 {
        let replica = ReplicaId { number: slot.into(), slot };
        attach(&mut node, replica, 0);
        node.contact_mut(replica, "10.0.0.1").priority = Some(slot + 1);
    }
    node
}

#[test]
fn a_stopping_primary_waits_a_second_for_a_silent_successor_and_then_takes_the_next() {
    let mut node = primary_with_two_replicas();
    node.begin_stop(0, PLAN);
    for (now_ms, port) in [(0, 7000), (999, 7000), (1000, 7001)] {
        node.handle(now_ms, Event::Tick);
        assert_eq!(node.primary().map(|primary| primary.1), Some(port), "at {now_ms} ms");
    }
}

#[test]
fn a_stopping_primary_of_a_cluster_asks_each_replica_once() {
    let mut node = primary_with_two_replicas();
    node.apply_cluster_order(0, ClusterOrder::Enable);
    node.begin_stop(0, PLAN);
    for port in [7000, 7001] {
        assert_eq!(actions(&mut node), [Action::AskToTakeOver("10.0.0.1".into(), port)]);
        assert_eq!(node.advance_stop(1), StopAdvice::Wait);
        node.handle(1, Event::SuccessorRefused("Connection refused".into()));
    }
    assert_eq!(node.advance_stop(1), StopAdvice::Go);
}

#[test]
fn a_watched_replica_does_not_age_while_its_primary_answers_that_it_cannot_serve() {
    let mut node = synced(1, Settings::default(), HISTORY, 500);
    node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
    let mut refuse_at = |second: i64| {
        node.handle(second * 1000, Event::Tick);
        answer_psync(&mut node, second * 1000, "-NOMASTERLINK Can't SYNC while not connected with my master");
        [true, false].map(|is_watched| node.link().unwrap().down_s(second * 1000, is_watched))
    };
    for second in 0..=30 {
        assert_eq!(refuse_at(second), [second.min(1), second]);
    }
    assert_eq!(refuse_at(40), [10, 40], "a primary that was silent may have taken writes");
}

#[test]
fn a_late_acknowledgement_from_before_a_restart_makes_no_successor() {
    let [old_link, new_link] = [1, 2].map(|number| ReplicaId { number, slot: 0 });
    for target in [None, Some((String::from("10.0.0.1"), 7000))] {
        for is_new_link_lost in [false, true] {
            let mut node = primary(1);
            attach(&mut node, old_link, 0);
            node.record(b"a write");
            node.request_failover(0, FailoverRequest { target: target.clone(), ..FailoverRequest::default() }).unwrap();

            let history = node.history().id;
            node.contact_mut(new_link, "10.0.0.1").port = 7000;
            node.psync(1, new_link, "10.0.0.1", history.as_str().as_bytes(), 1).unwrap();
            if is_new_link_lost {
                node.forget_client(new_link);
            }

            node.acknowledge(2, old_link, node.offset() as i64);
            node.advance_failover(2);
            assert!(!node.is_replica(), "{target:?}, {is_new_link_lost}");

            node.acknowledge(3, new_link, node.offset() as i64);
            node.advance_failover(3);
            assert_eq!(node.is_replica(), !is_new_link_lost, "{target:?}");
        }
    }
}
