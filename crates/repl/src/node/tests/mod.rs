//! Every transition of a node, without a server: two nodes that talk to each other, and what each of them asks to be
//! done.

mod archivers;
mod breakage;
mod clustered;
mod durability;
mod full_syncs;
mod lag;
mod successors;

use super::*;
use crate::api::identity::Identity;
use crate::api::settings::{DataPolicy, LagLimit};
use crate::api::{ReplicaId, Signal, TransferError};
use crate::handover::failover::{FailoverError, FailoverRequest};
use crate::handover::stop::{StopAdvice, StopPlan};
use crate::primary::feeding::Feed;
use crate::primary::psync::PsyncAnswer;
use crate::primary::refusal::PsyncError;
use crate::replica::link::OldData;
use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

const A: ReplicaId = ReplicaId { number: 1, slot: 0 };
const B: ReplicaId = ReplicaId { number: 2, slot: 1 };

fn node(n: u8, settings: Settings) -> Node {
    let mut node = Node::new([n; 20], settings);
    node.begin_to_serve(0);
    node
}

pub(crate) fn primary(n: u8) -> Node {
    node(n, Settings::default())
}

/// The node's pending actions, without the log lines.
pub(crate) fn actions(node: &mut Node) -> Vec<Action> {
    core::iter::from_fn(|| node.poll_action()).filter(|action| !matches!(action, Action::Log { .. })).collect()
}

/// The node's pending log lines. All other actions are dropped.
fn lines(node: &mut Node) -> Vec<String> {
    let text = |action| if let Action::Log { text, .. } = action { Some(text) } else { None };
    core::iter::from_fn(|| node.poll_action()).filter_map(text).collect()
}

/// A replica of `node` that follows its stream.
pub(crate) fn attach(node: &mut Node, id: ReplicaId, now_ms: i64) {
    node.contact_mut(id, "10.0.0.1").port = 7000 + id.slot as u16;
    assert_eq!(node.psync(now_ms, id, "10.0.0.1", b"?", -1), Ok(PsyncAnswer::FullSync { refused: false }));
    assert!(node.begin_transfer(now_ms, id).is_some());
    node.handle(now_ms, Event::TransferEnded { replica: id, result: Ok(1) });
    node.acknowledge(now_ms, id, node.offset() as i64);
    actions(node);
}

/// Brings the handshake of a replica to its end, with this answer to PSYNC.
pub(crate) fn answer_psync(node: &mut Node, now_ms: i64, answer: &str) {
    let attempt = node.attempt();
    assert!(actions(node).contains(&Action::Connect { attempt }));
    node.handle(now_ms, Event::LinkOpened { attempt, identity: Box::default() });
    for line in ["+PONG", "+OK", "+OK", "+OK", answer] {
        node.handle(now_ms, Event::LinkSent { attempt });
        node.handle(now_ms, Event::LinkData { attempt, bytes: [line.as_bytes(), b"\r\n"].concat() });
    }
}

/// A replica that has everything of the history `id`.
pub(crate) fn synced(n: u8, settings: Settings, id: &str, offset: u64) -> Node {
    let mut node = node(n, settings);
    node.follow(0, "10.0.0.9".into(), 6379);
    answer_psync(&mut node, 0, &format!("+FULLRESYNC {id} {offset}"));
    let attempt = node.attempt();
    assert!(actions(&mut node).contains(&Action::Receive { attempt }));
    assert!(node.receive_data(0, attempt, true).is_some() && node.data_is_built(0, attempt));
    assert!(node.is_linked());
    actions(&mut node);
    node
}

pub(crate) const HISTORY: &str = "0123456789abcdef0123456789abcdef01234567";

#[test]
fn a_primary_serves_the_data_first_and_the_stream_after_it() {
    let mut node = primary(1);
    node.contact_mut(A, "10.0.0.1").capabilities.eof = true;
    assert_eq!(node.psync(10, A, "10.0.0.1", b"?", -1), Ok(PsyncAnswer::FullSync { refused: false }));
    assert_eq!(actions(&mut node), [Action::Transfer]);
    node.record(b"before");
    let transfer = node.begin_transfer(10, A).unwrap();
    assert_eq!((transfer.line, transfer.by_mark), (format!("+FULLRESYNC {} 6\r\n", node.history().id), true));
    assert_eq!(node.begin_transfer(10, A), None, "it has begun");
    node.record(b"after");
    let mut buf = vec![];
    assert_eq!(node.next_due(None, true), None);
    node.handle(20, Event::TransferEnded { replica: A, result: Ok(9) });
    assert_eq!(node.next_due(None, true), None, "it may still read the mark");
    node.acknowledge(30, A, 6);
    assert_eq!(node.next_due(None, true), Some(A));
    assert_eq!(node.feed(A, true, 100, &mut buf), Feed::Bytes { more: false, keep_back: false });
    assert_eq!(buf, b"after");
    buf.clear();
    assert_eq!((node.feed(A, true, 100, &mut buf), node.next_due(None, true)), (Feed::Nothing, None));
}

