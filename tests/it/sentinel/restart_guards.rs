//! A restarted primary takes no write that a failover would discard, also where its guards have a hard time.

use crate::support::client::bulk;
use crate::support::sentinel::{Group, NAME, Sentinel, remembered};
use crate::support::{Folder, PATIENCE, Product, Server, free_port, ours, wait_until};
use resp::Value;
use std::fs;

/// The reply to the first write that is not put off with `LOADING`.
fn first_write(server: &Server) -> String {
    let mut reply = String::new();
    wait_until(PATIENCE, || {
        reply = server.text(&["SET", "k", "late"]);
        !reply.starts_with("LOADING")
    });
    reply
}

#[test]
fn servers_that_share_a_folder_each_remember_their_sentinels() {
    let folder = Folder::new();
    let mut group = Group::start(Product::Ours, 2, &["--dir", &folder.file(""), "--save", "3600 1"]);
    let sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    let files = || fs::read_dir(folder.path()).unwrap().flatten().map(|entry| entry.path());
    let knows_all = |text: String| text.matches("\nsentinel ").count() == 3;
    wait_until(PATIENCE, || files().filter(|path| fs::read_to_string(path).is_ok_and(knows_all)).count() == 3);
    let old = group.0[0].port;
    group.0[0].shutdown(&[]);
    Sentinel::all_use_short_timers(&sentinels);
    let new = sentinels[0].wait_for_switch_from(old);
    sentinels.iter().for_each(|sentinel| wait_until(PATIENCE, || sentinel.primary_port() == new));
    group.0[0].restart();
    assert!(first_write(&group.0[0]).starts_with("READONLY"), "{}", group.0[0].log());
}

#[test]
fn a_proper_stop_vouches_only_for_the_file_that_it_saved() {
    let mut group = Group::start(Product::Ours, 1, &["--save", "3600 1"]);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(2, 60_000, ""));
    sentinel.wait_to_know(1, 0);
    let primary = &mut group.0[0];
    wait_until(PATIENCE, || (remembered(primary, "sentinel "), remembered(primary, "replica ")) == (1, 1));
    let file = primary.folder.file("dump.rdb");
    primary.ok(&["SAVE"]);
    let older = fs::read(&file).unwrap();
    for is_replaced in [false, true] {
        primary.ok(&["SET", "k", "1"]);
        primary.shutdown(&[]);
        if is_replaced {
            fs::write(&file, &older).unwrap();
        }
        primary.restart();
        wait_until(PATIENCE, || primary.info("loading") == "0");
        if is_replaced {
            primary.expect_log("writes wait for its replicas");
        } else {
            assert!(!primary.log().contains("writes wait for its replicas"), "{}", primary.log());
        }
    }
}

#[test]
fn sentinels_with_a_password_are_asked_with_it_and_hold_writes_back_without_it() {
    for product in crate::support::products() {
        let successor = Group(vec![ours(&[])]);
        let users = "requirepass secret\nuser asker on >other +sentinel\n";
        let sentinel = Sentinel::start(product, &format!("{users}{}", successor.watched(2, 60_000, "")));
        let hint = format!("{NAME} 127.0.0.1:{}", sentinel.port);
        for (credentials, refusal, logged) in [
            (&["--sentinel-hint-pass", "secret"][..], "READONLY", "becoming its replica"),
            (&["--sentinel-hint-user", "asker", "--sentinel-hint-pass", "other"], "READONLY", "becoming its replica"),
            (&["--sentinel-hint-pass", "wrong"], "NOREPLICAS", "WRONGPASS"),
            (&[], "NOREPLICAS", "sentinel-hint-pass"),
        ] {
            let server = ours(&[&["--sentinel-hint", &hint], credentials].concat());
            assert!(first_write(&server).starts_with(refusal), "{product:?} {credentials:?}\n{}", server.log());
            assert!(!server.expect_log(logged).contains("secret"), "{}", server.log());
        }
    }
}

#[test]
fn a_password_does_no_harm_with_sentinels_that_have_none() {
    let successor = Group(vec![ours(&[])]);
    let sentinel = Sentinel::start(Product::Ours, &successor.watched(2, 60_000, ""));
    let server =
        ours(&["--sentinel-hint", &format!("{NAME} 127.0.0.1:{}", sentinel.port), "--sentinel-hint-pass", "x"]);
    assert!(first_write(&server).starts_with("READONLY"), "{}", server.log());
}

#[test]
fn a_damaged_memory_of_the_sentinels_holds_writes_back_until_a_replica_follows() {
    let mut server = Server::prepare(Product::Ours, &[]);
    fs::write(server.sentinels_file(), "\0\0\0").unwrap();
    server.restart();
    assert!(first_write(&server).starts_with("NOREPLICAS"), "{}", server.log());
    let replica = ours(&[]);
    replica.follow(&server);
    wait_until(PATIENCE, || server.call(&["SET", "k", "1"]) == Value::Simple(b"OK".to_vec()));
}

