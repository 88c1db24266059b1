//! `replicate-acl`.

use super::{SHARING, catch_up, replica_of, sharing, wait_on};
use crate::support::client::{Client, text};
use crate::support::groups::voters::Voters;
use crate::support::lookups::{logs_in, option, users};
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{Folder, Product, Server, ours};
use std::time::Duration;

/// The SHA-256 of `secret`, by `sha256sum`.
const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";
const APP: [&str; 7] = ["ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all"];

#[test]
fn every_kind_of_change_reaches_a_chain_and_a_later_replica() {
    let folder = Folder::new();
    let file = folder.file("users.acl");
    std::fs::write(&file, "user first on >one +ping\n").unwrap();
    let primary = sharing(&["--aclfile", &file]);
    // The server in the middle follows nothing, and passes everything on.
    let middle = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    catch_up(&middle, &primary);
    let last = replica_of(&middle, &[]);
    wait_on(&last, || logs_in(&last, "first", "one"));
    std::fs::write(&file, "user loaded on >two (~a* +get) &news\nuser gone on nopass\n").unwrap();
    for change in [&["ACL", "LOAD"][..], &APP, &["ACL", "SETUSER", "app", "-flushall", "(%R~ab +get)"]] {
        primary.ok(change);
    }
    assert_eq!(primary.int(&["ACL", "DELUSER", "gone", "gone", "unknown"]), 1);
    catch_up(&last, &primary);
    let later = replica_of(&middle, &[]);
    for server in [&last, &later] {
        assert_eq!(users(server), users(&primary));
        let logins = [("first", "one"), ("loaded", "two"), ("app", "secret"), ("gone", "")];
        assert_eq!(logins.map(|(user, password)| logs_in(server, user, password)), [false, true, true, false]);
    }
    assert_eq!(users(&middle).len(), 1);
}

#[test]
fn a_replica_refuses_a_change_and_names_the_primary() {
    let primary = sharing(&[]);
    primary.ok(&APP);
    let replica = replica_of(&primary, &[]);
    for change in [
        &["ACL", "SETUSER", "app", "off"][..],
        &["ACL", "SETUSER", "new"],
        &["ACL", "DELUSER", "app"],
        &["CONFIG", "SET", "requirepass", "x"],
    ] {
        let answer = replica.text(change);
        assert!(answer.starts_with("READONLY") && answer.ends_with(&format!("127.0.0.1:{}", primary.port)), "{answer}");
    }
    // A tool that sends the primary's command to every server succeeds.
    replica.ok(&APP);
    assert_eq!(users(&replica), users(&primary));
}

#[test]
fn local_users_are_neither_sent_nor_overwritten_and_other_own_users_go() {
    let primary = sharing(&["--replicate-acl-local", "mine", "--user", "mine", "on", ">primary"]);
    primary.ok(&["ACL", "SETUSER", "admin", "on", ">theirs"]);
    let own = ["--user", "admin", "on", ">ours", "--user", "stray", "on", ">stray"];
    let replica = replica_of(
        &primary,
        &[&["--replicate-acl-local", "admin", "--hide-user-data-from-log", "no"][..], &own].concat(),
    );
    primary.ok(&["ACL", "SETUSER", "mine", ">more"]);
    assert_eq!(primary.int(&["ACL", "DELUSER", "admin"]), 1);
    catch_up(&replica, &primary);
    let logins = [("admin", "ours"), ("admin", "theirs"), ("mine", "primary"), ("stray", "stray")];
    assert_eq!(logins.map(|(user, password)| logs_in(&replica, user, password)), [true, false, false, false]);
    replica.expect_log("are removed: 1 in all, such as \"stray\"");
    replica.ok(&["ACL", "SETUSER", "admin", ">again"]);

    primary.ok(&["CONFIG", "SET", "replicate-acl-local", ""]);
    wait_on(&replica, || logs_in(&replica, "mine", "more"));
    assert!(logs_in(&primary, "mine", "more"));
}