#[test]
fn replicas_share_a_full_sync_that_waits_for_them() {
    let settings = Settings { sync_delay_ms: 5000, sync_replicas_max: 2, ..Settings::default() };
    let mut node = node(1, settings);
    node.sync(0, A, "10.0.0.1").unwrap();
    node.handle(4999, Event::Tick);
    assert!(!actions(&mut node).contains(&Action::Transfer));
    node.handle(5000, Event::Tick);
    assert!(actions(&mut node).contains(&Action::Transfer));
    assert_eq!(node.begin_transfer(5000, A).unwrap().line, "", "the old SYNC has no answer line");
    node.sync(6000, A, "10.0.0.1").unwrap();
    node.sync(6001, B, "10.0.0.1").unwrap();
    assert!(actions(&mut node).contains(&Action::Transfer), "as many as are waited for are there");
}

#[test]
fn a_full_sync_that_fails_costs_the_replica_its_connection() {
    let mut node = primary(1);
    node.sync(0, A, "10.0.0.1").unwrap();
    node.begin_transfer(0, A);
    node.handle(9, Event::TransferEnded { replica: A, result: Err(TransferError::Failed("no room".into())) });
    assert!(actions(&mut node).contains(&Action::CloseReplica(A)));
    node.forget_client(A);
    node.handle(9, Event::TransferEnded { replica: A, result: Ok(3) });
    assert_eq!(actions(&mut node), [], "it is gone");
}

#[test]
fn who_wants_the_data_only_is_left_after_it() {
    let mut node = primary(1);
    node.contact_mut(A, "10.0.0.1").data_only = true;
    node.sync(0, A, "10.0.0.1").unwrap();
    node.begin_transfer(0, A);
    actions(&mut node);
    node.handle(0, Event::TransferEnded { replica: A, result: Ok(3) });
    assert_eq!(actions(&mut node), [Action::CloseReplica(A)]);
}

#[test]
fn a_replica_that_is_silent_or_too_far_behind_is_closed() {
    let limit = LagLimit { hard_bytes: 2_000_000, soft_bytes: 0, soft_ms: 0 };
    let mut node = node(1, Settings { lag_limit: limit, timeout_ms: 3000, ..Settings::default() });
    attach(&mut node, A, 0);
    node.record(&vec![1; 1_999_999]);
    node.begin_feeding(0, 0);
    assert_eq!(actions(&mut node), []);
    node.record(&[1]);
    node.begin_feeding(0, 0);
    assert_eq!(actions(&mut node), [Action::CutOff(A)]);
    node.handle(3001, Event::Tick);
    assert!(actions(&mut node).contains(&Action::CloseReplica(A)), "it is silent");
}

#[test]
fn nobody_is_cut_off_for_what_the_backlog_holds_anyhow() {
    let limit = LagLimit { hard_bytes: 1, soft_bytes: 1, soft_ms: 100 };
    let mut node = node(1, Settings { lag_limit: limit, backlog_bytes: 100_000, ..Settings::default() });
    attach(&mut node, A, 0);
    for (bytes, is_cut) in [(99_999, false), (1, true)] {
        node.record(&vec![1; bytes]);
        node.begin_feeding(1000, 0);
        node.begin_feeding(2000, 0);
        assert_eq!(actions(&mut node).contains(&Action::CutOff(A)), is_cut);
    }
}

#[test]
fn a_primary_sends_heartbeats_and_a_replica_passes_them_on() {
    let mut node = node(1, Settings { heartbeat_s: 2, timeout_ms: 1_000_000, ..Settings::default() });
    attach(&mut node, A, 0);
    let mut beats = 0;
    for second in 1..=10 {
        node.handle(second * 1000, Event::Tick);
        beats += actions(&mut node).iter().filter(|a| **a == Action::Append(Signal::Heartbeat)).count();
    }
    assert_eq!(beats, 5);
    node.follow(10_000, "10.0.0.9".into(), 1);
    node.handle(20_000, Event::Tick);
    assert!(!actions(&mut node).contains(&Action::Append(Signal::Heartbeat)));
}

#[test]
fn a_stream_that_nobody_follows_is_forgotten_after_a_while() {
    let mut node = node(1, Settings { backlog_ttl_ms: 2000, ..Settings::default() });
    attach(&mut node, A, 0);
    let id = node.history().id;
    node.forget_client(A);
    for second in 1..=3 {
        node.handle(second * 1000, Event::Tick);
        assert!(node.lineage().is_recording());
    }
    node.handle(4000, Event::Tick);
    assert!(!node.lineage().is_recording() && node.history().id != id);
}

