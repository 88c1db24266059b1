//! Scripts that take long: the engine puts them aside and goes on with them, and nobody notices but by the time.

use crate::support::{Server, words};
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::Flow;
use std::cell::Cell;

thread_local! {
    static NOW_NS: Cell<u64> = const { Cell::new(0) };
}

/// Whoever looks at the clock finds ten milliseconds gone: each script is put aside after every command that it calls.
fn hasty() -> u64 {
    NOW_NS.set(NOW_NS.get() + 10_000_000);
    NOW_NS.get()
}

fn server() -> Server {
    Server::with_clock(hasty)
}

/// Begins a script of a client; it is put aside.
fn begin(s: &mut Server, client: ClientKey, script: &str, rest: &str) {
    let line = [&words("EVAL")[..], &[script.into()], &words(rest)[..]].concat();
    assert_eq!(s.send(client, &line), Flow::Blocked, "{script}");
    assert!(s.engine.core.script_suspended());
}

#[test]
fn messages_to_the_caller_follow_its_reply() {
    for slow in [true, false] {
        let mut s = if slow { server() } else { Server::new() };
        let (caller, other) = (s.client(), s.client());
        s.speak_v3(caller);
        s.run_as(caller, "SUBSCRIBE c");
        s.run_as(caller, "CLIENT TRACKING ON");
        s.run_as(caller, "GET k");
        let script = "redis.call('publish', 'c', 'm') redis.call('set', KEYS[1], 'v') return 7";
        s.send(caller, &[&words("EVAL")[..], &[script.into()], &words("1 k")[..]].concat());
        s.finish_scripts();
        s.run_as(other, "PING");
        let expected =
            ":7\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n";
        assert_eq!(String::from_utf8(s.take_output(caller)).unwrap(), expected, "slow: {slow}");
    }
}

