//! Keys whose value is with a thread. The tests are the thread.

use super::{server, without_ours};
use crate::support::{Server, words};
use engine::clients::ClientKey;
use engine::engine::Flow;
use engine::engine::cluster::HoldId;

/// Holds the key `b`, as a `MIGRATE` of another client does.
fn hold(s: &mut Server) -> HoldId {
    let mover = s.client();
    s.engine.core.begin(mover);
    let id = s.engine.cluster.hold_for_migration(&mut s.engine.core, [&b"b"[..]].into_iter(), 1 << 20, false);
    s.engine.core.end();
    id.unwrap()
}

#[test]
fn only_what_may_write_a_held_key_waits() {
    let mut s = server("");
    s.run("SET b 1");
    let queuer = s.client();
    ["MULTI", "SET b 2"].iter().for_each(|line| _ = s.run_as(queuer, line));
    let id = hold(&mut s);
    let writes = [
        "APPEND b x",
        "RENAME {b}2 b",
        "SORT {b}2 STORE b",
        "FLUSHALL",
        "CLUSTER FLUSHSLOT 3300",
        r#"EVAL "return 1" 1 {b}2"#,
        r#"EVAL "return 1" 0"#,
    ];
    for line in writes {
        assert_eq!(s.send(s.first, &words(line)), Flow::Postponed, "{line}");
    }
    assert_eq!(s.send(queuer, &words("EXEC")), Flow::Postponed);
    s.check(&[
        ("GET b", r#""1""#),
        ("SET {b}2 v", "+OK"),
        (r#"EVAL_RO "return redis.call('get', 'b')" 1 b"#, r#""1""#),
        (r#"EVAL "return redis.call('incr', 'f')" 1 f"#, "1"),
    ]);
    assert!(s.raw(r#"EVAL "return redis.call('incr', 'b')" 1 f"#).starts_with("-TRYAGAIN "));
    s.engine.cluster.release(&mut s.engine.core, id);
    s.run_as(queuer, "EXEC");
    s.check(&[("GET b", r#""2""#)]);
}

#[test]
fn a_blocked_move_into_a_held_key_is_served_after_the_hold() {
    let mut s = server("");
    let blocked = s.client();
    s.run("RPUSH b first");
    s.blocks(blocked, "BLMOVE {b}from b LEFT RIGHT 0");
    let id = hold(&mut s);
    s.check(&[("RPUSH {b}from second", "1"), ("LLEN b", "1")]);
    s.engine.cluster.release(&mut s.engine.core, id);
    s.engine.cluster.wake_passed_over(&mut s.engine.core);
    s.check(&[("PING", "+PONG"), ("LRANGE b 0 -1", r#"["first", "second"]"#)]);
}

/// A server, and a `RESTORE` of a big value into `b` that a further client has sent and that waits for its thread.
fn restoring(damages: bool) -> (Server, ClientKey, Vec<Vec<u8>>) {
    let mut s = server("rdbcompression no");
    s.run("SETRANGE f 99999 x");
    let mut payload = s.run("DUMP f").as_bytes().unwrap().to_vec();
    payload[100] ^= u8::from(damages);
    let (client, request) = (s.client(), [words("RESTORE b 0"), vec![payload]].concat());
    assert_eq!(s.send(client, &request), Flow::Postponed);
    (s, client, request)
}

fn decode(s: &mut Server) {
    let decoding = s.engine.cluster.next_decoding().unwrap();
    s.engine.cluster.decoded(&mut s.engine.core, decoding.id, Some(decoding.run()));
}

#[test]
fn a_big_restore_runs_when_it_is_decoded_and_before_later_writers() {
    let (mut s, client, request) = restoring(false);
    assert_eq!(s.send(client, &request), Flow::Postponed);
    decode(&mut s);
    assert!(s.engine.cluster.next_decoding().is_none());
    assert_eq!(s.send(s.first, &words("APPEND b y")), Flow::Postponed);
    assert_eq!((s.send(client, &request), s.take_output(client)), (Flow::Done, b"+OK\r\n".into()));
    s.check(&[("APPEND b y", "100001")]);
}

#[test]
fn every_end_of_a_big_restore_releases_its_key() {
    type Meanwhile = fn(&mut Server);
    let ends: [(bool, Meanwhile, &str); 3] = [
        (true, decode, "-ERR DUMP payload version or checksum are wrong"),
        (false, |s| s.engine.cluster.set_routes(&mut s.engine.core, without_ours()), "-MOVED 3300 127.0.0.1:7001"),
        (
            false,
            |s| {
                let failed = s.engine.cluster.next_decoding().unwrap();
                s.engine.cluster.decoded(&mut s.engine.core, failed.id, None);
            },
            "+OK",
        ),
    ];
    for (damages, meanwhile, reply) in ends {
        let (mut s, client, request) = restoring(damages);
        meanwhile(&mut s);
        s.send(client, &request);
        assert_eq!(s.shown_replies(client), [reply]);
        s.check(&[("FLUSHALL", "+OK")]);
    }
    let (mut s, client, _) = restoring(false);
    s.engine.remove_client(client);
    s.check(&[("SET b newer", "+OK")]);
    decode(&mut s);
    s.check(&[("GET b", r#""newer""#)]);
}