#[test]
fn the_log_is_kept_for_the_slowest_replica_and_the_backlog() {
    let mut node = node(1, Settings { backlog_bytes: 100_000, ..Settings::default() });
    attach(&mut node, A, 0);
    node.record(&vec![7; 1_000_000]);
    assert_eq!((node.trim(), node.log().first()), (Some(100_000), 0));
    node.feed(A, true, 500_000, &mut vec![]);
    node.trim();
    assert!((400_000..520_000).contains(&node.log().first()));
    node.forget_client(A);
    node.trim();
    assert!((880_000..=900_000).contains(&node.log().first()));
    assert_eq!(node.trim().is_some(), node.log().len() > 100_000);
}

#[test]
fn what_lies_on_the_disk_is_read_from_there_first() {
    let mut node = node(1, Settings { backlog_bytes: 20_000, ..Settings::default() });
    attach(&mut node, A, 0);
    node.record(&vec![7; 100_000]);
    node.trim();
    node.stored(49_152);
    let mut buf = vec![];
    assert_eq!(node.feed(A, true, 10_000, &mut buf), Feed::Stored { position: 0, len: 10_000 });
    buf.resize(10_000, 7);
    node.fed(A, 10_000);
    assert_eq!(node.feed(A, true, 10_000, &mut buf), Feed::Bytes { more: true, keep_back: true });
    buf.clear();
    assert_eq!(node.feed(A, true, 100_000, &mut buf), Feed::Stored { position: 10_000, len: 39_152 });
    buf.resize(39_152, 7);
    node.fed(A, 39_152);
    assert_eq!(node.feed(A, true, 100_000, &mut buf), Feed::Bytes { more: false, keep_back: false });
    assert_eq!(buf, vec![7; 90_000]);
}

#[test]
fn a_replica_without_a_link_serves_no_replicas() {
    let mut node = primary(1);
    node.follow(0, "10.0.0.9".into(), 6379);
    assert_eq!(node.psync(0, A, "10.0.0.1", b"?", -1), Err(PsyncError::NoPrimaryLink));
    assert_eq!(node.sync(0, A, "10.0.0.1"), Err(PsyncError::NoPrimaryLink));
    assert!(node.replicas().is_empty());
}

#[test]
fn a_replica_receives_everything_and_then_the_stream() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    assert_eq!((node.offset(), node.history().id.as_str()), (500, HISTORY));
    node.receive(b"abc", false);
    attach(&mut node, A, 0);
    assert_eq!(node.replicas().get(A).unwrap().cursor(), 503);
}

