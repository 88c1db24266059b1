//! Users of real processes: their files, their rights on connections, replicas and sentinels that log in.

use crate::support::client::{Client, text, texts, words};
use crate::support::sentinel::Sentinel;
use crate::support::{Folder, PATIENCE, Product, Server, ours, refused, wait_until};
use std::time::Instant;

/// What a client that logs in as this user is told.
#[track_caller]
fn ask_as(server: &Server, user: &str, password: &str, words: &[&str]) -> String {
    let mut client = Client::tcp(server.port).unwrap();
    let answer = client.text(&["AUTH", user, password]);
    if answer == "OK" { client.text(words) } else { answer }
}

#[test]
fn users_of_the_file_come_back() {
    let folder = Folder::new();
    let file = folder.file("users.acl");
    std::fs::write(&file, "user alice on >one ~a* +type\n").unwrap();
    let mut server = ours(&["--aclfile", &file]);
    assert_eq!(ask_as(&server, "alice", "one", &["TYPE", "a"]), "none");
    assert_eq!(ask_as(&server, "alice", "one", &["TYPE", "b"]), "NOPERM No permissions to access a key");
    server.ok(&["ACL", "SETUSER", "bob", "on", ">two", "+ping", "(~b +type)"]);
    server.ok(&["ACL", "SAVE"]);
    server.ok(&["ACL", "SETUSER", "bob", "reset"]);
    server.ok(&["ACL", "LOAD"]);
    let all = texts(&server.client().call(&["ACL", "LIST"]));
    server.shutdown(&["NOSAVE"]);
    server.restart();
    assert_eq!(texts(&server.client().call(&["ACL", "LIST"])), all);
    assert_eq!(ask_as(&server, "bob", "two", &["TYPE", "b"]), "none");
}

#[test]
fn a_bad_file_stops_the_start_and_the_reload() {
    let folder = Folder::new();
    let file = folder.file("users.acl");
    std::fs::write(&file, "user alice on >one ~a* +type\n").unwrap();
    let server = ours(&["--aclfile", &file]);
    let before = texts(&server.client().call(&["ACL", "LIST"]));
    std::fs::write(&file, "user alice off\nuser bob +nosuch\n").unwrap();
    let reason = format!("{file}:2: Error in applying operation '+nosuch': Unknown command or category name in ACL. ");
    let answer = server.text(&["ACL", "LOAD"]);
    assert!(answer.starts_with(&format!("ERR {reason}")), "{answer}");
    assert_eq!(texts(&server.client().call(&["ACL", "LIST"])), before);
    let error = refused("server", &["--port", "0", "--aclfile", &file]);
    assert!(error.contains(&format!("Aborting Redis startup because of ACL errors: {reason}")), "{error}");
    let missing = folder.file("none.acl");
    let error = refused("server", &["--port", "0", "--aclfile", &missing]);
    assert!(error.contains(&format!("opening file '{missing}': No such file")), "{error}");
    let error = refused("server", &["--port", "0", "--aclfile", &file, "--user", "a", "on", ">secret"]);
    assert!(error.contains(">>> 'user a …'") && error.contains("but not both") && !error.contains("secret"), "{error}");
    let error = refused("server", &["--port", "0", "--user", "a", "--user", "a"]);
    assert!(error.contains("Duplicate user found"), "{error}");
}

#[test]
fn rewriting_the_configuration_keeps_the_users() {
    let folder = Folder::new();
    let file = folder.file("a.conf");
    std::fs::write(&file, "save \"\"\nuser alice on >one ~a* +type\n").unwrap();
    let mut server = ours(&[&file]);
    server.ok(&["ACL", "SETUSER", "bob", "on", ">two", "+ping", "(~b +type)"]);
    server.ok(&["CONFIG", "REWRITE"]);
    let written = std::fs::read_to_string(&file).unwrap();
    assert!(written.contains("\nuser alice on >one ~a* +type\n"), "{written}");
    server.shutdown(&["NOSAVE"]);
    server.restart();
    assert_eq!(ask_as(&server, "alice", "one", &["TYPE", "a"]), "none");
    assert_eq!(ask_as(&server, "bob", "two", &["TYPE", "b"]), "none");
}

#[test]
fn a_sentinel_keeps_its_users_in_its_file() {
    let sentinel = Sentinel::start(Product::Ours, "sentinel monitor m 127.0.0.1 1 1\nuser alice on nopass +ping\n");
    assert!(
        ask_as(&sentinel, "alice", "", &["SENTINEL", "MASTERS"]).starts_with("NOPERM User alice has no permissions")
    );
    sentinel.ok(&["ACL", "SETUSER", "bob", "on", ">two", "+sentinel|masters"]);
    sentinel.ok(&["SENTINEL", "FLUSHCONFIG"]);
    let written = sentinel.file();
    assert!(written.contains("\nuser alice on nopass +ping\n"), "{written}");
    assert!(
        written.lines().any(|line| line.starts_with("user bob on ") && line.ends_with(" +sentinel|masters")),
        "{written}"
    );
}

