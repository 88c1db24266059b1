//! What the comparison with Redis 8.8 cannot show: the clock, blocked readers, and the forms in which a Redis primary propagates.

use crate::support::{Server, show};
use crate::types::every_type::rewritten;
use engine::clients::ClientFlags;
use resp::Value;

fn run_all(s: &mut Server, script: &str) {
    for line in script.split([';', '\n']).map(str::trim) {
        let reply = s.run(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {}", show(&reply));
    }
}

fn replica() -> Server {
    let mut s = Server::new();
    s.engine.clients_mut()[s.first].flags.set(ClientFlags::PRIMARY, true);
    s
}

#[test]
fn a_lag_is_never_negative() {
    let mut s = Server::new();
    run_all(
        &mut s,
        "XADD s 1 f v; XADD s 2 f v; XADD s 3 f v; XADD s 4 f v; XGROUP CREATE s all 0; XGROUP CREATE s most 0",
    );
    run_all(
        &mut s,
        "XREADGROUP GROUP all c STREAMS s >; XREADGROUP GROUP most c COUNT 3 STREAMS s >; XTRIM s MAXLEN 2",
    );
    let lags = |s: &mut Server| {
        let Value::Array(groups) = s.run("XINFO GROUPS s") else { panic!("groups come as an array") };
        groups.iter().map(|group| show(group).rsplit(' ').next().unwrap().replace(']', "")).collect::<Vec<_>>()
    };
    run_all(&mut s, "XSETID s 4 ENTRIESADDED 2");
    assert_eq!(lags(&mut s), ["0", "1"]);
    run_all(&mut s, "XADD s 5 f v; XADD s 6 f v");
    assert_eq!(lags(&mut s), ["2", "3"]);
    run_all(&mut s, "XGROUP SETID s most 3 ENTRIESREAD 99; XREADGROUP GROUP most c STREAMS s >");
    assert_eq!(lags(&mut s), ["2", "0"]);
}

#[test]
fn a_token_expires_after_the_duration_of_its_stream() {
    let mut s = Server::new();
    s.configure(|config| config.stream_idmp_duration.0 = 5);
    let first = s.run("XADD s IDMP p a * f v");
    s.pass(4999);
    assert_eq!(s.run("XADD s IDMP p a * f v"), first);
    s.pass(1);
    s.effects();
    assert_ne!(s.run("XADD s IDMP p a * f v"), first);
    assert_eq!(s.effects(), ["MULTI", "XADD s 1700000005000-0 f v", "XIDMPRECORD s p a 1700000005000-0", "EXEC"]);
    for (ms, tracked) in [(4999, 1), (1000, 0)] {
        s.pass(ms);
        s.engine.store_mut().expire_tokens(100);
        assert!(show(&s.run("XINFO STREAM s")).contains(&format!("\"iids-tracked\", {tracked},")));
    }
}

/// These are the forms that Redis 8.8 propagates: a duplicate keeps its `*`, and conditions stay as the client gave them.
#[test]
fn a_replica_adds_what_its_primary_added_whatever_tokens_it_has() {
    let mut s = replica();
    for line in [
        "XADD s IDMP p a 1700000000000-0 f v",
        "XADD s IDMP p a * f duplicate",
        "XADD s IDMP p expired-here * f duplicate",
        "XADD s IDMP p a MAXLEN = 9 LIMIT 4 ACKED 1700000000001-0 f expired-there",
        "XIDMPRECORD s p a 1700000000000-0",
        "XIDMPRECORD s p deleted 1699999999999-0",
        "SET k v",
        "SET k w IFEQ x IFEQ v XX",
    ] {
        s.send(s.first, &line.split(' ').collect::<Vec<_>>());
    }
    s.first = s.client();
    s.check(&[("XLEN s", "2"), ("GET k", "\"w\""), ("XADD s IDMP p a * f v", "\"1700000000000-0\"")]);
    s.check(&[("XADD s IDMP p deleted * f v", "\"1699999999999-0\"")]);
}

#[test]
fn a_released_entry_wakes_a_reader_that_claims_and_no_other() {
    let mut s = Server::new();
    run_all(&mut s, "XADD s 1 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g ann STREAMS s >");
    let (plain, claiming) = (s.client(), s.client());
    s.blocks(plain, "XREADGROUP GROUP g bob BLOCK 0 STREAMS s >");
    s.blocks(claiming, "XREADGROUP GROUP g cy BLOCK 0 CLAIM 60000 STREAMS s >");
    s.check(&[("XNACK s g SILENT IDS 1 1", "1"), ("XPENDING s g - + 9", r#"[["1-0", "cy", 0, 1]]"#)]);
    assert_eq!((s.take_replies(plain).len(), s.take_replies(claiming).len()), (0, 1));
}

#[test]
fn rewritten_commands_keep_released_entries_and_tokens_whose_entries_are_gone() {
    let (mut s, mut copy) = (Server::new(), Server::new());
    run_all(
        &mut s,
        "XADD s IDMP p a * f v; XADD s IDMP p b * f v; XADD s IDMP q a * f v; XGROUP CREATE s g 0
         XREADGROUP GROUP g ann STREAMS s >; XNACK s g FAIL IDS 2 1700000000000-2 1700000000000-0 RETRYCOUNT 7; XTRIM s MAXLEN 2",
    );
    for command in rewritten(&s) {
        assert!(!matches!(copy.run_words(copy.first, &command), Value::Error(_)));
    }
    for line in ["XINFO STREAM s FULL", "XADD s IDMP p a * f v", "XREADGROUP GROUP g bob CLAIM 0 STREAMS s >"] {
        assert_eq!(show(&copy.run(line)), show(&s.run(line)), "{line}");
    }
}