#[test]
fn an_answer_is_read_only_after_the_question_has_left() {
    let mut node = primary(2);
    node.follow(0, "10.0.0.9".into(), 6379);
    let attempt = node.attempt();
    node.handle(0, Event::LinkOpened { attempt, identity: Box::default() });
    node.handle(0, Event::LinkData { attempt, bytes: b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n".to_vec() });
    let sends = |node: &mut Node| actions(node).iter().filter(|a| matches!(a, Action::Send { .. })).count();
    assert_eq!(sends(&mut node), 1);
    node.handle(0, Event::LinkSent { attempt });
    assert_eq!(sends(&mut node), 1, "the next question, and no further one");
    node.handle(0, Event::LinkData { attempt, bytes: vec![b'x'; 70_000] });
    assert!(lines(&mut node).iter().any(|line| line.contains("sends without reading")));
    assert_ne!(node.attempt(), attempt);
}

#[test]
fn what_comes_from_an_attempt_that_was_given_up_is_ignored() {
    let mut node = primary(2);
    node.follow(0, "10.0.0.9".into(), 6379);
    let old = node.attempt();
    node.follow(0, "10.0.0.8".into(), 6379);
    actions(&mut node);
    for event in [
        Event::LinkOpened { attempt: old, identity: Box::default() },
        Event::LinkFailed { attempt: old },
        Event::LinkClosed { attempt: old, error: None },
        Event::ReceptionFailed { attempt: old, error: "late".into(), lasting: true },
    ] {
        node.handle(0, event);
        assert_eq!((actions(&mut node), node.link().unwrap().state_name()), (vec![], "connecting"));
    }
    assert!(node.receive_data(0, old, true).is_none() && !node.data_is_whole(old) && !node.data_is_built(0, old));
}

#[test]
fn old_data_is_served_until_the_new_data_is_whole() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    attach(&mut node, A, 0);
    node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
    node.handle(0, Event::Tick);
    answer_psync(&mut node, 0, "+FULLRESYNC 9999999999999999999999999999999999999999 7");
    let attempt = node.attempt();
    actions(&mut node);
    assert_eq!(node.receive_data(0, attempt, false).unwrap().old_data, OldData::Kept);
    assert!(node.lineage().position().is_some() && actions(&mut node).is_empty());
    assert!(node.data_is_whole(attempt));
    assert_eq!((node.lineage().position(), actions(&mut node)), (None, vec![Action::CloseReplica(A)]));
    assert!(node.data_is_built(0, attempt));
    assert_eq!(node.offset(), 7);
}

#[test]
fn a_watched_replica_keeps_its_data_when_its_primary_is_back_with_less() {
    const OTHER: &str = "9999999999999999999999999999999999999999";
    for (is_watched, offset, keeps) in [(true, 0, true), (true, 499, true), (true, 500, false), (false, 0, false)] {
        let mut node = synced(2, Settings::default(), HISTORY, 500);
        node.watch(is_watched);
        node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
        node.handle(0, Event::Tick);
        for now_ms in [0, 9999, 10_000] {
            // The primary takes writes meanwhile.
            answer_psync(&mut node, now_ms, &format!("+FULLRESYNC {OTHER} {}", offset + now_ms));
            let expected = if keeps && now_ms < 10_000 { "connect" } else { "sync" };
            assert_eq!(node.link().unwrap().state_name(), expected, "{is_watched} {offset} {now_ms}");
            if expected == "sync" {
                break;
            }
            node.handle(now_ms, Event::LinkSettingsChanged);
            node.handle(if now_ms == 0 { 9999 } else { 10_000 }, Event::Tick);
        }
    }
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.watch(true);
    node.follow(0, "10.0.0.8".into(), 6379);
    answer_psync(&mut node, 0, &format!("+FULLRESYNC {OTHER} 0"));
    assert_eq!(node.link().unwrap().state_name(), "sync", "an operator has named another primary");
}

#[test]
fn a_replica_that_has_started_with_data_keeps_it_when_its_primary_is_back_with_less() {
    for is_watched in [true, false] {
        let mut node = Node::new([1; 20], Settings::default());
        node.follow(0, "10.0.0.9".into(), 6379);
        node.restore(crate::stream::history::ReplicationId::parse(HISTORY.as_bytes()).unwrap(), 500);
        node.watch(is_watched);
        node.begin_to_serve(0);
        answer_psync(&mut node, 0, "+FULLRESYNC 9999999999999999999999999999999999999999 0");
        assert_eq!(node.link().unwrap().state_name(), if is_watched { "connect" } else { "sync" });
    }
}

#[test]
fn a_primary_again_whose_data_is_in_no_log_lets_nobody_continue() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.promote(0);
    let before = *node.history();
    attach(&mut node, A, 0);
    actions(&mut node);
    node.data_differs(0);
    assert!(node.history().id != before.id && node.history().second_id != before.second_id);
    assert!(actions(&mut node).contains(&Action::CloseReplica(A)));
}

#[test]
fn the_time_without_a_primary_goes_on_when_another_one_is_named() {
    let down_since_ms = |node: &Node| node.link().unwrap().down_since_ms();
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.handle(1000, Event::LinkClosed { attempt: node.attempt(), error: None });
    node.follow(3000, "10.0.0.8".into(), 6379);
    assert_eq!(down_since_ms(&node), Some(1000));
    // The new primary has never been reached, so it cannot hand its role over to this server.
    assert_eq!(node.take_role_over(3000, HISTORY.as_bytes()), Err(PsyncError::NoPrimaryLink));
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.follow(3000, "10.0.0.8".into(), 6379);
    assert_eq!(down_since_ms(&node), Some(3000), "it is left with the old one");
}

#[test]
fn a_lost_link_is_tried_again_at_once_and_then_after_a_second() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.handle(100, Event::LinkClosed { attempt: node.attempt(), error: None });
    assert_eq!(actions(&mut node), [Action::CloseLink]);
    node.handle(100, Event::Tick);
    answer_psync(&mut node, 100, &format!("+CONTINUE {HISTORY}"));
    assert!(node.is_linked());
    node.handle(200, Event::LinkClosed { attempt: node.attempt(), error: None });
    node.handle(1199, Event::Tick);
    assert_eq!(node.link().unwrap().state_name(), "connect");
    node.handle(1200, Event::Tick);
    assert_eq!(node.link().unwrap().state_name(), "connecting");
}

#[test]
fn a_broken_stream_is_followed_by_a_full_sync() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.handle(0, Event::StreamBroken { what: "QUIT".into() });
    assert!(lines(&mut node)[0].contains("broken at offset 501: QUIT"));
    assert_eq!((node.lineage().position(), node.is_linked()), (None, false));
    node.handle(0, Event::StreamBroken { what: "again".into() });
    assert_eq!(actions(&mut node), [], "there is no stream");
}

