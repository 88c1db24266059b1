//! Scripts that never end, in a group from `rekindle init`. No supervisor runs, so a server that is back has restarted itself.

use super::stops::{wait_for_copy, write};
use crate::support::client::{encoded, text, texts};
use crate::support::groups::shop::{Running, Shop};
use crate::support::{Client, PATIENCE, ours, wait_until};
use resp::Value;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// The key that unfinished scripts write. They build its name, so that a stored library does not contain it.
const HALF_DONE: &str = "half-done";
const WRITER: &str = "redis.call('SET', 'half' .. '-done', 1) while true do end";
const READER: &str = "while true do pcall(redis.call, 'GET', 'k') end";
const EXCEEDED: &str = "ERR Script exceeded script-time-limit";

/// A founded group with this limit, the default timers of elections, and one acknowledged write.
fn limited(limit_ms: &str, flags: &[&str]) -> Shop {
    let mut shop = Shop::init(3, flags);
    shop.options = ["--script-time-limit", limit_ms, "--busy-reply-threshold", "100"].map(String::from).into();
    shop.use_default_timers();
    shop.found();
    write(&shop, 0, "k", "acknowledged");
    shop
}

/// Keeps a stall of this machine from deposing the primary, in a test whose scripts run for seconds.
fn slow_down_elections(shop: &Shop) {
    let primary = shop.primary();
    for machine in [primary, (primary + 1) % 3, (primary + 2) % 3] {
        let request = ["CONFIG", "SET", "quorum-failover-after", "4000"];
        wait_until(PATIENCE, || shop.admin(machine).text(&request) == "OK");
    }
}

fn load_function(client: &mut Client, body: &str) {
    let code = format!("#!lua name=lib\nredis.register_function('endless', function() {body} end)");
    assert_eq!(client.text(&["FUNCTION", "LOAD", &code]), "lib");
}

/// Sends requests in one packet.
fn send_all(client: &mut Client, requests: &[&[&str]]) {
    let encode = |words: &&[&str]| encoded(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>());
    client.raw(&requests.iter().flat_map(encode).collect::<Vec<_>>()).unwrap();
}

#[track_caller]
fn assert_exceeded(reply: &Value) {
    assert!(matches!(reply, Value::Error(_)) && text(reply).starts_with(EXCEEDED), "{}", text(reply));
}

/// Starts an endless script that has written, and returns its caller.
fn block(shop: &Shop, machine: usize) -> Client {
    let mut app = shop.app(machine);
    app.send(&["EVAL", WRITER, "0"]);
    shop.expect_log(machine, "Slow script detected");
    app
}

fn any_file_has(path: &Path, word: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| any_file_has(&entry.path(), word)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(word),
    }
}

/// Checks that the group takes writes, and that each machine has the acknowledged write and nothing of the script.
#[track_caller]
fn assert_recovers(shop: &Shop) {
    write(shop, 1, "later", "afterwards");

    for machine in 0..3 {
        wait_for_copy(shop, machine, "later", "afterwards");
        wait_for_copy(shop, machine, "k", "acknowledged");
        assert_eq!(shop.admin(machine).call(&["EXISTS", HALF_DONE]), Value::Int(0));

        let data = shop.file(machine, "data");
        wait_until(PATIENCE, || any_file_has(data.as_ref(), "afterwards"));
        assert!(!any_file_has(data.as_ref(), HALF_DONE));
    }
}

#[test]
#[ignore = "waits for the limit of 30 s; runs in .ci/nightly"]
fn with_the_defaults_of_init_an_endless_script_costs_half_a_minute() {
    let shop = Shop::with_default_timers(3, &[]);
    write(&shop, 0, "k", "acknowledged");
    let primary = shop.primary();

    let began = Instant::now();
    let mut app = shop.app((primary + 1) % 3);
    app.send(&["EVAL", WRITER, "0"]);
    shop.run_until(&["group"], 2, &[&format!("script-running {}", shop.host(primary))]);
    assert_exceeded(&app.reply());
    let answered = began.elapsed();

    write(&shop, 1, "first", "v");
    let resumed = began.elapsed();
    println!("the error came after {answered:?}, and writes resumed after {resumed:?}");
    assert!(answered > Duration::from_secs(29) && resumed < Duration::from_secs(45));
    assert_recovers(&shop);
}