#[test]
fn nobody_is_served_in_the_middle_of_a_script() {
    let mut s = server();
    let (caller, waiting) = (s.client(), s.client());
    s.blocks(waiting, "BLPOP l 0");
    begin(&mut s, caller, "redis.call('rpush', KEYS[1], 1) return redis.call('llen', KEYS[1])", "1 l");
    assert_eq!(s.shown_replies(waiting), [""; 0]);
    s.finish_scripts();
    assert_eq!(s.shown_replies(caller), ["1"]);
    assert_eq!(s.shown_replies(waiting), [r#"["l", "1"]"#]);
}

#[test]
fn an_export_of_slots_gets_the_writes_of_a_script_only_at_its_end() {
    let exported = |s: &mut Server| {
        let mut writes = 0;
        engine::engine::cluster::take_slot_writes(&mut s.engine.core, true, |_, _, _| writes += 1);
        writes
    };
    let mut s = server();
    let caller = s.client();
    assert_eq!(exported(&mut s), 0);

    begin(&mut s, caller, "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[1])", "1 n");
    assert_eq!(exported(&mut s), 0);

    s.finish_scripts();
    assert_eq!(exported(&mut s), 2);
}

#[test]
fn a_client_that_wants_no_reply_gets_none() {
    let eval: Vec<Vec<u8>> = vec![b"EVAL".into(), b"redis.call('ping') return 1".into(), b"0".into()];
    let wishes = [words("CLIENT REPLY SKIP"), words("CLIENT REPLY OFF")];
    for (wish, in_transaction) in [(&wishes[0], false), (&wishes[1], false), (&wishes[1], true)] {
        let mut s = server();
        let caller = s.client();
        // What was said before stays.
        s.send(caller, &words("PING"));
        s.send(caller, wish);
        let requests =
            if in_transaction { vec![words("MULTI"), eval.clone(), words("EXEC")] } else { vec![eval.clone()] };
        for request in &requests {
            s.send(caller, request);
        }
        s.finish_scripts();
        assert_eq!(s.shown_replies(caller), ["+PONG"], "{requests:?}");
        s.send(caller, &words("CLIENT REPLY ON"));
        assert_eq!(s.shown_replies(caller), ["+OK"], "the next reply is wanted");
    }
}

#[test]
fn commands_of_a_slow_script_are_counted() {
    let calls = |s: &Server, name: &str| {
        let command = engine::engine::server_commands().find_full(name.as_bytes()).unwrap();
        s.engine.stats().commands[usize::from(command.index)].calls
    };
    let mut s = server();
    let caller = s.client();
    begin(&mut s, caller, "for i = 1, 5 do redis.call('incr', KEYS[1]) end return 1", "1 n");
    s.finish_scripts();
    assert_eq!((calls(&s, "incr"), calls(&s, "eval")), (5, 1));
}

#[test]
fn a_primary_is_never_told_that_a_script_runs() {
    let mut s = server();
    let (caller, primary, other) = (s.client(), s.client(), s.client());
    begin(&mut s, caller, "redis.call('get', KEYS[1]) return 1", "1 k");
    s.engine.clients_mut()[primary].flags.set(ClientFlags::PRIMARY, true);
    NOW_NS.set(NOW_NS.get() + 60_000_000_000);
    assert_eq!(s.send(primary, &words("SET k v")), Flow::Postponed);
    assert!(crate::support::show(&s.run_as(other, "GET k")).starts_with("-BUSY"));
    s.finish_scripts();
    assert_eq!(s.send(primary, &words("SET k v")), Flow::Done);
}

#[test]
fn a_replica_cannot_run_scripts() {
    let mut s = Server::new();
    let replica = s.client();
    s.engine.clients_mut()[replica].flags.set(ClientFlags::REPLICA, true);
    s.send(replica, &["EVAL", "return redis.call('ping')", "0"]);
    assert!(s.engine.clients()[replica].flags.any(ClientFlags::CLOSING), "an answer would spoil its stream");
}

#[test]
fn scripts_are_kept_from_old_data_unless_they_want_it() {
    let mut s = Server::new();
    s.change_status(|status| status.conditions.set(engine::engine::Conditions::STALE, true));
    for (request, expected) in [
        (["EVAL", "return 1", "0"], "-MASTERDOWN"),
        (["EVAL", "#!lua flags=allow-stale,no-writes\nreturn 1", "0"], "1"),
        (["EVALSHA", "0123456789012345678901234567890123456789", "0"], "-NOSCRIPT"),
        (["FCALL", "f", "0"], "-ERR Function not found"),
    ] {
        let reply = crate::support::show(&s.run_words(s.first, &request));
        assert!(reply.starts_with(expected), "{request:?}: {reply}");
    }
}

#[test]
fn expired_keys_go_on_replicas_whatever_a_script_keeps_from_them() {
    let mut s = Server::new();
    s.run("SET k old PX 5");
    s.engine.core.set_time(crate::support::START_MS + 10);
    s.take_stream();
    s.run_words(
        s.first,
        &["EVAL", "redis.set_repl(redis.REPL_NONE) redis.call('get', KEYS[1]) redis.call('set', 'x', 1)", "1", "k"],
    );
    let stream = String::from_utf8(s.engine.propagation().bytes.clone()).unwrap();
    assert!(stream.ends_with("UNLINK\r\n$1\r\nk\r\n") && !stream.contains("x"), "{stream}");
}

#[test]
fn keys_do_not_expire_in_a_script_that_has_become_busy() {
    let mut s = server();
    s.configure(|config| config.lua_time_limit.0 = 1);
    let caller = s.client();
    begin(&mut s, caller, "redis.call('set', 'k', 7, 'px', 5) redis.call('ping') return redis.call('incr', 'k')", "0");
    s.engine.core.set_time(s.engine.store().now_ms + 1000);
    s.finish_scripts();
    assert_eq!(s.shown_replies(caller), ["8"]);
}