#[test]
fn a_wrong_password_is_answered_late_where_that_is_wanted() {
    let server = ours(&["--requirepass", "right", "--auth-failure-delay", "300"]);
    let mut client = Client::tcp(server.port).unwrap();
    let begun = Instant::now();
    assert!(client.text(&["AUTH", "wrong"]).starts_with("WRONGPASS"));
    assert!(client.text(&["HELLO", "3", "AUTH", "default", "wrong"]).starts_with("WRONGPASS"));
    // Each wait may end a part of a millisecond early: the server counts whole ones.
    assert!(begun.elapsed().as_millis() >= 598, "{:?}", begun.elapsed());
    client.ok(&["AUTH", "right"]);
    client.ok(&["MULTI"]);
    assert_eq!(client.text(&["AUTH", "wrong"]), "QUEUED");
    assert!(text(&client.call(&["EXEC"]).elements()[0]).contains("auth-failure-delay"));
}

/// The lines of `docs/users.md` that follow a word.
fn documented(word: &str) -> Vec<Vec<String>> {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/users.md")).unwrap();
    let lines = page.lines().filter(|line| line.starts_with(word));
    lines.map(|line| line.split(' ').map(str::to_owned).collect()).collect()
}

#[test]
fn the_documented_users_are_enough() {
    let start = || {
        let options = documented("master").concat();
        let server = ours(&["--masteruser", &options[1], "--masterauth", &options[3]]);
        for line in documented("ACL SETUSER") {
            server.ok(&line.iter().map(String::as_str).collect::<Vec<_>>());
        }
        server
    };
    let (primary, replica) = (start(), start());
    let admin = |words: &[&str]| ask_as(&replica, "admin", "admin-password", words);
    assert_eq!(admin(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]), "OK");
    wait_until(PATIENCE, || admin(&["INFO", "replication"]).contains("master_link_status:up"));
    assert_eq!(ask_as(&primary, "shop", "shop-password", &["SET", "shop:1", "x"]), "OK");
    assert!(ask_as(&primary, "shop", "shop-password", &["SELECT", "1"]).starts_with("NOPERM"));
    assert!(ask_as(&primary, "shop", "shop-password", &["FLUSHALL"]).starts_with("NOPERM"));
    assert!(Client::tcp(primary.port).unwrap().text(&["PING"]).starts_with("NOAUTH"));
}

fn logged_in_with(server: &Server, name: &str, rules: &str) -> Client {
    server.ok(&[&["ACL", "SETUSER", name, "on", ">password"], &words(rules)[..]].concat());
    server.client().logged_in(name, "password").unwrap()
}

#[test]
fn the_clients_of_a_removed_password_are_counted_and_only_they_are_closed() {
    let server = ours(&[]);
    let mut old = logged_in_with(&server, "shop", "+ping >new");
    let mut new = server.client().logged_in("shop", "new").unwrap();
    server.ok(&["ACL", "SETUSER", "shop", "<password"]);

    let logins = server.call(&["ACL", "LOGINS"]);
    let (_, connections) =
        logins.pairs().into_iter().find(|(name, _)| name.as_bytes() == Some(b"connections")).unwrap();
    let rows = connections.elements().iter().filter(|row| client::reply::field(row, "user") == "shop");
    let hashes: Vec<String> = rows.map(|row| client::reply::field(row, "hash")).collect();
    // This is the output of `printf password | sha256sum`.
    assert!(hashes.contains(&"5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8".to_owned()));
    assert_eq!(hashes.len(), 2);

    assert_eq!(server.int(&["CLIENT", "KILL", "LOGIN", "REVOKED"]), 1);
    assert!(old.is_closed() && new.answers());
}

#[test]
fn no_command_writes_a_destination_that_the_user_may_not_touch() {
    let server = ours(&[]);
    server.ok(&["SET", "theirs", "kept"]);
    server.int(&["RPUSH", "a", "1"]);
    let mut client = logged_in_with(&server, "few", "+@all ~a* ~get* ~limit");

    for line in ["PFMERGE other", "SORT a STORE get STORE theirs", "SORT a STORE limit STORE theirs"] {
        assert_eq!(client.text(&words(line)), "NOPERM No permissions to access a key", "{line}");
    }
    assert_eq!((server.text(&["GET", "theirs"]), server.int(&["EXISTS", "other"])), ("kept".into(), 0));

    client.ok(&["PFMERGE", "a2"]);
    assert_eq!(client.call(&words("SORT a STORE get STORE a3")).as_int(), Some(1));
}

