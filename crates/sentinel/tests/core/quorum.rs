//! Servers in a commit quorum: 10.0.0.1 is the primary in epoch 4, and 10.0.0.2 and 10.0.0.3 follow it.

use crate::bench::{Bench, OTHER};
use sentinel::Reply;

fn quorum(state: &str, epoch: u64) -> String {
    format!("quorum_state:{state}\r\nquorum_group:g\r\nquorum_epoch:{epoch}\r\nquorum_can_stand:1\r\n")
}

fn primary(state: &str, epoch: u64) -> String {
    format!("role:master\r\n{}", quorum(state, epoch))
}

fn follower(of: u8, state: &str, epoch: u64) -> String {
    let link = format!("master_host:10.0.0.{of}\r\nmaster_port:6379\r\nmaster_link_status:up\r\n");
    format!("role:slave\r\n{link}slave_priority:100\r\nslave_repl_offset:50\r\n{}", quorum(state, epoch))
}

/// A lone sentinel, for which 10.0.0.2 is the better replica.
fn group(down_after_ms: u64) -> Bench {
    let replicas = [follower(1, "following", 4), follower(1, "following", 4).replace(":50", ":40")];
    let mut bench = Bench::watching(1, down_after_ms, primary("leading", 4), replicas);
    bench.stands = true;
    bench
}

/// The commands with this beginning, each after the last number of its server's address.
fn told(bench: &Bench, command: &str) -> Vec<String> {
    let connects = bench.connects();
    let server = |link| &connects.iter().find(|(l, _)| *l == link).unwrap().1[7..8];
    let sent = bench.sent().into_iter().filter(|(_, words)| words.starts_with(command));
    sent.map(|(link, words)| format!("{} {words}", server(link))).collect()
}

fn address(bench: &Bench) -> (String, u64) {
    let view = bench.sentinel.views().remove(0);
    (view.host, view.config_epoch)
}

fn cannot_commit(bench: &mut Bench) {
    bench.info = primary("no-quorum", 4);
    bench.primary_pong = Some(Reply::Error(b"NOQUORUM This server cannot commit".to_vec()));
}

#[test]
fn a_primary_that_cannot_commit_is_replaced_by_a_member_whatever_its_link() {
    for unfit in ["quorum_can_stand:0", "quorum_state:off", "quorum_group:other", "slave_priority:0"] {
        let mut bench = group(1000);
        bench.replica_infos[0] += &format!("{unfit}\r\n");
        bench.replica_infos[1] += "master_link_down_since_seconds:9999\r\n";
        cannot_commit(&mut bench);
        bench.run_for(900);
        assert!(told(&bench, "SLAVEOF").is_empty());
        bench.run_for(500);
        assert_eq!(told(&bench, "SLAVEOF"), ["3 SLAVEOF NO ONE"], "{unfit}");
    }
}

#[test]
fn a_new_primary_that_waits_out_the_lease_is_not_down() {
    let mut bench = group(1000);
    cannot_commit(&mut bench);
    bench.run_for(700);
    bench.info = primary("leading", 4);
    bench.primary_pong = None;
    bench.run_for(2000);
    assert!(!bench.events().iter().any(|event| event.starts_with("+sdown")), "{:?}", bench.events());
}

#[test]
fn a_candidate_is_left_alone_and_its_win_is_seen_at_once() {
    let mut bench = group(30_000);
    bench.info = primary("joining", 0);
    bench.run_for(1500);
    assert_eq!((told(&bench, "SLAVEOF"), address(&bench).1), (vec!["2 SLAVEOF NO ONE".into()], 0));
    bench.replica_infos[0] = primary("no-quorum", 5);
    bench.run_for(25);
    assert_eq!(address(&bench), ("10.0.0.2".into(), 1));
}

