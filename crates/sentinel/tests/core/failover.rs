//! When a failover begins and ends, without a commit quorum: 10.0.0.1 is the primary, and 10.0.0.2 and 10.0.0.3 follow it.

use crate::bench::{Bench, OTHER};
use sentinel::{Event, Reply};

/// The `INFO` of a primary. Its run id and its replication id repeat `digit`, and it has loaded nothing.
fn primary(digit: &str) -> String {
    let id = digit.repeat(40);
    format!(
        "role:master\r\nrun_id:{id}\r\nmaster_replid:{id}\r\nloading:0\r\naof_enabled:0\r\n\
         rdb_last_load_keys_loaded:0\r\nrdb_last_load_keys_expired:0\r\n"
    )
}

/// Both replicas have keys of the history of `primary("1")`.
fn group(quorum: u32, down_after_ms: u64) -> Bench {
    let replicas = [("a", 90), ("b", 50)].map(|(digit, offset)| {
        format!(
            "role:slave\r\nrun_id:{}\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nmaster_link_status:up\r\nslave_priority:100\r\n\
             master_replid:{}\r\nslave_repl_offset:{offset}\r\ndb0:keys=5,expires=0,avg_ttl=0\r\n",
            digit.repeat(40),
            "1".repeat(40)
        )
    });
    Bench::watching(quorum, down_after_ms, primary("1"), replicas)
}

fn fail_pings(bench: &mut Bench) {
    bench.primary_pong = Some(Reply::Error(b"ERR broken".to_vec()));
}

fn has_event(bench: &Bench, beginning: &str) -> bool {
    bench.events().iter().any(|event| event.starts_with(beginning))
}

#[track_caller]
fn await_event(bench: &mut Bench, beginning: &str) {
    let end = bench.now + 11_000;
    while !has_event(bench, beginning) {
        assert!(bench.now < end, "no {beginning} in {:#?}", bench.events());
        bench.run_for(10);
    }
}

#[test]
fn a_sentinel_that_knows_no_replica_does_not_elect_itself() {
    let mut bench = Bench::new("sentinel monitor mymaster 10.0.0.1 6379 1\n");
    bench.run_for(40_000);
    assert!(has_event(&bench, "+odown") && !has_event(&bench, "+try-failover"));
}

#[test]
fn a_question_about_the_primary_shows_no_unsaved_epoch() {
    let mut bench = group(2, 1000);
    bench.hello(OTHER, "10.0.0.8", 3, "10.0.0.1,6379", 0);
    bench.saves = false;
    bench.hello(OTHER, "10.0.0.8", 9, "10.0.0.1,6379", 9);
    fail_pings(&mut bench);
    bench.run_for(2000);
    let question = bench.sent().into_iter().map(|(_, words)| words).find(|words| words.contains("is-master-down"));
    assert_eq!(question.as_deref(), Some("SENTINEL is-master-down-by-addr 10.0.0.1 6379 3 *"));
}

/// 10.0.0.3 never follows the new primary, so the failover stays in its last step.
fn promote_after_data_loss() -> Bench {
    let mut bench = group(1, 1000);
    bench.info = primary("2");
    await_event(&mut bench, "+failover-state-wait-promotion");
    bench.replica_infos[0] = primary("a");
    await_event(&mut bench, "+promoted-slave");
    bench
}

#[test]
fn an_empty_primary_is_up_again_once_a_replica_with_the_data_is_promoted() {
    let mut bench = promote_after_data_loss();
    bench.run_for(1000);
    assert!(has_event(&bench, "-sdown master") && !has_event(&bench, "+switch-master"));
}

#[test]
fn a_failover_ends_when_its_new_primary_fails() {
    let mut bench = promote_after_data_loss();
    bench.replica_infos[0] = primary("c");
    bench.run_for(1500);
    assert!(has_event(&bench, "+switch-master"));
}

/// This sentinel last saw 10.0.0.3 as a replica, and 10.0.0.2 has got further in the old history since.
#[test]
fn a_new_primary_that_restarts_is_not_compared_with_its_predecessor_s_history() {
    let mut bench = group(1, 1000);
    bench.replica_infos[1] = primary("c");
    bench.hello(OTHER, "10.0.0.8", 1, "10.0.0.3,6379", 1);
    bench.run_for(2000);
    assert!(has_event(&bench, "+switch-master") && !has_event(&bench, "+sdown master"));
}

/// The primary answers a PING and dies. Its replicas notice that at once, and the PONG arrives six seconds later.
#[test]
fn a_delayed_pong_hides_no_data_loss() {
    let mut bench = group(1, 30_000);
    let links: Vec<_> = bench.connects().into_iter().filter(|(_, to)| to == "10.0.0.1:6379").collect();
    bench.delayed = Some(Vec::new());
    bench.run_for(7000);
    for reply in bench.delayed.take().unwrap() {
        bench.give(reply);
    }
    bench.info = primary("2");
    for info in &mut bench.replica_infos {
        *info += "master_link_status:down\r\nmaster_link_down_since_seconds:6\r\n";
    }
    for (link, _) in links {
        bench.give(Event::LinkClosed { link, reason: "reset".into() });
    }
    bench.run_for(1500);
    assert!(has_event(&bench, "+sdown master"));
}
