//! A request that changes nothing waits only for its own keys (rules 15 and 30), and a message for no sync (rule 64).

use super::replies::{begin, is_silent, payload};
use crate::support::client::words;
use crate::support::groups::voters::Voters;
use crate::support::{Client, Server, free_port};
use resp::Value;

const READ: &str = "return(redis.call('GET',ARGV[1]))";
const LIBRARY: &str = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
/// A heartbeat is synced, and counts as a change of all keys on a replica.
const OPTIONS: [&str; 8] =
    ["--repl-ping-replica-period", "3600", "--repl-timeout", "7200", "--replicate-acl", "yes", "--appendonly", "yes"];

/// The voters stop running the stream, and still answer probes.
fn stop_commits(group: &Voters) {
    for voter in &group.0[1..3] {
        voter.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    }
}

fn resume_commits(group: &Voters) {
    for voter in &group.0[1..3] {
        voter.ok(&["CLIENT", "UNPAUSE"]);
    }
}

fn subscriber(server: &Server) -> Client {
    let mut client = server.client();
    client.call(&["SUBSCRIBE", "news"]);
    client
}

#[test]
fn a_request_without_effect_waits_for_its_own_keys_and_no_others() {
    let group = Voters::start(&OPTIONS);
    let primary = &group.0[0];
    primary.ok(&words("MSET calm 1 deleted 1"));
    primary.call(&["EVAL", READ, "0", "calm"]);
    let write = "redis.call('SET','scripted',ARGV[1])";
    primary.call(&["EVAL", write, "0", "old"]);

    let mut watcher = primary.client();
    watcher.ok(&words("WATCH scripted"));
    watcher.ok(&["MULTI"]);
    let mut held = vec![subscriber(primary), begin(&group, primary, &words("BLMOVE jobs taken LEFT LEFT 0"))];
    stop_commits(&group);
    for line in ["MSET first 1 second 1", "DEL deleted", "RPUSH jobs 1", &format!("EVAL {write} 0 new")] {
        held.push(begin(&group, primary, &words(line)));
    }
    assert_eq!(primary.int(&words("PUBLISH news late")), 1);
    watcher.send(&["EXEC"]);
    held.push(watcher);

    let script = format!("EVAL {READ} 0 KEY");
    for line in ["MGET missing KEY", &script, "MSETNX calm 2 KEY 2", "PERSIST KEY", "OBJECT ENCODING KEY"] {
        assert!(!matches!(primary.call(&words(&line.replace("KEY", "calm"))), Value::Error(_)), "{line}");
        for key in ["second", "deleted", "taken", "scripted"] {
            held.push(begin(&group, primary, &words(&line.replace("KEY", key))));
        }
    }
    for line in ["DBSIZE", "SCAN 0", "SORT missing BY weight:*", "BLPOP deleted 0.001"] {
        held.push(begin(&group, primary, &words(line)));
    }

    let mut calm = primary.client();
    assert!(calm.call(&words("BLPOP missing 0.05")).elements().is_empty());
    for line in ["WATCH calm", "MULTI", "LPOP missing", "SET calm 2 NX"] {
        calm.call(&words(line));
    }
    assert_eq!(calm.call(&["EXEC"]), Value::Array(vec![Value::Null, Value::Null]));

    assert_eq!(held.iter_mut().position(|client| !is_silent(client)), None);
    resume_commits(&group);
    for client in &mut held {
        client.reply();
    }
}

#[test]
fn a_reading_script_waits_for_a_change_of_all_keys_of_functions_or_of_users() {
    let group = Voters::start(&OPTIONS);
    let primary = &group.0[0];
    primary.call(&["EVAL", "return 1", "0"]);

    let functions = ["FUNCTION", "LOAD", LIBRARY];
    for change in [&["FLUSHALL"][..], &["SWAPDB", "0", "1"], &functions, &["ACL", "SETUSER", "ada"]] {
        stop_commits(&group);
        // A paused voter stops at the first write of a key.
        begin(&group, primary, &words("SET other 1"));
        let mut writer = begin(&group, primary, change);
        let mut reader = begin(&group, primary, &["EVAL", "return 1", "0"]);
        assert!(is_silent(&mut reader), "{change:?}");

        resume_commits(&group);
        assert!(!matches!(writer.reply(), Value::Error(_)), "{change:?}");
        assert_eq!(reader.reply(), Value::Int(1));
    }
}

#[test]
fn a_reading_script_waits_for_the_probe() {
    let group = Voters::start(&["--quorum-reads", "confirm"]);
    group.0[0].call(&["EVAL", "return 1", "0"]);
    group.freeze_replicas();

    let mut reader = begin(&group, &group.0[0], &["EVAL", "return 1", "0"]);
    assert!(is_silent(&mut reader));
    group.thaw_replicas();
    assert_eq!(reader.reply(), Value::Int(1));
}