#[test]
fn a_script_that_has_not_written_is_killed_and_the_server_stays() {
    let shop = limited("200", &[]);
    slow_down_elections(&shop);
    let primary = shop.primary();
    let replica = (primary + 1) % 3;
    let run_id = shop.info(primary, "run_id");
    load_function(&mut shop.admin(primary), READER);

    let mut app = shop.app(replica);
    assert_exceeded(&app.call(&["EVAL", READER, "0"]));
    assert_exceeded(&app.call(&["FCALL", "endless", "0"]));
    assert_exceeded(&shop.admin(replica).call(&["EVAL_RO", READER, "0"]));

    app.ok(&["MULTI"]);
    for request in [&["INCR", "n"][..], &["EVAL", READER, "0"], &["INCR", "n"]] {
        assert_eq!(app.text(request), "QUEUED");
    }
    assert_exceeded(&app.call(&["EXEC"]).elements()[1]);
    wait_for_copy(&shop, replica, "n", "2");
    assert_eq!(shop.info(primary, "run_id"), run_id);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_writes_of_an_endless_script_reach_no_file_replica_archive_or_subscriber() {
    let shop = limited("500", &["--archive", "archive"]);
    let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
    let _archiver = Running::start(archiver.env("REKINDLE_GROUP", "shop/archiver"), &shop.folder);
    shop.run_until(&["group"], 0, &["The archive is"]);
    let primary = shop.primary();
    let identity = || ["process_id", "quorum_id"].map(|field| shop.info(primary, field));
    let before = identity();

    shop.admin(primary).ok(&["CONFIG", "SET", "notify-keyspace-events", "E$"]);
    let mut subscribers = [primary, (primary + 1) % 3].map(|machine| shop.app(machine));
    for subscriber in &mut subscribers {
        subscriber.call(&["SUBSCRIBE", "__keyevent@0__:set"]);
    }

    assert_exceeded(&shop.app(primary).call(&["EVAL", WRITER, "0"]));
    for subscriber in &mut subscribers {
        subscriber.try_reply().unwrap_err();
    }

    assert_recovers(&shop);
    assert_eq!(identity(), before);
    assert!(!shop.run_until(&["archive", "log"], 0, &["afterwards"]).contains(HALF_DONE));
}

#[test]
fn subscribers_get_the_messages_of_a_slow_script_that_ends() {
    let shop = limited("60000", &[]);
    let mut subscriber = shop.app(1);
    subscriber.call(&["SUBSCRIBE", "news"]);

    shop.app(0).call(&["EVAL", "redis.call('PUBLISH', 'news', 'early') for i = 1, 2e7 do end", "0"]);
    assert_eq!(texts(&subscriber.reply()), ["message", "news", "early"]);
}

#[test]
fn the_caller_of_an_endless_function_gets_its_error_through_a_replica_and_keeps_its_connection() {
    let shop = limited("500", &[]);
    let primary = shop.primary();
    load_function(&mut shop.admin(primary), WRITER);

    let mut app = shop.app((primary + 1) % 3);
    assert_exceeded(&app.call(&["FCALL", "endless", "0"]));

    assert_recovers(&shop);
    assert_eq!(app.text(&["GET", "k"]), "acknowledged");
}

#[test]
fn a_transaction_with_an_endless_script_is_dropped_whole_and_earlier_requests_stay() {
    let shop = limited("500", &[]);
    let mut app = shop.app((shop.primary() + 1) % 3);

    let overwrite = &["SET", "k", HALF_DONE];
    send_all(
        &mut app,
        &[
            &["SET", "earlier", "v"],
            &["MULTI"],
            overwrite,
            &["EVAL", READER, "0"],
            &["EVAL", WRITER, "0"],
            overwrite,
            &["EXEC"],
        ],
    );
    for expected in ["OK", "OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED"] {
        assert_eq!(text(&app.reply()), expected);
    }
    assert_exceeded(&app.reply());

    assert_recovers(&shop);
    wait_for_copy(&shop, 0, "earlier", "v");
}

#[test]
fn a_primary_that_was_replaced_during_its_script_still_restarts() {
    let shop = limited("2000", &[]);
    let primary = shop.primary();
    drop(block(&shop, primary));

    shop.admin((primary + 1) % 3).call(&["REPLICAOF", "NO", "ONE"]);
    assert_recovers(&shop);
}

#[test]
fn a_server_that_was_told_to_stop_exits_at_the_limit() {
    let mut shop = limited("3000", &[]);
    slow_down_elections(&shop);
    let primary = shop.primary();
    let mut app = block(&shop, primary);

    shop.terminate(primary);
    assert_exceeded(&app.reply());
    assert_eq!(shop.wait_for_exit(primary), Some(0));

    shop.start(&[primary]);
    assert_recovers(&shop);
}

#[test]
fn without_a_limit_the_tools_name_the_fix_and_it_works_during_a_handover() {
    let mut shop = limited("0", &[]);
    slow_down_elections(&shop);
    let primary = shop.primary();
    shop.admin(primary).ok(&["CONFIG", "SET", "shutdown-timeout", "600"]);
    let _app = block(&shop, primary);

    let finding = format!("script-running {}", shop.host(primary));
    let command = format!("rekindle cli -h 127.0.0.1 -p {} SCRIPT KILL", shop.port(primary));
    shop.run_until(&["group"], 2, &["a script blocks a server", &finding, &command, "NOSAVE"]);
    shop.run(&["group", "failover", "--timeout", "1"]).expect(1, &["is running a script", "NOSAVE"]);

    shop.terminate(primary);
    shop.expect_log(primary, "Handing over");
    shop.run(&["cli", "-h", "127.0.0.1", "-p", &shop.port(primary).to_string(), "shutdown", "nosave"]).expect(0, &[]);
    assert_eq!(shop.wait_for_exit(primary), Some(0));

    shop.start(&[primary]);
    assert_recovers(&shop);
}

#[test]
fn outside_a_commit_quorum_only_a_script_that_has_not_written_is_ended() {
    let server = ours(&["--appendonly", "yes", "--script-time-limit", "100", "--busy-reply-threshold", "50"]);
    assert_exceeded(&server.call(&["EVAL", READER, "0"]));

    let slow = "redis.call('SET', 'k', 'v') local last = redis.call('TIME')[1] + 2 \
        while redis.call('TIME')[1] + 0 < last do end return 'ended'";
    assert_eq!(server.text(&["EVAL", slow, "0"]), "ended");
    server.expect_log("It has written, so it runs on");
}