/// The Helm chart sets its users up like this, with or without sharing.
#[test]
fn a_local_user_loses_what_the_acl_file_gives_it_only_through_that_file_or_by_force() {
    for shares in ["yes", "no"] {
        let folder = crate::support::Folder::new();
        let file = folder.file("users.acl");
        let write = |password: &str| {
            std::fs::write(&file, format!("user app on >{password} +ping\nuser default on >root ~* &* +@all\n"))
                .unwrap();
        };
        write("old");
        let options = ["--aclfile", &file, "--replicate-acl", shares, "--replicate-acl-local", "app default"];
        let server = crate::support::ours(&[&options[..], &["--requirepass", "root"]].concat());
        let mut admin = server.client();

        for line in ["ACL SETUSER app <old", "ACL SETUSER app -ping", "ACL DELUSER app", "CONFIG SET requirepass new"] {
            let refusal = admin.text(&crate::support::client::words(line));
            assert!(refusal.starts_with("ERR") && refusal.contains(&file), "{line}: {refusal}");
        }
        // The files do not have this password, so no start brings it back. But other servers may have been given it too.
        admin.ok(&["ACL", "SETUSER", "app", ">brief"]);
        if shares == "yes" {
            assert!(admin.text(&["ACL", "SETUSER", "app", "<brief"]).contains("would not reach the other servers"));
            admin.ok(&["SHARED", "FORCE"]);
        }
        admin.ok(&["ACL", "SETUSER", "app", "<brief"]);

        write("new");
        admin.ok(&["ACL", "LOAD"]);
        assert_eq!(["old", "new"].map(|password| logs_in(&server, "app", password)), [false, true]);

        admin.ok(&["SHARED", "FORCE"]);
        admin.ok(&["ACL", "SETUSER", "app", "<new"]);
        assert!(!logs_in(&server, "app", "new"));
        assert!(admin.text(&["ACL", "SETUSER", "app", "-ping"]).starts_with("ERR"), "FORCE holds for one change");
    }
}

#[test]
fn a_change_of_a_shared_user_that_was_made_local_is_logged_as_staying_here() {
    let primary = sharing(&[]);
    primary.ok(&APP);
    primary.ok(&["CONFIG", "SET", "replicate-acl-local", "app"]);
    assert_eq!(primary.int(&["ACL", "DELUSER", "app"]), 1);
    wait_on(&primary, || primary.log().contains("The group's user of that name is unchanged"));
}

#[test]
fn users_come_back_from_each_kind_of_file_and_win_over_the_configuration() {
    let aof = ["--appendonly", "yes"];
    let commands = ["--appendonly", "yes", "--aof-use-rdb-preamble", "no"];
    for (options, rewrites) in [(&["--save", "3600 1"][..], false), (&aof, false), (&aof, true), (&commands, true)] {
        let mut server = sharing(&[options, &["--user", "old", "on", ">old"]].concat());
        server.ok(&APP);
        assert_eq!(server.int(&["ACL", "DELUSER", "old"]), 1);
        if rewrites {
            server.call(&["BGREWRITEAOF"]);
            wait_on(&server, || server.number("aof_rewrites") > 0 && server.number("aof_rewrite_in_progress") == 0);
        }
        server.shutdown(&[]);
        server.restart();
        wait_on(&server, || server.info("loading") == "0");
        assert!(logs_in(&server, "app", "secret") && !logs_in(&server, "old", "old"), "{options:?}\n{}", server.log());
    }
}

