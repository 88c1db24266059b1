//! What the engine does for a commit quorum: its options, its gate, and the way of its record.

use crate::support::{START_MS, Server, show};
use engine::clients::ClientFlags;
use engine::clients::pause::Holder;
use engine::engine::Conditions;
use options::{Config, QuorumConflict, rewrite};

const REFUSED: &str = "-MASTERDOWN This server has no commit quorum: the command did not run";
/// What the test's server answers for a command that the engine has admitted and handed over.
const HANDED_OVER: &str = "-ERR there is no server around this engine";

fn load(text: &str) -> Result<Config, String> {
    let mut config = Config::default();
    config.load(text.as_bytes(), &mut |_| Err(String::new())).map_err(|error| error.reason)?;
    Ok(config)
}

fn without_quorum() -> Server {
    let mut s = Server::new();
    s.run("SET k v");
    s.effects();
    s.change_status(|status| status.conditions.set(Conditions::NO_QUORUM, true));
    s
}

#[test]
fn options_take_only_values_that_can_work() {
    for (name, right, wrong) in [
        ("quorum-voters", &["0", "3", "5"][..], &["1", "2", "4", "7", "-3", "x"][..]),
        ("quorum-failover-after", &["0", "500", "60000"], &["1", "499", "-1"]),
        ("quorum-timeout", &["100", "3600000"], &["0", "99", "3600001"]),
        ("quorum-reads", &["lease", "confirm"], &["stale"]),
    ] {
        right.iter().for_each(|value| assert!(load(&format!("{name} {value}")).is_ok(), "{name} {value}"));
        wrong.iter().for_each(|value| assert!(load(&format!("{name} {value}")).is_err(), "{name} {value}"));
    }
    let config = Config::default();
    assert_eq!(rewrite(b"", &config, &config.users().unwrap(), false), b"");
}

#[test]
fn settings_that_let_a_replica_differ_conflict_with_voters() {
    for (line, conflict) in [
        ("replica-ignore-maxmemory no", QuorumConflict::ReplicaEvicts),
        ("replica-read-only no", QuorumConflict::ReplicaTakesWrites),
        ("propagation-error-behavior ignore", QuorumConflict::ReplicaSkipsWrites),
    ] {
        let alone = load(line).unwrap();
        assert!(!alone.applies_stream_exactly() && alone.quorum_conflicts().next().is_none(), "{line}");
        let both = load(&format!("quorum-voters 3\n{line}")).unwrap();
        assert_eq!(both.quorum_conflict_of("quorum-voters"), Some(conflict));
        assert_eq!(both.quorum_conflict_of(line.split(' ').next().unwrap()), Some(conflict));
        assert_eq!(both.quorum_conflict_of("maxmemory"), None);
        assert!(conflict.to_string().contains(line), "{conflict}");
    }
    let mut config = load("quorum-voters 5\npropagation-error-behavior panic").unwrap();
    assert!(config.applies_stream_exactly() && config.quorum_conflicts().next().is_none());
    config.sentinel = true;
    assert_eq!(config.quorum_conflicts().next(), Some(QuorumConflict::Sentinel));
}

#[test]
fn without_a_quorum_no_request_reaches_the_data_whatever_else_is_closed() {
    for others in [Conditions::default(), Conditions::READ_ONLY | Conditions::MISCONF | Conditions::FEW_REPLICAS] {
        let mut s = without_quorum();
        s.change_status(|status| status.conditions.set(others, true));
        s.engine.core.pause_begin(Holder::Failover, START_MS + 1000, false);
        for line in [
            "SET k w",
            "GET k",
            "DBSIZE",
            "SCAN 0",
            "BLPOP list 0",
            "OBJECT ENCODING k",
            "WATCH k",
            "EVAL \"return 1\" 0",
            "EVAL_RO \"return 1\" 0",
            "EVALSHA 0000000000000000000000000000000000000000 0",
            "FCALL f 0",
            "FUNCTION LIST",
            "FUNCTION FLUSH",
        ] {
            s.check(&[(line, REFUSED)]);
        }
        let harmless = ["EVAL", "#!lua flags=no-writes,allow-stale\nreturn 1", "0"];
        assert_eq!(show(&s.run_words(s.first, &harmless)), REFUSED);
        assert!(s.effects().is_empty());
    }
}

#[test]
fn a_transaction_is_refused_if_the_quorum_goes_before_its_exec() {
    let mut s = Server::new();
    s.check(&[("MULTI", "+OK"), ("PING", "+QUEUED"), ("GET k", "+QUEUED")]);
    s.change_status(|status| status.conditions.set(Conditions::NO_QUORUM, true));
    s.check(&[("EXEC", &format!("-EXECABORT Transaction discarded because of: {}", &REFUSED[1..]))]);
}