#[test]
fn the_same_port_on_another_address_of_the_machine_is_another_server() {
    let port = free_port().to_string();
    let sentinel = Sentinel::start(Product::Ours, &format!("sentinel monitor {NAME} 127.0.0.2 {port} 2\n"));
    let hint = format!("{NAME} 127.0.0.1:{}", sentinel.port);
    let mut server = Server::prepare(Product::Ours, &[]);
    server.port = port.parse().unwrap();
    server.restart_with(&["--bind", "127.0.0.1", "--sentinel-hint", &hint]);
    assert!(first_write(&server).starts_with("READONLY"), "{}", server.log());
}

/// A group under sentinels that holds `k = today`, and what `rekindle restore` made of a backup with `k = yesterday`.
fn group_and_backup(options: &[&str]) -> (Group, Vec<Sentinel>, Folder, String) {
    let group = Group::start(Product::Ours, 2, options);
    let sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    let folder = Folder::new();
    let run = |args: &[&str]| {
        let output = std::process::Command::new(crate::support::program()).args(args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    group.0[0].ok(&["SET", "k", "yesterday"]);
    run(&["backup", &format!("127.0.0.1:{}", group.0[0].port), &folder.file("backup.rdb")]);
    group.0[0].ok(&["SET", "k", "today"]);
    group.0[1..].iter().for_each(|replica| replica.wait_for_offset_of(&group.0[0]));
    wait_until(PATIENCE, || remembered(&group.0[0], "sentinel ") == 3);
    let printed = run(&["restore", &folder.file("backup.rdb"), "--into", &folder.file("restored")]);
    (group, sentinels, folder, printed)
}

fn restart_on(primary: &mut Server, file: &str) {
    primary.shutdown(&[]);
    let _ = fs::remove_dir_all(primary.folder.file("appendonlydir"));
    fs::copy(file, primary.folder.file("dump.rdb")).unwrap();
    primary.restart();
}

fn restore_by_files(appendonly: &str) {
    let (mut group, mut sentinels, folder, printed) =
        group_and_backup(&["--save", "3600 1", "--appendonly", appendonly]);
    assert!(printed.contains("--into redis://HOST:PORT --replace"), "{printed}");
    sentinels.iter_mut().for_each(|sentinel| sentinel.kill());
    restart_on(&mut group.0[0], &folder.file("restored/dump.rdb"));
    group.wait_for_replicas(0);
    sentinels.iter_mut().for_each(|sentinel| sentinel.restart());
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
    assert!(sentinels.iter().all(|sentinel| sentinel.primary_port() == group.0[0].port));
    group.0.iter().for_each(|server| assert_eq!(server.call(&["GET", "k"]), bulk("yesterday")));
}

#[test]
fn a_restored_file_restores_a_whole_group_while_its_sentinels_are_stopped() {
    restore_by_files("no");
}

#[test]
fn a_restored_file_restores_a_group_with_append_only_files() {
    restore_by_files("yes");
}

#[test]
fn a_restored_file_is_kept_when_running_sentinels_undo_the_restore() {
    for (name, appendonly) in [("restored/dump.rdb", "no"), ("backup.rdb", "no"), ("restored/dump.rdb", "yes")] {
        let (mut group, _sentinels, folder, _) = group_and_backup(&["--save", "3600 1", "--appendonly", appendonly]);
        let primary = &mut group.0[0];
        restart_on(primary, &folder.file(name));
        primary.wait_for_link();
        assert_eq!(primary.call(&["GET", "k"]), bulk("today"));
        primary.ok(&["SAVE"]);
        let log = primary.expect_log("is kept as ");
        let copy = log.lines().find_map(|line| line.split_once("is kept as ")).expect("no copy is named").1;
        assert_eq!(fs::read(primary.folder.path().join(copy)).unwrap(), fs::read(folder.file(name)).unwrap());
    }
}

#[test]
fn a_former_primary_that_stopped_properly_keeps_no_copy() {
    let (mut group, sentinels, ..) = group_and_backup(&["--save", "3600 1", "--repl-backlog-size", "16kb"]);
    let old = group.0[0].port;
    group.0[0].shutdown(&[]);
    Sentinel::all_use_short_timers(&sentinels);
    let new = group.number_of(sentinels[0].wait_for_switch_from(old));
    wait_until(PATIENCE, || group.0[new].text(&["SET", "k", &"v".repeat(1 << 20)]) == "OK");
    group.0[0].restart();
    group.0[0].wait_for_link();
    let log = group.0[0].expect_log("Full resync from master");
    assert!(!log.contains("is kept as"), "{log}");
}