#[test]
fn a_login_that_only_the_file_allows_ends_when_the_data_arrives() {
    let file = ["--user", "app", "on", ">old", "+@all", "--user", "kept", "on", ">kept", "+@all"];
    let primary = sharing(&file);
    let mut operator = primary.client();
    operator.ok(&["ACL", "SETUSER", "app", "resetpass", ">new"]);
    operator.ok(&["CONFIG", "SET", "requirepass", "secret"]);

    // The data arrives once the replica has the password.
    let replica = sharing(&[&file[..], &["--replicaof", "127.0.0.1", &primary.port.to_string()]].concat());
    let [mut anonymous, mut app, mut kept] = [(); 3].map(|()| replica.client());
    app.ok(&["AUTH", "app", "old"]);
    kept.ok(&["AUTH", "kept", "kept"]);
    anonymous.ok(&["CONFIG", "SET", "masterauth", "secret"]);
    wait_on(&replica, || kept.text(&["INFO", "replication"]).contains("master_link_status:up"));
    assert!(anonymous.is_closed() && app.is_closed());
}

#[test]
fn what_a_primary_changes_while_its_option_is_off_holds_when_it_is_on_again() {
    let mut primary = sharing(&["--appendonly", "yes"]);
    let replica = replica_of(&primary, &[]);
    primary.ok(&APP);
    primary.ok(&["ACL", "SETUSER", "kept", "on", ">kept"]);
    primary.ok(&["CONFIG", "SET", "timeout", "500"]);

    primary.ok(&["CONFIG", "SET", "replicate-acl", "no", "replicate-config", "no"]);
    catch_up(&replica, &primary);
    assert_eq!([primary.number("shared_bytes"), replica.number("shared_bytes")], [0, 0]);
    assert!(logs_in(&replica, "app", "secret") && option(&replica, "timeout") == "500");
    replica.ok(&["ACL", "SETUSER", "own"]);

    assert_eq!(primary.int(&["ACL", "DELUSER", "app"]), 1);
    primary.ok(&["ACL", "SETUSER", "new", "on", ">new"]);
    primary.ok(&["CONFIG", "SET", "timeout", "600"]);
    primary.ok(&["CONFIG", "SET", "replicate-acl", "yes", "replicate-config", "yes"]);
    assert_eq!(option(&primary, "timeout"), "600");
    wait_on(&replica, || users(&replica) == users(&primary));
    primary.shutdown(&[]);
    primary.restart();
    wait_on(&primary, || primary.info("loading") == "0");
    for server in [&primary, &replica] {
        assert!(!logs_in(server, "app", "secret") && logs_in(server, "new", "new") && logs_in(server, "kept", "kept"));
    }
}

#[test]
fn a_successor_without_the_option_frees_its_replicas_and_revives_no_user_later() {
    let first = sharing(&[]);
    let second = replica_of(&first, &[]);
    let third = replica_of(&second, &[]);
    first.ok(&APP);
    first.ok(&["ACL", "SETUSER", "kept", "on", ">kept"]);
    catch_up(&third, &first);
    second.ok(&["CONFIG", "SET", "replicate-acl", "no"]);
    second.ok(&["REPLICAOF", "NO", "ONE"]);
    wait_on(&third, || third.info("shared_acl") == "0");
    assert!(logs_in(&third, "app", "secret"));
    third.ok(&["ACL", "SETUSER", "own"]);

    assert_eq!(second.int(&["ACL", "DELUSER", "app"]), 1);
    second.ok(&["CONFIG", "SET", "replicate-acl", "yes"]);
    wait_on(&third, || third.info("shared_acl") == "1");
    for server in [&second, &third] {
        assert!(!logs_in(server, "app", "secret") && logs_in(server, "kept", "kept"));
    }
}