#[test]
fn without_a_quorum_operators_sentinels_and_the_primary_are_served() {
    let mut s = without_quorum();
    s.check(&[("PING", "+PONG"), ("PUBLISH c m", "0"), ("CLIENT SETNAME x", "+OK")]);
    ["INFO", "ROLE", "CONFIG GET port", "REPLICAOF NO ONE"].iter().for_each(|line| s.check(&[(line, HANDED_OVER)]));
    s.check(&[("MULTI", "+OK"), ("SLAVEOF NO ONE", "+QUEUED"), ("CLIENT KILL TYPE normal", "+QUEUED")]);
    s.check(&[("EXEC", &format!("[{HANDED_OVER}, 0]"))]);
    let primary = s.client();
    s.engine.clients_mut()[primary].flags.set(ClientFlags::PRIMARY, true);
    s.send(primary, &["SET", "k", "streamed"]);
    s.change_status(|status| status.conditions.set(Conditions::NO_QUORUM, false));
    s.check(&[("GET k", "\"streamed\"")]);
}

#[test]
fn only_a_sentinels_ping_fails() {
    let mut s = Server::new();
    s.check(&[("CLIENT SETNAME sentinel-0123abcd-cmd", "+OK"), ("PING", "+PONG")]);
    s.change_status(|status| status.fails_sentinel_pings = true);
    s.check(&[("PING", "-NOQUORUM This server cannot commit"), ("CLIENT SETNAME app", "+OK"), ("PING", "+PONG")]);
}

#[test]
fn a_record_comes_only_from_the_primary_and_has_a_limit() {
    let mut s = Server::new();
    let primary = s.client();
    s.engine.clients_mut()[primary].flags.set(ClientFlags::PRIMARY, true);
    let longest = format!("quorum {}", "x".repeat((1 << 20) - "quorum ".len()));
    for (client, text, arrives) in [
        (primary, "quorum g 1 3", true),
        (s.first, "quorum g 1 3", false),
        (primary, "quorums", false),
        (primary, &longest, true),
        (primary, &format!("{longest}x"), false),
    ] {
        s.send(client, &["PING", text]);
        assert_eq!(s.engine.take_quorum_record().as_deref(), arrives.then_some(text));
    }
}

#[test]
fn peers_are_heard_in_every_state_but_not_from_scripts_or_transactions() {
    let mut s = without_quorum();
    s.change_status(|status| {
        status.conditions.set(Conditions::LOADING | Conditions::RECEIVING | Conditions::STALE, true)
    });
    s.check(&[("QUORUM STATUS", HANDED_OVER), ("QUORUM", "-ERR wrong number of arguments for 'quorum' command")]);
    let mut s = Server::new();
    assert!(show(&s.run("EVAL \"return redis.call('quorum', 'status')\" 0")).contains("not allowed from script"));
    s.check(&[("MULTI", "+OK"), ("QUORUM STATUS", "-ERR Command not allowed inside a transaction")]);
}

#[test]
fn force_is_the_only_fourth_word_of_replicaof() {
    let mut s = Server::new();
    s.check(&[("REPLICAOF NO ONE force", HANDED_OVER), ("MULTI", "+OK"), ("SLAVEOF host 1 FORCE", "+QUEUED")]);
    for line in ["REPLICAOF NO ONE NOW", "REPLICAOF NO ONE FORCE NOW"] {
        s.check(&[(line, "-ERR wrong number of arguments for 'replicaof' command")]);
    }
}

#[test]
fn a_member_runs_no_script_that_withholds_writes() {
    let mut s = Server::new();
    for voters in [3, 0] {
        s.configure(|config| config.quorum_voters.0 = voters);
        for to in ["NONE", "AOF", "REPLICA", "ALL"] {
            let reply = show(&s.run(&format!("EVAL \"redis.set_repl(redis.REPL_{to}) return 1\" 0")));
            let expected = if voters > 0 && to != "ALL" { "cannot withhold writes" } else { "1" };
            assert!(reply.contains(expected) && (expected != "1" || reply == "1"), "{voters}, {to}: {reply}");
        }
    }
}

#[test]
fn a_voter_needs_a_port() {
    let conflict = |lines| load(lines).unwrap().quorum_conflicts().next();
    assert_eq!(conflict("quorum-voters 3\nport 0"), Some(QuorumConflict::NoPort));
    assert_eq!(conflict("quorum-voters 3\nport 0\ntls-port 6379"), None);
}