#[test]
fn data_of_a_broken_stream_is_given_to_nobody() {
    let mut node = synced(2, Settings { sync_delay_ms: 1000, ..Settings::default() }, HISTORY, 500);
    node.sync(0, A, "10.0.0.1").unwrap();
    node.handle(0, Event::StreamBroken { what: "QUIT".into() });
    assert_eq!(actions(&mut node), [Action::CloseLink, Action::CloseReplica(A)]);
}

#[test]
fn a_refused_password_is_tried_ever_more_seldom_until_a_setting_changes() {
    let mut node = primary(2);
    node.follow(0, "10.0.0.9".into(), 6379);
    let mut now_ms = 0;
    for wait_ms in [1000, 2000, 4000] {
        let attempt = node.attempt();
        let identity = Identity { password: "x".into(), ..Identity::default() };
        node.handle(now_ms, Event::LinkOpened { attempt, identity: Box::new(identity) });
        for line in [&b"+PONG\r\n"[..], b"-WRONGPASS no\r\n"] {
            node.handle(now_ms, Event::LinkSent { attempt });
            node.handle(now_ms, Event::LinkData { attempt, bytes: line.to_vec() });
        }
        node.handle(now_ms + wait_ms - 1, Event::Tick);
        assert_eq!(node.link().unwrap().state_name(), "connect");
        now_ms += wait_ms;
        node.handle(now_ms, Event::Tick);
        assert_eq!(node.link().unwrap().state_name(), "connecting");
    }
    node.handle(now_ms, Event::LinkFailed { attempt: node.attempt() });
    node.handle(now_ms, Event::LinkSettingsChanged);
    node.handle(now_ms, Event::Tick);
    assert_eq!(node.link().unwrap().state_name(), "connecting");
}

#[test]
fn a_silent_primary_is_left() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.heard(10_000);
    node.handle(70_000, Event::Tick);
    assert!(node.is_linked());
    node.handle(70_001, Event::Tick);
    assert!(!node.is_linked());
}

#[test]
fn a_promoted_replica_is_asked_again_by_its_own() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    attach(&mut node, A, 0);
    node.promote(0);
    assert_eq!(actions(&mut node), [Action::CloseLink, Action::CloseReplica(A)]);
    node.forget_client(A);
    let answer = node.psync(0, B, "10.0.0.1", HISTORY.as_bytes(), 501);
    assert_eq!(answer, Ok(PsyncAnswer::Continue("CONTINUE".into())));
    node.promote(0);
    assert_eq!(node.replicas().len(), 1, "a primary stays what it is");
}

#[test]
fn a_fail_over_waits_for_the_replica_and_then_follows_it() {
    let mut node = primary(1);
    attach(&mut node, A, 0);
    node.record(b"abc");
    node.request_failover(0, FailoverRequest::default()).unwrap();
    assert_eq!(node.failover_stage(), Stage::WaitForSync);
    assert_eq!(actions(&mut node), [Action::Append(Signal::AskAcknowledgement)]);
    node.advance_failover(0);
    assert_eq!(node.failover_stage(), Stage::WaitForSync);
    node.acknowledge(0, A, 3);
    node.advance_failover(0);
    assert_eq!((node.failover_stage(), node.primary()), (Stage::InProgress, Some(&("10.0.0.1".to_string(), 7000))));
    answer_psync(&mut node, 0, &format!("+CONTINUE {HISTORY}"));
    assert_eq!((node.failover_stage(), node.is_linked()), (Stage::None, true));
}

#[test]
fn nobody_has_everything_while_a_change_is_under_way() {
    let mut node = primary(1);
    attach(&mut node, A, 0);
    node.note_change(true);
    node.request_failover(0, FailoverRequest::default()).unwrap();
    node.advance_failover(0);
    assert_eq!(node.failover_stage(), Stage::WaitForSync);
    node.request_abort(0).unwrap();
    let plan = StopPlan { deadline_ms: 10_000, hand_over: false, wait: true, abandons_change: false };
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Wait);
    assert_eq!(node.begin_stop(0, StopPlan { abandons_change: true, ..plan }), StopAdvice::Go);
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Wait);
    node.record(b"abc");
    node.note_change(false);
    assert_eq!(node.advance_stop(1), StopAdvice::Wait);
    node.acknowledge(0, A, 3);
    assert_eq!(node.advance_stop(1), StopAdvice::Go);
}