#[test]
fn neither_a_password_nor_its_hash_is_shown() {
    let primary = sharing(&["--loglevel", "debug", "--save", "3600 1"]);
    let replica = replica_of(&primary, &["--loglevel", "debug", "--slowlog-log-slower-than", "0"]);
    let mut monitor = replica.client();
    monitor.ok(&["MONITOR"]);
    primary.ok(&APP);
    primary.ok(&["SET", "end", "1"]);
    let mut shown = String::new();
    while !shown.contains("\"end\"") {
        shown += &text(&monitor.reply());
    }
    assert!(shown.contains("\"PING\" \"(redacted)\""), "{shown}");
    shown += &format!("{:?}", replica.call(&["SLOWLOG", "GET", "-1"]));
    shown += &(primary.log() + &replica.log() + &format!("{:?}", replica.call(&["SHARED", "LIST"])));
    assert!(!shown.contains("secret") && !shown.contains(HASH), "{shown}");

    primary.ok(&["CONFIG", "SET", "rdbcompression", "no"]);
    primary.ok(&["SAVE"]);
    let file = String::from_utf8_lossy(&std::fs::read(primary.folder.file("dump.rdb")).unwrap()).into_owned();
    assert!(file.contains(HASH) && !file.contains("secret"));
}

#[test]
fn a_change_that_would_lock_a_replica_out_needs_force() {
    let primary = sharing(&[]);
    primary.ok(&["ACL", "SETUSER", "copy", "on", ">old", "+psync", "+replconf", "+ping"]);
    let replica = replica_of(&primary, &["--masteruser", "copy", "--masterauth", "old"]);
    let before = users(&primary);
    for rules in [&["off"][..], &["<old", ">new"], &["-psync"]] {
        let answer = primary.text(&[&["ACL", "SETUSER", "copy"], rules].concat());
        assert!(answer.contains("would lock out the replica at 127.0.0.1"), "{rules:?}: {answer}");
    }
    assert!(primary.text(&["ACL", "DELUSER", "copy"]).contains("would lock out"));
    assert_eq!(users(&primary), before);
    primary.ok(&["ACL", "SETUSER", "copy", ">new"]);

    let mut operator = primary.client();
    operator.ok(&["SHARED", "FORCE"]);
    operator.call(&["RESET"]);
    assert!(operator.text(&["ACL", "SETUSER", "copy", "<old"]).contains("would lock out"));
    operator.ok(&["SHARED", "FORCE"]);
    operator.ok(&["ACL", "SETUSER", "copy", "<old"]);
    wait_on(&replica, || !logs_in(&replica, "copy", "old"));
}