#[test]
fn after_a_lost_election_another_member_is_proposed_soon() {
    let mut bench = group(1000);
    cannot_commit(&mut bench);
    bench.run_for(1500);
    bench.replica_infos[0] = follower(1, "following", 4);
    bench.run_for(500);
    assert_eq!(told(&bench, "SLAVEOF"), ["2 SLAVEOF NO ONE", "3 SLAVEOF NO ONE"]);
}

#[test]
fn a_failover_ends_at_the_member_that_beat_its_candidate() {
    let mut bench = group(1000);
    cannot_commit(&mut bench);
    bench.run_for(1500);
    bench.replica_infos[1] = primary("leading", 6);
    bench.run_for(150);
    assert_eq!(address(&bench), ("10.0.0.3".into(), 1));
    assert_eq!(told(&bench, "SLAVEOF"), ["2 SLAVEOF NO ONE"]);
}

#[test]
fn a_stranded_primary_that_alone_can_campaign_is_proposed_although_it_never_had_a_link() {
    let mut bench = group(1000);
    bench.stands = false;
    bench.info = follower(2, "following", 4) + "master_link_status:down\r\nmaster_link_down_since_seconds:-1\r\n";
    for info in &mut bench.replica_infos {
        *info += "quorum_can_stand:0\r\n";
    }
    bench.run_for(4000);
    assert_eq!(told(&bench, "SLAVEOF NO").first().map(String::as_str), Some("1 SLAVEOF NO ONE"));
}

#[test]
fn a_manual_failover_pauses_nobody() {
    let mut bench = group(1000);
    assert_eq!(Bench::word(&bench.ask("SENTINEL FAILOVER mymaster")), "OK");
    assert_eq!((told(&bench, "CLIENT PAUSE"), told(&bench, "SLAVEOF")), (vec![], vec!["2 SLAVEOF NO ONE".into()]));
}

#[test]
fn the_winner_of_a_later_epoch_is_adopted_long_before_the_primary_is_down() {
    for old in [primary("leading", 4), primary("no-quorum", 4), follower(3, "following", 5)] {
        let mut bench = group(30_000);
        bench.info = old;
        bench.replica_infos = vec![follower(3, "following", 5), primary("leading", 5)];
        bench.run_for(1100);
        assert_eq!(address(&bench), ("10.0.0.3".into(), 1));
        assert!(told(&bench, "PUBLISH").iter().any(|hello| hello.ends_with(",1,mymaster,10.0.0.3,6379,1")));
        bench.run_for(30_000);
        assert_eq!(address(&bench), ("10.0.0.3".into(), 1));
        let orders = told(&bench, "SLAVEOF");
        assert!(orders.iter().all(|order| order.ends_with("10.0.0.3 6379") && !order.starts_with('3')), "{orders:?}");
    }
}

#[test]
fn a_winner_is_adopted_without_a_majority_of_sentinels() {
    let mut bench = group(30_000);
    bench.hello(OTHER, "10.0.0.8", 0, "10.0.0.1,6379", 0);
    bench.replica_infos[1] = primary("leading", 5);
    bench.run_for(1500);
    assert_eq!(address(&bench).0, "10.0.0.3");
}

#[test]
fn nobody_is_taken_from_a_winner_that_does_not_commit_yet() {
    let mut bench = group(30_000);
    bench.replica_infos = vec![follower(3, "following", 5), primary("no-quorum", 5)];
    bench.run_for(25_000);
    assert_eq!((told(&bench, "SLAVEOF"), address(&bench).1), (vec![], 0));
}

#[test]
fn a_primary_of_an_earlier_epoch_or_another_group_is_converted() {
    for astray in [primary("leading", 3), primary("leading", 9).replace("group:g", "group:other")] {
        let mut bench = group(30_000);
        bench.replica_infos[1] = astray;
        bench.run_for(11_000);
        assert_eq!((&told(&bench, "SLAVEOF")[0][..], address(&bench).1), ("3 SLAVEOF 10.0.0.1 6379", 0));
    }
}