#[test]
fn a_request_whose_keys_cannot_be_found_reaches_no_key_and_gets_the_error_that_redis_gives() {
    let Some(peer) = crate::support::redis(&[]) else { return };
    let server = ours(&[]);
    let [mut theirs, mut client] = [&peer, &server].map(|server| logged_in_with(server, "few", "+@all ~mine*"));

    for line in [
        "ZUNIONSTORE mine many a",
        "LMPOP 0 mine LEFT",
        "XREAD COUNT 1 mine 0",
        "MULTI",
        "SINTERCARD 0 mine",
        "SET mine 1",
        "EXEC",
    ] {
        assert_eq!(client.call(&words(line)), theirs.call(&words(line)), "{line}");
    }
    assert!(client.text(&words("MIGRATE 127.0.0.1 1 mine 0 1 KEYS theirs")).starts_with("NOPERM"));
}

#[test]
fn a_transaction_has_no_rights_left_once_it_has_deleted_its_own_user() {
    let folder = Folder::new();
    let file = folder.file("users.acl");
    std::fs::write(&file, "").unwrap();
    let server = ours(&["--aclfile", &file]);
    server.ok(&["SET", "theirs", "secret"]);

    for deletion in ["ACL DELUSER few", "ACL LOAD"] {
        let mut client = logged_in_with(&server, "few", "+@all ~mine*");
        client.ok(&["MULTI"]);
        for line in [deletion, "EVAL return(redis.call('GETDEL','theirs')) 0", "SET mine 1"] {
            assert_eq!(client.text(&words(line)), "QUEUED");
        }

        let replies = client.call(&["EXEC"]);
        let [_, script, write] = replies.elements() else { panic!("{replies:?}") };
        assert!(text(script).starts_with("NOPERM") && text(write).starts_with("NOPERM"), "{replies:?}");
        assert_eq!((server.text(&["GET", "theirs"]), server.int(&["EXISTS", "mine"])), ("secret".into(), 0));
    }
}

#[test]
fn a_client_that_logs_in_as_another_user_keeps_only_what_that_user_may_have() {
    let server = ours(&["--repl-diskless-sync-delay", "0"]);
    logged_in_with(&server, "poor", "+@all -@admin -client|tracking &news ~mine");
    let is_connected = |id: &str| server.text(&["CLIENT", "LIST", "ID", id]).contains("user=");

    let lines = ["SUBSCRIBE secrets", "PSUBSCRIBE *", "SSUBSCRIBE secrets", "MONITOR", "CLIENT TRACKING ON BCAST"];
    for line in lines.into_iter().chain(["WATCH theirs", "PSYNC ? -1"]) {
        let mut client = logged_in_with(&server, "rich", "+@all allchannels allkeys");
        client.call(&["HELLO", "3"]);
        let id = client.call(&["CLIENT", "ID"]).as_int().unwrap().to_string();
        client.call(&words(line));
        assert!(is_connected(&id), "{line}");

        client.send(&["AUTH", "poor", "password"]);
        wait_until(PATIENCE, || !is_connected(&id));
    }

    let mut client = logged_in_with(&server, "rich", "+@all allchannels");
    client.call(&["HELLO", "3"]);
    client.call(&["SUBSCRIBE", "news"]);
    client.ok(&["AUTH", "poor", "password"]);
    server.int(&["ACL", "DELUSER", "rich"]);
    assert_eq!(server.int(&["PUBLISH", "news", "still allowed"]), 1);
    server.int(&["ACL", "DELUSER", "poor"]);
    wait_until(PATIENCE, || server.int(&["PUBLISH", "news", "no longer"]) == 0);
}

#[test]
fn only_a_user_who_may_replace_the_primary_publishes_on_the_channel_of_sentinels() {
    let server = ours(&[]);
    let hello = ["PUBLISH", "__sentinel__:hello", "forged"];
    let script = ["EVAL", "return redis.call('PUBLISH', '__sentinel__:hello', 'forged')", "0"];
    let mut app = logged_in_with(&server, "app", base::rights::Role::App.rules());

    assert_eq!(app.text(&hello), "NOPERM No permissions to access a channel");
    assert!(app.text(&script).contains("No permissions to access a channel"));
    assert!(server.text(&[&["ACL", "DRYRUN", "app"], &hello[..]].concat()).contains("no permissions"));
    assert_eq!(app.call(&["PUBLISH", "news", "allowed"]).as_int(), Some(0));

    for right in ["+replicaof", "+slaveof"] {
        let mut sentinel = logged_in_with(&server, &right[1..], &format!("allchannels +publish {right}"));
        assert_eq!(sentinel.call(&hello).as_int(), Some(0), "{right}");
    }
}