#[test]
fn a_target_that_refuses_gives_the_role_back() {
    let mut node = primary(1);
    attach(&mut node, A, 0);
    node.request_failover(0, FailoverRequest::default()).unwrap();
    node.advance_failover(0);
    answer_psync(&mut node, 0, "-ERR PSYNC FAILOVER replid must match my replid.");
    assert_eq!((node.failover_stage(), node.is_replica()), (Stage::None, false));
}

#[test]
fn a_target_whose_answer_is_lost_is_followed_if_it_has_taken_over() {
    const IS_PRIMARY: &str = "-ERR PSYNC FAILOVER can't be sent to a master.";
    for (is_asked_before, answer, is_replica) in
        [(true, IS_PRIMARY, true), (false, IS_PRIMARY, false), (true, "-NOMASTERLINK x", false)]
    {
        let mut node = primary(1);
        attach(&mut node, A, 0);
        node.request_failover(0, FailoverRequest::default()).unwrap();
        node.advance_failover(0);
        if is_asked_before {
            answer_psync(&mut node, 0, "");
            node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
            node.handle(0, Event::Tick);
        }
        answer_psync(&mut node, 0, answer);
        assert_eq!((node.failover_stage(), node.is_replica()), (Stage::None, is_replica), "{answer}");
        if is_replica {
            node.handle(0, Event::Tick);
            answer_psync(&mut node, 0, &format!("+FULLRESYNC {HISTORY} 3"));
            assert_eq!(node.link().unwrap().state_name(), "sync");
        }
    }
}

/// A primary with two replicas of these priorities and three bytes that neither has.
fn with_priorities(a: u32, b: u32) -> Node {
    let mut node = primary(1);
    for (id, priority) in [(A, a), (B, b)] {
        attach(&mut node, id, 0);
        node.contact_mut(id, "10.0.0.1").priority = Some(priority);
    }
    node.record(b"abc");
    node
}

#[test]
fn priorities_choose_who_takes_over_where_nobody_is_named() {
    // The two priorities, the times at which the replicas catch up, and when and to which port the role goes.
    for (a, b, has_all_ms, expected) in [
        (100, 10, [0, 0], Some((0, 7001))),
        (10, 100, [0, 0], Some((0, 7000))),
        // The failover waits for the replica with the better priority, but not for long.
        (100, 10, [0, 150], Some((150, 7001))),
        (100, 10, [0, 999], Some((200, 7000))),
        (0, 10, [0, 400], Some((400, 7001))),
        (0, 10, [0, 999], None),
    ] {
        let mut node = with_priorities(a, b);
        node.request_failover(0, FailoverRequest::default()).unwrap();
        let taken = (0..900).step_by(50).find_map(|now_ms| {
            for (id, at_ms) in [(A, has_all_ms[0]), (B, has_all_ms[1])] {
                if at_ms == now_ms {
                    node.acknowledge(now_ms, id, 3);
                }
            }
            node.advance_failover(now_ms);
            node.primary().map(|(_, port)| (now_ms, *port))
        });
        assert_eq!(taken, expected, "{a} {b} {has_all_ms:?}");
    }
    let mut node = with_priorities(0, 0);
    assert_eq!(node.request_failover(0, FailoverRequest::default()), Err(FailoverError::NoCandidates));
    let target = Some(("10.0.0.1".to_string(), 7000));
    assert_eq!(node.request_failover(0, FailoverRequest { target, ..FailoverRequest::default() }), Ok(()));
}

#[test]
fn where_the_chosen_replica_cannot_take_over_the_next_one_does() {
    let failures: [fn(&mut Node); 3] = [
        |node| node.handle(0, Event::LinkFailed { attempt: node.attempt() }),
        |node| node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None }),
        |node| answer_psync(node, 0, "-NOMASTERLINK x"),
    ];
    for fail in failures {
        for named in [false, true] {
            let mut node = with_priorities(1, 2);
            for id in [A, B] {
                node.acknowledge(0, id, 3);
            }
            let target = named.then(|| ("10.0.0.1".to_string(), 7000));
            node.request_failover(0, FailoverRequest { target, ..FailoverRequest::default() }).unwrap();
            node.advance_failover(0);
            assert_eq!(node.primary().unwrap().1, 7000);
            fail(&mut node);
            if named {
                // A named target is tried again, or the failover ends.
                assert!(node.primary().is_none_or(|(_, port)| *port == 7000));
                continue;
            }
            assert_eq!((node.failover_stage(), node.primary().unwrap().1), (Stage::InProgress, 7001));
            assert_eq!(node.replicas().len(), 2, "they go on with whoever takes over");
            fail(&mut node);
            assert_eq!((node.failover_stage(), node.is_replica()), (Stage::None, false), "there is no third one");
        }
    }
}

