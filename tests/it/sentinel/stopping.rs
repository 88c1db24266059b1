//! A primary that is told to stop hands over first (`shutdown-on-sigterm failover`): no write that was acknowledged is lost, and
//! where nobody can take over it stops all the same and says why.

use crate::support::client::text;
use crate::support::load::{Load, Pace, Reconnecting};
use crate::support::time_bounds::expect_within;
use crate::support::{PATIENCE, Product, Server, have, holds_within, ours, wait_until};
use std::time::{Duration, Instant};

fn online(primary: &Server) -> usize {
    primary.info_lines("replication").iter().filter(|(_, v)| v.contains("state=online")).count()
}

fn hands_over(replica: Product, signal: &str, option: &str, words: &str) {
    let mut primary = ours(&[option, words]);
    let replicas = [Server::start(replica, &[]), Server::start(replica, &[])];
    replicas.iter().for_each(|r| r.follow(&primary));
    wait_until(PATIENCE, || online(&primary) == 2);
    let client = Reconnecting::among(vec![primary.port, replicas[0].port, replicas[1].port]);
    let keys = Load::of_keys(Pace::PauseMs(0), "key:", client);
    keys.wait_for_more(500);
    primary.signal(signal);
    assert!(primary.wait_for_end().success(), "{}", primary.log());
    keys.wait_for_more(500);
    let record = keys.stop();
    let longest = record.longest_pause();
    let new = replicas.iter().find(|r| r.info("role") == "master").expect("one has taken over");
    let lost = record.lost_keys("key:", new.client()).len();
    assert_eq!(lost, 0, "{}", primary.log());
    // Had nobody taken over, it would have been ten seconds, the default of shutdown-timeout.
    expect_within(Duration::from_secs(8), longest, "the pause of the writes");
    let log = primary.log();
    for line in ["Handing over to a replica before shutting down.", "has taken over: shutting down."] {
        assert!(log.contains(line), "{line}: {log}");
    }
    assert_eq!(new.number("sync_full"), 0);
}

#[test]
fn a_primary_hands_over_before_it_stops() {
    hands_over(Product::Ours, "TERM", "--shutdown-on-sigterm", "failover");
}

#[test]
fn a_primary_hands_over_to_redis_before_it_stops() {
    if have("redis-server") {
        hands_over(Product::Redis, "INT", "--shutdown-on-sigint", "nosave failover");
    }
}

#[test]
fn without_a_replica_it_stops_at_once_and_says_why() {
    let mut primary = ours(&["--shutdown-on-sigterm", "nosave failover"]);
    primary.signal("TERM");
    assert!(primary.wait_for_end().success());
    primary.expect_log("Shutting down without handing over: no replica is online that may take over.");

    let primary = ours(&[]);
    let mut replica = ours(&["--shutdown-on-sigterm", "failover"]);
    replica.follow(&primary);
    replica.signal("TERM");
    assert!(replica.wait_for_end().success());
    replica.expect_log("without handing over: this server is a replica.");
}

#[test]
fn a_replica_that_does_not_answer_is_waited_for_within_the_limit() {
    let mut primary = ours(&["--shutdown-on-sigterm", "failover", "--shutdown-timeout", "2"]);
    let replica = ours(&[]);
    replica.follow(&primary);
    wait_until(PATIENCE, || online(&primary) == 1);
    replica.freeze();
    let mut writer = primary.client();
    let began = Instant::now();
    primary.signal("TERM");
    wait_until(PATIENCE, || primary.info("master_failover_state") == "waiting-for-sync");
    // The write is never acknowledged: nobody could take it over.
    writer.send(&["SET", "late", "1"]);
    assert!(primary.wait_for_end().success());
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());
    assert!(writer.try_reply().is_err());
    primary.expect_log("No replica has taken over: shutting down all the same.");
    replica.thaw();
    assert_eq!(replica.int(&["EXISTS", "late"]), 0);
}

#[test]
fn an_aborted_stop_keeps_the_role() {
    let primary = ours(&["--shutdown-on-sigterm", "failover", "--shutdown-timeout", "60"]);
    let replica = ours(&[]);
    replica.follow(&primary);
    wait_until(PATIENCE, || online(&primary) == 1);
    replica.freeze();
    primary.signal("TERM");
    wait_until(PATIENCE, || primary.info("master_failover_state") == "waiting-for-sync");
    let mut writer = primary.client();
    writer.send(&["SET", "k", "1"]);
    primary.ok(&["SHUTDOWN", "ABORT"]);
    assert_eq!(text(&writer.reply()), "OK");
    assert_eq!((primary.info("master_failover_state"), primary.info("role")), ("no-failover".into(), "master".into()));
    replica.thaw();
    wait_until(PATIENCE, || replica.call(&["GET", "k"]) == crate::support::client::bulk("1"));
}

#[test]
fn the_word_is_an_option_like_the_others() {
    let folder = crate::support::Folder::new();
    let file = folder.file("rekindle.conf");
    std::fs::write(&file, "save \"\"\nshutdown-on-sigint nosave failover\n").unwrap();
    let server = ours(&[&file]);
    let get = |name: &str| crate::support::client::texts(&server.call(&["CONFIG", "GET", name]))[1].clone();
    assert_eq!(get("shutdown-on-sigint"), "nosave failover");
    assert_eq!(get("shutdown-on-sigterm"), "default");
    server.ok(&["CONFIG", "SET", "shutdown-on-sigterm", "force failover"]);
    assert_eq!(get("shutdown-on-sigterm"), "force failover");
    let refused = server.text(&["CONFIG", "SET", "shutdown-on-sigterm", "now failover"]);
    assert!(refused.contains("now and failover cannot be combined"), "{refused}");
    assert_eq!(get("shutdown-on-sigterm"), "force failover");
    server.ok(&["CONFIG", "REWRITE"]);
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("shutdown-on-sigint nosave failover\n"), "{text}");
    assert!(text.contains("shutdown-on-sigterm force failover\n"), "{text}");
    assert!(holds_within(PATIENCE, || server.text(&["PING"]) == "PONG"));
}
