//! The metrics of `CLUSTER SLOT-STATS`. The lengths are those of the requests and replies in RESP2.

use super::{OURS, config, node, server, two_shards, without_ours};
use crate::support::{Server, show, words};
use std::cell::Cell;

fn stats(s: &mut Server) -> String {
    show(&s.run(&format!("CLUSTER SLOT-STATS SLOTSRANGE {OURS} {OURS}"))).replace('"', "")
}

#[track_caller]
fn check_bytes(s: &mut Server, bytes_in: usize, bytes_out: usize) {
    let stats = stats(s);
    assert!(stats.contains(&format!("network-bytes-in, {bytes_in}, network-bytes-out, {bytes_out}]")), "{stats}");
    s.engine.core.reset_slot_stats();
}

#[test]
fn requests_replies_the_stream_and_messages_count_for_their_slot() {
    let mut s = server("cluster-slot-stats-enabled net");
    s.engine.core.set_replica_count(2);
    s.run("SET b v");
    s.run("SET f v");
    check_bytes(&mut s, 27, 5 + 2 * 27);
    for line in ["MULTI", "GET b", "EXEC"] {
        s.run(line);
    }
    check_bytes(&mut s, 15 + 20 + 14, 4 + 7);
    let other = s.client();
    s.blocks(other, "BLPOP {b}l 1");
    check_bytes(&mut s, 0, 0);
    s.pass(1001);
    assert_eq!(s.take_output(other), b"*-1\r\n");
    check_bytes(&mut s, 32, 5);
    s.run_as(other, "SSUBSCRIBE b");
    s.engine.core.reset_slot_stats();
    s.engine.core.deliver_from_bus(true, b"b", b"m");
    check_bytes(&mut s, 0, 32);
    s.run(r#"EVAL "redis.call('get', 'b') redis.call('get', 'f')" 0"#);
    check_bytes(&mut s, 0, 0);
    s.run("GET b");
    s.engine.cluster.set_routes(&mut s.engine.core, without_ours());
    s.engine.cluster.set_routes(&mut s.engine.core, two_shards(node(7001)).0);
    check_bytes(&mut s, 0, 0);
    s.check(&[("CLUSTER SLOT-STATS ORDERBY cpu-usec", "-ERR Unrecognized sort metric for ORDERBY.")]);
}

thread_local! {
    static NOW_NS: Cell<u64> = const { Cell::new(0) };
    /// How far the clock moves whenever it is read.
    static STEP_NS: Cell<u64> = const { Cell::new(0) };
}

fn server_with_steps(step_ns: u64) -> Server {
    STEP_NS.set(step_ns);
    let clock = || {
        NOW_NS.set(NOW_NS.get() + STEP_NS.get());
        NOW_NS.get()
    };
    let mut s = Server::with_config(config("cluster-slot-stats-enabled yes"), clock);
    s.engine.cluster.set_routes(&mut s.engine.core, two_shards(node(7001)).0);
    s
}

#[test]
fn commands_below_a_microsecond_add_up() {
    let mut s = server_with_steps(100);
    (0..50).for_each(|_| _ = s.run("GET b"));
    let busiest = show(&s.run("CLUSTER SLOT-STATS ORDERBY cpu-usec LIMIT 1")).replace('"', "");
    assert!(busiest.starts_with("[[3300, [key-count, 0, cpu-usec, 5, "), "{busiest}");
}

#[test]
fn a_suspended_script_counts_once_when_it_ends() {
    let mut s = server_with_steps(10_000_000);
    s.send(s.first, &words(r#"EVAL "return redis.call('get', 'b')" 0"#));
    assert!(s.engine.core.script_suspended());
    s.finish_scripts();
    assert_eq!(s.take_output(s.first), b"$-1\r\n");
    assert!(!stats(&mut s).contains("cpu-usec, 0,"));
    check_bytes(&mut s, 4 + 10 + 36 + 7, 5);
}