#[test]
fn a_target_that_may_have_taken_over_is_asked_again_and_nobody_else() {
    let mut node = with_priorities(1, 2);
    for id in [A, B] {
        node.acknowledge(0, id, 3);
    }
    node.request_failover(0, FailoverRequest::default()).unwrap();
    node.advance_failover(0);
    answer_psync(&mut node, 0, "");
    node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
    assert_eq!((node.failover_stage(), node.primary().unwrap().1), (Stage::InProgress, 7000));
}

#[test]
fn a_replica_knows_how_old_its_data_is() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    let age = |node: &Node, now_ms| node.link().unwrap().data_age_ms(now_ms, 1000);
    assert_eq!(age(&node, 0), None);
    node.heartbeat(10, 7);
    assert_eq!((age(&node, 10), age(&node, 3010)), (Some(7), Some(3007)));
    // Once the link is back, the heartbeats from before its loss no longer count.
    node.handle(3010, Event::LinkClosed { attempt: node.attempt(), error: None });
    node.heartbeat(3010, 1);
    assert_eq!(age(&node, 4010), Some(4007));
    node.handle(4010, Event::Tick);
    answer_psync(&mut node, 4010, "+CONTINUE");
    assert_eq!(age(&node, 4010), None);
}

#[test]
fn a_fail_over_ends_with_its_time_unless_it_is_forced() {
    for force in [false, true] {
        let mut node = primary(1);
        attach(&mut node, A, 0);
        node.record(b"abc");
        let target = Some(("10.0.0.1".to_string(), 7000));
        node.request_failover(0, FailoverRequest { target, timeout_ms: Some(100), force }).unwrap();
        node.advance_failover(99);
        assert_eq!(node.failover_stage(), Stage::WaitForSync);
        node.advance_failover(100);
        assert_eq!(node.failover_stage(), if force { Stage::InProgress } else { Stage::None });
    }
}

#[test]
fn a_fail_over_that_cannot_be_is_refused() {
    use FailoverError::{ForceAlone, InProgress, IsReplica, NoReplicas, NoneToAbort, TargetNotOnline, UnknownTarget};
    let to = |port| FailoverRequest { target: Some(("10.0.0.1".into(), port)), ..FailoverRequest::default() };
    let mut node = primary(1);
    assert_eq!(node.request_abort(0), Err(NoneToAbort));
    assert_eq!(node.request_failover(0, FailoverRequest::default()), Err(NoReplicas));
    attach(&mut node, A, 0);
    node.contact_mut(B, "10.0.0.1").port = 7001;
    node.sync(0, B, "10.0.0.1").unwrap();
    assert_eq!(node.request_failover(0, FailoverRequest { force: true, ..to(7000) }), Err(ForceAlone));
    assert_eq!(node.request_failover(0, to(7001)), Err(TargetNotOnline));
    for port in [1, -1, 70_000] {
        assert_eq!(node.request_failover(0, to(port)), Err(UnknownTarget));
    }
    node.request_failover(0, to(7000)).unwrap();
    assert_eq!(node.request_failover(0, to(7000)), Err(InProgress));
    node.request_abort(0).unwrap();
    node.follow(0, "10.0.0.9".into(), 6379);
    assert_eq!(node.request_failover(0, to(7000)), Err(IsReplica));
}

#[test]
fn a_replica_takes_over_from_its_own_primary_only() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    assert_eq!(node.take_role_over(0, &[b'7'; 40]), Err(PsyncError::FailoverOfAnotherHistory));
    node.take_role_over(0, HISTORY.as_bytes()).unwrap();
    assert!(!node.is_replica());
    assert_eq!(node.take_role_over(0, HISTORY.as_bytes()), Err(PsyncError::FailoverToPrimary));
}

#[test]
fn a_replica_that_was_started_again_takes_no_role_over_before_it_follows() {
    let mut node = Node::new([3; 20], Settings::default());
    node.follow(0, "10.0.0.9".into(), 6379);
    node.restore(crate::stream::history::ReplicationId::parse(HISTORY.as_bytes()).unwrap(), 500);
    node.begin_to_serve(0);
    assert_eq!(node.take_role_over(0, HISTORY.as_bytes()), Err(PsyncError::NoPrimaryLink));
    answer_psync(&mut node, 0, &format!("+CONTINUE {HISTORY}"));
    node.handle(0, Event::LinkClosed { attempt: node.attempt(), error: None });
    node.take_role_over(0, HISTORY.as_bytes()).unwrap();
}

#[test]
fn a_replica_that_has_given_its_data_up_takes_no_role_over() {
    let mut node = synced(2, Settings::default(), HISTORY, 500);
    node.handle(0, Event::StreamBroken { what: "QUIT".into() });
    assert_eq!(node.take_role_over(0, HISTORY.as_bytes()), Err(PsyncError::FailoverOfAnotherHistory));
}