#[test]
fn deferred_messages_keep_their_place_among_the_writes() {
    for (lines, effects) in [
        ("GET k", ""),
        ("SET k v", "PUBLISH c 1; SET k v"),
        ("SPUBLISH c 2; INCR k; PUBLISH c 3", "PUBLISH c 1; SPUBLISH c 2; INCR k"),
        ("MULTI; GET k; EXEC; SET k v", "PUBLISH c 1; SET k v"),
        ("MULTI; INCR k; PUBLISH c 2; EXEC", "PUBLISH c 1; MULTI; INCR k; PUBLISH c 2; EXEC"),
        ("EVAL redis.call('INCR','k') 0", "PUBLISH c 1; INCR k"),
    ] {
        let mut s = Server::new();
        s.engine.relayed.allow_deferred_messages(&mut s.engine.core, true);
        for line in ["PUBLISH c 1"].into_iter().chain(lines.split("; ")) {
            s.run(line);
        }
        assert_eq!(s.effects().join("; "), effects, "{lines}");
    }
}

#[test]
fn deferred_messages_are_bounded_and_wait_out_a_pause() {
    let mut s = Server::new();
    s.engine.relayed.allow_deferred_messages(&mut s.engine.core, true);
    let long = format!("PUBLISH c {}", "x".repeat(40_000));
    for propagated in [0, 2, 0] {
        s.run(&long);
        assert_eq!(s.effects().len(), propagated);
    }

    for (line, propagated) in [("CLIENT PAUSE 10000 WRITE", 0), ("CLIENT UNPAUSE", 1)] {
        s.run(line);
        s.engine.core.propagate_deferred_messages();
        assert_eq!(s.effects().len(), propagated, "{line}");
    }
}

/// The primary of a commit quorum with `quorum-commit-messages yes`.
fn committing_messages() -> Server {
    let mut s = Server::new();
    s.configure(|config| config.quorum_commit_messages = true);
    s.change_status(|status| status.leads_quorum = true);
    s.engine.relayed.allow_deferred_messages(&mut s.engine.core, true);
    s
}

#[test]
fn a_committed_message_enters_the_stream_at_once_and_leaves_no_footprint_that_a_read_waits_for() {
    use engine::store::footprints::Footprint;

    let script = "EVAL redis.call('PUBLISH','c','1') 0";
    for (lines, is_committed) in [
        ("PUBLISH c 1", true),
        ("SPUBLISH c 1", true),
        ("MULTI; PUBLISH c 1; EXEC", true),
        (script, true),
        ("PUBLISH __sentinel__:hello 1", false),
    ] {
        let mut s = committing_messages();
        s.engine.store_mut().footprints.clear();
        for line in lines.split("; ") {
            s.run(line);
        }

        assert!(s.effects().last().is_some_and(|effect| effect.contains("PUBLISH ")), "{lines}");
        let footprints = s.engine.store().footprints.all_known().unwrap();
        assert_eq!(footprints.contains(&Footprint::Message), is_committed, "{lines}");
        assert!(
            footprints.iter().all(|footprint| matches!(footprint, Footprint::Message | Footprint::NoKey)),
            "{lines}"
        );
    }
}

#[test]
fn a_message_that_could_not_be_committed_is_refused_like_a_write() {
    let script = "EVAL return(redis.call('PUBLISH','c','1')) 0";
    for condition in [Conditions::NO_QUORUM, Conditions::FEW_REPLICAS | Conditions::NO_STORAGE, Conditions::MISCONF] {
        let mut s = committing_messages();
        s.change_status(|status| status.conditions.set(condition, true));

        let refusal = show(&s.run("SET k v"));
        for line in ["PUBLISH c 1", "SPUBLISH c 1", script] {
            assert!(refusal.starts_with('-') && show(&s.run(line)).starts_with(&refusal), "{condition:?}: {line}");
        }
        assert_eq!(s.effects(), [""; 0]);
        assert_eq!(show(&s.run("PUBLISH __sentinel__:hello 1")), "0", "{condition:?}");
    }
}

#[test]
fn a_committed_message_keeps_its_behaviour_on_a_replica() {
    let mut replica = committing_messages();
    replica.change_status(|status| {
        status.leads_quorum = false;
        status.is_replica = true;
        status.conditions.set(Conditions::READ_ONLY | Conditions::NO_QUORUM, true);
    });
    assert_eq!(show(&replica.run("PUBLISH c 1")), "0");
}