#[test]
fn a_replica_answers_beside_an_uncommitted_transaction_on_other_keys() {
    let mut group = Voters::start(&OPTIONS);
    let port = free_port();
    group.add(&[&OPTIONS[..], &["--primary-port", &port.to_string(), "--primary-port-reads", "local"]].concat());
    let [primary, _, _, spare] = &group.0[..] else { panic!("there are four servers") };
    group.wait(|| spare.info("master_link_status") == "up");

    let mut client = Client::tcp(port).unwrap();
    // The replica's table has few entries, so one key may share that of a changed key.
    let mut keys = (0..).map(|number| format!("calm:{number}"));
    let mut is_read_locally = || {
        let before = spare.number("local_reads");
        assert_eq!(client.call(&["GET", &keys.next().unwrap()]), Value::Null);
        spare.number("local_reads") > before
    };
    group.wait(&mut is_read_locally);
    primary.ok(&words("SET committed 1"));
    group.wait(&mut is_read_locally);

    stop_commits(&group);
    let mut writer = primary.client();
    writer.raw(b"MULTI\r\nPUBLISH news 1\r\nMSET first 1 second 2\r\nEXEC\r\n").unwrap();
    group.wait(|| spare.int(&["EXISTS", "second"]) == 1);
    group.wait(&mut is_read_locally);

    client.send(&["GET", "second"]);
    assert!(is_silent(&mut client));
    resume_commits(&group);
    assert_eq!(payload(client.reply()), "2");
}

#[test]
fn messages_cause_no_sync_until_a_replica_has_a_subscriber() {
    let group = Voters::start(&[&OPTIONS[..], &["--appendfsync", "always", "--enable-debug-command", "yes"]].concat());
    let primary = &group.0[0];
    let mut near = subscriber(primary);
    // Without ticks, only a write or a listener brings a message into the stream.
    primary.ok(&words("DEBUG PAUSE-CRON 1"));

    let mut is_deferred = || {
        let offset = primary.number("master_repl_offset");
        primary.call(&words("PUBLISH news early"));
        assert_eq!(payload(near.reply()), "early");
        primary.number("master_repl_offset") == offset
    };
    group.wait(&mut is_deferred);

    // The limit brings this message into the stream, where it does not commit.
    stop_commits(&group);
    primary.call(&["PUBLISH", "other", &"x".repeat(70_000)]);
    group.wait(&mut is_deferred);
    resume_commits(&group);

    let mut far = subscriber(&group.0[1]);
    primary.call(&words("PUBLISH news late"));
    while payload(far.reply()) != "late" {}

    let offset = primary.number("master_repl_offset");
    primary.call(&words("PUBLISH news next"));
    assert!(primary.number("master_repl_offset") > offset);
    assert_eq!(payload(far.reply()), "next");
}

#[test]
fn a_delivery_count_is_committed_before_its_reply_and_outlasts_a_failover() {
    let group = Voters::start(&OPTIONS);
    let [primary, successor, _] = &group.0[..] else { panic!("there are three servers") };
    for line in ["XADD jobs 1 f v", "XGROUP CREATE jobs g 0", "XREADGROUP GROUP g c STREAMS jobs >"] {
        primary.call(&words(line));
    }

    stop_commits(&group);
    let mut readers = [(); 3].map(|()| begin(&group, primary, &words("XREADGROUP GROUP g c STREAMS jobs 0")));
    assert!(readers.iter_mut().all(is_silent));
    resume_commits(&group);
    for reader in &mut readers {
        reader.reply();
    }

    primary.ok(&["FAILOVER", "TO", "127.0.0.1", &successor.port.to_string()]);
    group.wait_for(1, "leading");
    let pending = successor.call(&words("XPENDING jobs g - + 1"));
    assert_eq!(pending.elements()[0].elements()[3], Value::Int(4));
}

#[test]
fn no_reply_shows_an_uncommitted_script_option_or_cached_count() {
    let group = Voters::start(&[&OPTIONS[..], &["--replicate-config", "yes"]].concat());
    let primary = &group.0[0];
    let sha = primary.text(&words("SCRIPT LOAD return(1)"));
    let exists = format!("SCRIPT EXISTS {sha}");
    let show = format!("SCRIPT SHOW {sha}");

    // What is committed, what is not, and the request that would show it.
    for [committed, uncommitted, request] in [
        ["SCRIPT FLUSH", "SCRIPT LOAD return(1)", &exists],
        ["SCRIPT FLUSH", "SCRIPT LOAD return(1)", &show],
        ["SCRIPT LOAD return(1)", "SCRIPT FLUSH", &exists],
        ["SCRIPT LOAD return(1)", "SCRIPT FLUSH", "SCRIPT FLUSH"],
        ["PFADD visitors ada", "PFCOUNT visitors", "GET visitors"],
        ["CONFIG SET maxmemory-samples 7", "SHARED RESET maxmemory-samples", "SHARED RESET maxmemory-samples"],
    ] {
        primary.call(&words(committed));
        stop_commits(&group);
        // A paused voter stops at the first write of a key.
        begin(&group, primary, &words("SET other 1"));
        let mut clients = [uncommitted, request].map(|line| begin(&group, primary, &words(line)));
        assert!(clients.iter_mut().all(is_silent), "{request} after {uncommitted}");

        resume_commits(&group);
        for client in &mut clients {
            assert!(!matches!(client.reply(), Value::Error(_)), "{request} after {uncommitted}");
        }
    }
}
