//! Slow, steady work deposes no primary.

use crate::support::client::text;
use crate::support::groups::voters::{Voters, state};
use crate::support::proxy::Proxy;
use crate::support::{PATIENCE, Product, Server, wait_until};
use resp::Value;

/// Long enough for a loaded machine to run each server's timers.
const FAILOVER_AFTER_MS: usize = 2000;

/// The voters replace a silent primary from now on, and a reply waits for no longer than that without progress.
fn arm(group: &Voters) {
    let ms = FAILOVER_AFTER_MS.to_string();
    for server in &group.0 {
        server.ok(&["CONFIG", "SET", "quorum-failover-after", &ms, "quorum-timeout", &ms]);
    }
}

#[track_caller]
fn assert_undisturbed(group: &Voters) {
    assert_eq!(group.settle(3), 0);
    for server in &group.0 {
        assert_eq!(server.number("quorum_promised_epoch"), 1, "{}", server.log());
    }
    assert_eq!((group.0[0].number("sync_full"), group.0[0].number("quorum_timeouts")), (2, 0), "{}", group.0[0].log());
}

#[test]
fn a_write_that_takes_long_to_cross_the_link_commits() {
    const BYTES_PER_S: usize = 500_000;
    let mut group = Voters(vec![Server::start(Product::Ours, &Voters::options(&[]))]);
    let link = Proxy::throttling(group.0[0].port, BYTES_PER_S);
    let port = link.port.to_string();
    group.0[0].ok(&["CONFIG", "SET", "replica-announce-ip", "127.0.0.1", "replica-announce-port", &port]);
    for _ in 0..2 {
        group.0.push(Server::start(Product::Ours, &Voters::options(&["--replicaof", "127.0.0.1", &port])));
    }
    group.found();
    arm(&group);
    let len = 2 * BYTES_PER_S * FAILOVER_AFTER_MS / 1000;
    group.0[0].ok(&["SET", "big", &"x".repeat(len)]);
    group.wait(|| group.0.iter().all(|server| server.int(&["STRLEN", "big"]) == len as i64));
    assert_undisturbed(&group);
}

/// Runs `ZUNIONSTORE` over more and more mentions of one set, until a single command has taken longer than the voters wait.
#[test]
fn a_write_that_takes_long_to_run_commits() {
    const MEMBERS: usize = 10_000;
    let group = Voters::start(&["--requirepass", "secret", "--masterauth", "secret"]);
    let mut client = group.0[0].client();
    let members: Vec<String> = (0..2 * MEMBERS).map(|word| (word / 2).to_string()).collect();
    client.call(&["ZADD", "set"].into_iter().chain(members.iter().map(String::as_str)).collect::<Vec<_>>());
    arm(&group);
    let (limit_ms, mut mentions) = (FAILOVER_AFTER_MS * 5 / 4, 2);
    loop {
        group.0[0].ok(&["SLOWLOG", "RESET"]);
        let count = mentions.to_string();
        let command = [&["ZUNIONSTORE", "union", &count][..], &vec!["set"; mentions]].concat();
        assert_eq!(client.call(&command), Value::Int(MEMBERS as i64), "{}", group.0[0].log());
        let took_ms = slowest_command_ms(&group.0[0]);
        if took_ms > limit_ms {
            break;
        }
        mentions = mentions * (limit_ms * 5 / 4) / took_ms.max(limit_ms / 10);
    }
    assert_undisturbed(&group);
}

fn slowest_command_ms(server: &Server) -> usize {
    let Value::Array(entries) = server.call(&["SLOWLOG", "GET"]) else { panic!("SLOWLOG GET returns an array") };
    let microseconds = |entry: &Value| entry.elements()[2].as_int().unwrap() as usize;
    entries.iter().map(microseconds).max().unwrap_or(0) / 1000
}

/// An event loop that waits for a hung disk uses no processor time either.
#[test]
fn a_primary_whose_event_loop_hangs_is_replaced() {
    let group = Voters::start(&["--enable-debug-command", "yes"]);
    arm(&group);
    // Notices would postpone the election until after the sleep.
    let mut sleeper = group.0[0].client();
    sleeper.send(&["DEBUG", "SLEEP", "25"]);
    group.wait(|| group.0[1..].iter().any(|server| state(server) == "leading"));
}

#[test]
fn a_slow_script_may_follow_a_reply_that_still_waits_for_its_commit() {
    let group = Voters::start(&["--busy-reply-threshold", "1"]);
    let (primary, mut client) = (&group.0[0], group.0[0].client());
    let mut killer = primary.client();
    for replica in &group.0[1..] {
        replica.freeze();
    }
    client.send(&["SET", "key", "value"]);
    wait_until(PATIENCE, || primary.number("quorum_held_bytes") > 0);
    client.send(&["EVAL", "while true do end", "0"]);
    primary.expect_log("Slow script detected");
    for replica in &group.0[1..] {
        replica.thaw();
    }
    killer.ok(&["SCRIPT", "KILL"]);
    assert_eq!(text(&client.reply()), "OK");
    assert!(text(&client.reply()).contains("Script killed"));
}
