//! The keys of slots: walking over them, dropping them, and loading them.

use super::*;
use crate::support::{show, words};
use engine::clients::Kept;
use engine::clients::pause::Holder;
use engine::engine::replay::Replayer;
use engine::rdb::{self, LoadOptions, Threads};
use resp::Value;

fn fill(s: &mut Server, tag: &str, keys: usize) {
    let pairs = (0..keys).flat_map(|n| [format!("{{{tag}}}{n}"), "v".into()]);
    let request: Vec<String> = ["MSET".into()].into_iter().chain(pairs).collect();
    assert_eq!(show(&s.run_words(s.first, &request)), "+OK");
}

#[test]
fn a_lost_slot_is_deleted_in_steps_that_a_replica_can_repeat() {
    let mut s = server("cluster-databases 2");
    fill(&mut s, "b", 9000);
    fill(&mut s, "f", 10);
    s.check(&[("MOVE {b}0 1", "1"), ("WATCH {b}1", "+OK")]);
    assert_eq!(
        (s.engine.core.keys_in_slot(OURS), s.engine.core.slots_with_keys()),
        (9000, [3168, OURS].into_iter().collect())
    );
    s.events();

    s.engine.cluster.set_routes(&mut s.engine.core, without_ours());
    s.engine.core.pause_begin(Holder::Client, i64::MAX, true);
    s.engine.cluster.drop_slots(&mut s.engine.core, &only(OURS));
    assert_eq!(s.engine.core.keys_in_slot(OURS), 9000, "nothing is written during a pause");
    s.engine.core.pause_end(Holder::Client);
    assert!(s.engine.cluster.drop_more_slots(&mut s.engine.core), "one step does not delete them all");
    while s.engine.cluster.drop_more_slots(&mut s.engine.core) {}
    assert_eq!(s.engine.core.slots_with_keys(), only(3168));
    s.check(&[("MULTI", "+OK"), ("EXEC", "nil")]);
    assert_eq!(s.events(), [""; 0]);

    let mut replica = Server::new();
    for command in crate::support::values(&s.engine.propagation().bytes) {
        let Value::Array(request) = command else { panic!("the stream holds commands") };
        let request: Vec<_> = request.iter().map(|word| word.as_bytes().unwrap()).collect();
        assert!(request[0] == b"MSET" || request.len() < 200);
        assert!(!matches!(replica.run_words(replica.first, &request), Value::Error(_)));
    }
    replica.check(&[("SELECT 0", "+OK"), ("DBSIZE", "10"), ("SELECT 1", "+OK"), ("DBSIZE", "0")]);
}

#[test]
fn a_slot_that_comes_back_while_it_is_dropped_is_empty_and_keeps_new_keys() {
    let mut s = server("");
    fill(&mut s, "b", 9000);
    s.engine.cluster.set_routes(&mut s.engine.core, without_ours());
    s.engine.cluster.drop_slots(&mut s.engine.core, &only(OURS));
    assert_ne!(s.engine.core.keys_in_slot(OURS), 0);
    s.engine.cluster.set_routes(&mut s.engine.core, two_shards(node(7001)).0);
    s.check(&[("DBSIZE", "0"), ("SET {b} new", "+OK")]);
    assert!(!s.engine.cluster.drop_more_slots(&mut s.engine.core));
    s.check(&[("DBSIZE", "1")]);
}

/// Follows a cursor until it ends or is redirected: the keys, sorted, and the last cursor or error.
fn walk(s: &mut Server, command: &str, mut cursor: String, options: &str) -> (Vec<String>, String) {
    let text = |value: &Value| String::from_utf8(value.as_bytes().unwrap().to_vec()).unwrap();
    let mut keys = Vec::new();
    loop {
        let reply = s.run(&format!("{command} {cursor} {options}"));
        match &reply {
            Value::Array(parts) => {
                let Value::Array(found) = &parts[1] else { panic!("{reply:?} has no keys") };
                keys.extend(found.iter().map(text));
                cursor = text(&parts[0]);
            }
            _ => cursor = show(&reply),
        }
        if cursor == "0" || cursor.starts_with('-') {
            keys.sort();
            return (keys, cursor);
        }
    }
}

#[test]
fn walks_give_each_key_once_and_clusterscan_leads_to_the_next_node() {
    let mut s = server("");
    fill(&mut s, "b", 500);
    fill(&mut s, "f", 25);
    let (all, _) = walk(&mut s, "SCAN", "0".into(), "");
    assert!(all.len() == 525 && all.is_sorted_by(|a, b| a < b));
    let ends = |keys: &[String], end: &str| (keys.to_vec(), end.to_owned());
    assert_eq!(walk(&mut s, "CLUSTERSCAN", "0".into(), ""), ends(&all, "-MOVED 8192 127.0.0.1:7001"));
    assert_eq!(walk(&mut s, "CLUSTERSCAN", "0".into(), "SLOT 3300"), ends(&all[..500], "0"));
    assert_eq!(walk(&mut s, "CLUSTERSCAN", "0".into(), "MATCH {f}*"), ends(&all[500..], "0"));
    assert_eq!(walk(&mut s, "SCAN", "0".into(), "MATCH {b}*"), ends(&all[..500], "0"));
    // A position in the middle of the slot, in the order of another process.
    let foreign = format!("x-{{b}}-{}", u64::from(OURS) << 32 | 1 << 31);
    assert_eq!(walk(&mut s, "CLUSTERSCAN", foreign, "SLOT 3300"), ends(&all[..500], "0"));
    s.check(&[("SCAN 0 MATCH {c}*", r#"["0", []]"#)]);
}

#[test]
fn every_way_to_a_new_database_keeps_the_order_by_slot() {
    let mut s = server("");
    s.check(&[("FLUSHALL", "+OK")]);
    fill(&mut s, "b", 300);
    s.check(&[("HSET {f} a 1", "1"), ("HPEXPIRE {f} 5 FIELDS 1 a", "[1]")]);
    let mut file = Vec::new();
    let options = s.engine.save_options(0, None);
    rdb::write_snapshot(s.engine.store().keyspace.snapshot(), &mut file, &options).unwrap();
    let spawn = |job| std::thread::Builder::new().spawn(job).map(drop);
    for threads in [None, Some(Threads { count: 2, spawn })] {
        let mut options = LoadOptions::from_config(s.engine.config(), 0);
        options.threads = threads;
        let mut replayer = Replayer::new(s.engine.config(), 0);
        replayer.start_from(rdb::load(&file[..], &options).unwrap().0);
        let requests = ["DEL {b}0", "CLUSTER SETSLOT 1 STABLE", "SET {e} 1"]
            .map(|line| Kept::of_words(words(line).iter().map(Vec::as_slice)));
        replayer.run(0, &requests.each_ref().map(Kept::args)).unwrap();
        s.engine.store_mut().replace_data(replayer.finish().keyspace);
        s.check(&[
            ("CLUSTER COUNTKEYSINSLOT 3300", "299"),
            ("GET {b}7", r#""v""#),
            ("CLUSTER GETKEYSINSLOT 15363 5", r#"["{e}"]"#),
        ]);
    }
    s.pass(10);
    assert_eq!(s.engine.store_mut().expire_some(0, 10), 1);
    s.check(&[("CLUSTER COUNTKEYSINSLOT 3168", "0")]);
}