#[test]
fn a_stop_waits_for_replicas_but_not_for_ever() {
    let plan = StopPlan { deadline_ms: 10_000, hand_over: false, wait: true, abandons_change: false };
    let mut node = primary(1);
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Go, "there is nobody to wait for");
    let mut node = primary(1);
    attach(&mut node, A, 0);
    node.record(b"abc");
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Wait);
    assert!(node.stop_holds_writes());
    assert_eq!(node.advance_stop(9999), StopAdvice::Wait);
    assert_eq!(node.advance_stop(10_000), StopAdvice::Go);
    node.acknowledge(0, A, 3);
    assert_eq!(node.advance_stop(1), StopAdvice::Go);
    assert_eq!(node.begin_stop(0, StopPlan { wait: false, ..plan }), StopAdvice::Go);
    node.cancel_stop(0);
    assert!(!node.stop_holds_writes());
}

#[test]
fn a_stop_hands_over_first_where_it_is_asked_to() {
    let plan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };
    let mut node = primary(1);
    attach(&mut node, A, 0);
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Wait);
    node.advance_failover(0);
    assert_eq!(node.advance_stop(0), StopAdvice::Wait);
    answer_psync(&mut node, 0, &format!("+CONTINUE {HISTORY}"));
    assert!(actions(&mut node).contains(&Action::SaveHandover));
    assert_eq!(node.advance_stop(0), StopAdvice::HandedOver);
    assert_eq!(node.advance_stop(0), StopAdvice::Go);
}

#[test]
fn sentinels_have_time_to_hear_of_a_successor() {
    let plan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };
    let mut node = primary(1);
    node.watch(true);
    attach(&mut node, A, 0);
    node.begin_stop(0, plan);
    node.advance_failover(0);
    answer_psync(&mut node, 0, &format!("+CONTINUE {HISTORY}"));
    assert_eq!(node.advance_stop(0), StopAdvice::HandedOver);
    assert_eq!((node.advance_stop(299), node.advance_stop(300)), (StopAdvice::Wait, StopAdvice::Go));
}

#[test]
fn a_stop_is_not_told_of_a_successor_where_there_is_none() {
    let plan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };
    let mut node = primary(1);
    attach(&mut node, A, 0);
    assert_eq!(node.begin_stop(0, plan), StopAdvice::Wait);
    node.request_abort(0).unwrap();
    node.follow(0, "10.0.0.9".into(), 6379);
    assert_ne!(node.advance_stop(0), StopAdvice::HandedOver);
}

#[test]
fn a_file_with_a_position_is_gone_on_with_in_both_roles() {
    let id = crate::stream::history::ReplicationId::parse(HISTORY.as_bytes()).unwrap();
    let mut node = Node::new([3; 20], Settings::default());
    node.restore(id, 500);
    node.begin_to_serve(0);
    assert!(!node.is_replica());
    assert!(matches!(node.psync(0, A, "10.0.0.1", HISTORY.as_bytes(), 501), Ok(PsyncAnswer::Continue(_))));
    let mut node = Node::new([3; 20], Settings { data_policy: DataPolicy::SwapDb, ..Settings::default() });
    node.follow(0, "10.0.0.9".into(), 6379);
    assert_eq!(actions(&mut node), [], "the data is not there yet");
    node.restore(id, 500);
    node.begin_to_serve(0);
    answer_psync(&mut node, 0, "+FULLRESYNC 9999999999999999999999999999999999999999 7");
    assert_eq!(node.receive_data(0, node.attempt(), false).unwrap().old_data, OldData::Hidden);
}

#[test]
fn offsets_from_outside_never_overflow() {
    let id = crate::stream::history::ReplicationId::parse(HISTORY.as_bytes()).unwrap();
    for (offset, is_known) in [
        (crate::stream::history::OFFSET_MAX, true),
        (crate::stream::history::OFFSET_MAX + 1, false),
        (i64::MAX as u64, false),
        (u64::MAX, false),
    ] {
        let mut node = Node::new([7; 20], Settings::default());
        node.restore(id, offset);
        assert_eq!(node.history().second_id == id, is_known, "{offset}");
        assert_eq!(lines(&mut node).len(), usize::from(!is_known));
        node.begin_to_serve(0);
        attach(&mut node, A, 0);
        node.record(b"goes on");
        node.acknowledge(1, A, i64::MAX);
        assert!(node.replicas().get(A).unwrap().has_all(node.offset()));
    }
    let mut node = synced(3, Settings::default(), HISTORY, crate::stream::history::OFFSET_MAX);
    node.receive(b"goes on", false);
    node.promote(5);
    assert_eq!(node.history().second_offset, crate::stream::history::OFFSET_MAX as i64 + 8);
}