#[test]
fn each_right_that_the_manual_gives_a_sentinel_or_a_voter_is_guarded() {
    let rights = |page: &str, start: &str| {
        let text = std::fs::read_to_string(format!("{}/docs/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let words = text.lines().find(|line| line.contains(start)).unwrap().split([' ', '`']);
        words.filter_map(|word| Some(format!("-{}", word.strip_prefix('+')?))).collect::<Vec<_>>()
    };
    let (group, alone) = (Voters::start(&SHARING), sharing(&[]));
    let mut sentinel = alone.client();
    sentinel.ok(&["CLIENT", "SETNAME", "sentinel-12345678-cmd"]);
    group.wait(|| group.0[0].text(&["ACL", "SETUSER", "default", "+get"]) == "OK");
    let mut of_voters = rights("users.md", "ACL SETUSER server");
    // Only the live picture needs INFO, so its loss locks nobody out.
    of_voters.retain(|rule| rule != "-info");
    for (server, rules) in [(&alone, rights("users.md", "ACL SETUSER sentinel")), (&group.0[0], of_voters)] {
        assert!(rules.len() >= 5);
        for rule in rules {
            assert!(server.text(&["ACL", "SETUSER", "default", &rule]).contains("would lock out"), "{rule}");
        }
    }
}

#[test]
fn requirepass_reaches_replicas_but_does_not_lock_a_sentinel_out() {
    let primary = sharing(&[]);
    primary.ok(&["ACL", "SETUSER", "copy", "on", ">copy", "+@all"]);
    let replica = replica_of(&primary, &["--masteruser", "copy", "--masterauth", "copy"]);
    let (mut operator, mut sentinel) = (primary.client(), primary.client());
    sentinel.ok(&["CLIENT", "SETNAME", "sentinel-12345678-cmd"]);
    assert!(operator.text(&["CONFIG", "SET", "requirepass", "one"]).contains("would lock out the sentinel"));
    sentinel.ok(&["QUIT"]);
    wait_on(&primary, || operator.text(&["CONFIG", "SET", "requirepass", "one"]) == "OK");
    wait_on(&replica, || !logs_in(&replica, "default", "other"));
    assert!(logs_in(&replica, "default", "one"));
}

#[test]
fn a_change_that_the_next_primary_lacks_is_undone() {
    let old = sharing(&[]);
    old.ok(&APP);
    let new = replica_of(&old, &[]);
    new.ok(&["REPLICAOF", "NO", "ONE"]);
    old.ok(&["ACL", "SETUSER", "lost", "on", ">lost"]);
    old.ok(&["CONFIG", "SET", "timeout", "77"]);
    old.call(&["ACL", "DELUSER", "app"]);
    old.follow(&new);
    catch_up(&old, &new);
    assert_eq!((users(&old), option(&old, "timeout")), (users(&new), "0".into()));
    assert!(logs_in(&old, "app", "secret"));
}

#[test]
fn a_user_added_while_a_replica_is_down_works_everywhere_after_each_failover() {
    let mut group = Group::start(Product::Ours, 2, &SHARING);
    let sentinel = Sentinel::group(&[Product::Ours], &group.0[0], 2).remove(0);
    group.0[2].kill();
    group.0[0].ok(&APP);
    group.0[2].restart();
    group.0[2].follow(&group.0[0]);
    let mut primary = 0;
    for _ in 0..2 {
        group.wait_for_replicas(primary);
        wait_on(&sentinel, || sentinel.text(&["SENTINEL", "FAILOVER", NAME]) == "OK");
        primary = group.number_of(sentinel.wait_for_switch_from(group.0[primary].port));
        group.wait_for_replicas(primary);
        assert!(group.0.iter().all(|server| logs_in(server, "app", "secret")));
    }
}

#[test]
fn in_a_quorum_a_deletion_is_acknowledged_only_when_it_is_committed() {
    let mut group = Voters::start(&SHARING);
    group.0[0].ok(&APP);
    let mut operator: Client = group.0[0].client();
    group.freeze_replicas();
    operator.send(&["ACL", "DELUSER", "app"]);
    group.wait(|| !logs_in(&group.0[0], "app", "secret"));
    operator.set_limit(Duration::from_millis(300));
    assert!(operator.try_reply().is_err(), "the reply did not wait");
    // An option of one server needs no majority.
    group.0[0].ok(&["CONFIG", "SET", "loglevel", "verbose"]);
    group.thaw_replicas();
    operator.set_limit(crate::support::PATIENCE);
    assert_eq!(operator.reply(), resp::Value::Int(1));
    group.0[0].kill();
    group.wait(|| group.0[1..].iter().any(|voter: &Server| !logs_in(voter, "app", "secret")));
}

#[test]
fn a_primary_that_takes_no_writes_changes_nothing_shared() {
    let primary = sharing(&["--min-replicas-to-write", "1"]);
    for change in [&APP[..], &["CONFIG", "SET", "maxmemory", "1gb"]] {
        assert!(primary.text(change).starts_with("NOREPLICAS"), "{change:?}");
    }
    primary.ok(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    primary.ok(&APP);
}

#[test]
fn one_change_among_many_users_sends_only_that_user() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &[]);
    let create = |n: usize| {
        ["ACL", "SETUSER", &format!("u{n}"), "on", ">pass", "+get"].map(|word| word.as_bytes().to_vec()).to_vec()
    };
    primary.client().pipeline(&(0..1000).map(create).collect::<Vec<_>>());
    let before = primary.number("master_repl_offset");
    primary.ok(&["ACL", "SETUSER", "u7", "off"]);
    assert!(primary.number("master_repl_offset") - before < 1000);
    catch_up(&replica, &primary);
    assert_eq!(users(&replica), users(&primary));
}
