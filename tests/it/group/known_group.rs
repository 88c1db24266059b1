//! `REKINDLE_GROUP` leads the older tools to a group, and keeps the group's passwords from other servers.

use crate::support::groups::shop::{Running, Shop};
use crate::support::{PATIENCE, free_range, ours, wait_until};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

#[test]
#[ignore = "runs in .ci/nightly"]
fn every_tool_reaches_the_group_without_options_while_its_first_machine_is_down() {
    let mut shop = Shop::founded(3, &["--archive", "archive"]);
    if shop.primary() == 0 {
        shop.run(&["group", "failover"]).expect(0, &[]);
    }
    shop.kill(0);
    let (primary, down) = (shop.host(shop.primary()), shop.host(0));

    let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
    let archiver = Running::start(archiver.env("REKINDLE_GROUP", "shop/archiver"), &shop.folder);
    archiver.wait_for(&format!("Following {primary}"));
    // This password is for a server outside the group.
    let mut cli = shop.command(&["cli", "set", "order", "paid"]);
    Running::start(cli.env("REDISCLI_AUTH", "another"), &shop.folder).finish().expect(0, &["OK"]);
    shop.run(&["cli", "acl", "whoami"]).expect(0, &["admin"]);
    shop.run(&["cli", "--user", "app", "config", "get", "dir"]).expect(0, &["NOPERM"]);
    let replica = shop.port(3 - shop.primary()).to_string();
    shop.run(&["cli", "-p", &replica, "role"]).expect(0, &["slave"]);
    shop.run(&["benchmark", "-n", "20", "-c", "2", "-q", "-t", "get"]).expect(0, &["GET: "]);
    shop.run(&["top"]).expect(0, &[&primary, &down]);
    let examined = shop.run(&["doctor"]);
    assert!(matches!(examined.status, Some(1 | 2)) && examined.printed.contains(&down), "{examined:?}");
    shop.run(&["backup", "copy.rdb"]).expect(0, &["Saved 1 keys"]);
    let other = ours(&["--requirepass", "other"]);
    shop.run(&["diff", &format!("127.0.0.1:{}", other.port), "-a", "other"]).expect(1, &["only-b db0 \"order\""]);

    wait_until(PATIENCE, || shop.run(&["archive", "log"]).printed.contains("\"paid\""));
    drop(archiver);
    shop.run(&["archive", "list"]).expect(0, &[]);
    shop.run(&["archive", "verify"]).expect(0, &[]);
    shop.run(&["cli", "set", "order", "lost"]).expect(0, &["OK"]);
    shop.run(&["restore", "--replace"]).expect(1, &["--into-group"]);
    shop.run(&["restore", "--into-group", "--replace"]).expect(1, &["may have later writes", "--latest"]);
    shop.run(&["restore", "--into-group", "--replace", "--latest"]).expect(0, &[]);
    shop.run(&["cli", "get", "order"]).expect(0, &["paid"]);
}

/// Listens as a server that demands a password and refuses each. Returns what it has received.
fn record(port: u16) -> Arc<Mutex<String>> {
    let (listener, received) = (TcpListener::bind(("127.0.0.1", port)).unwrap(), Arc::<Mutex<String>>::default());
    let kept = received.clone();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let (received, mut buffer) = (received.clone(), [0; 4096]);
            std::thread::spawn(move || {
                while let Ok(len @ 1..) = socket.read(&mut buffer) {
                    *received.lock().unwrap() += &String::from_utf8_lossy(&buffer[..len]);
                    _ = socket.write_all(b"-NOAUTH Authentication required.\r\n");
                }
            });
        }
    });
    kept
}

#[test]
fn only_a_machine_of_the_group_gets_its_password_and_options_override_it() {
    let shop = Shop::init(3, &["--no-tls"]);
    let passwords = ["admin", "archiver", "app", "monitor"].map(|user| shop.read(&format!("{user}.password")));
    let has_password = |text: &str| passwords.iter().any(|password| text.contains(password));
    let outside = free_range(1);
    let (of_member, of_stranger) = (record(shop.port(1)), record(outside));
    std::fs::write(shop.folder.file("empty.rdb"), b"REDIS0009\xff\0\0\0\0\0\0\0\0").unwrap();
    for line in [
        "cli MORE -p PORT ping",
        "cli MORE -u redis://127.0.0.1:PORT ping",
        "benchmark MORE -p PORT -n 1 -c 1 -t ping_mbulk",
        "doctor MORE 127.0.0.1:PORT",
        "top MORE 127.0.0.1:PORT",
        "diff MORE 127.0.0.1:PORT 127.0.0.1:PORT",
        "migrate MORE 127.0.0.1:PORT 127.0.0.1:PORT --check",
        "backup MORE 127.0.0.1:PORT copy.rdb",
        "archive run MORE 127.0.0.1:PORT archive --spool spool",
        "restore MORE empty.rdb --into redis://127.0.0.1:PORT",
    ] {
        let sent = |port: u16, received: &Mutex<String>, more: &str| {
            let words = line.replace("MORE", more).replace("PORT", &port.to_string());
            let outcome = shop.run(&words.split_whitespace().collect::<Vec<_>>());
            let text = std::mem::take(&mut *received.lock().unwrap());
            assert!(!text.is_empty(), "{words} has not connected: {outcome:?}");
            text
        };
        assert!(!has_password(&sent(outside, &of_stranger, "")), "{line}");
        assert!(has_password(&sent(shop.port(1), &of_member, "")), "{line}");
        let overridden = sent(shop.port(1), &of_member, "-a given-password");
        assert!(overridden.contains("given-password") && !has_password(&overridden), "{line}");
    }

    // An interactive session moves on to another server.
    std::fs::write(shop.folder.file("input"), format!("ping\nconnect 127.0.0.1 {outside}\nping\n")).unwrap();
    let mut cli = shop.command(&["cli", "-p", &shop.port(1).to_string()]);
    Running::start(cli.stdin(std::fs::File::open(shop.folder.file("input")).unwrap()), &shop.folder).finish();
    let (to_member, to_stranger) = (of_member.lock().unwrap(), of_stranger.lock().unwrap());
    assert!(has_password(&to_member) && to_stranger.contains("ping") && !has_password(&to_stranger));
}

#[test]
fn a_tool_says_why_it_cannot_use_the_group() {
    let mut shop = Shop::init(3, &["--no-tls"]);
    let hosts = [0, 1, 2].map(|machine| format!("{}: Connection refused", shop.host(machine)));
    let causes = hosts.each_ref().map(String::as_str);
    shop.run(&["cli", "ping"]).expect(1, &causes);
    shop.run(&["doctor"]).expect(3, &causes);
    shop.start(&[1]);
    shop.run(&["cli", "ping"]).expect(1, &[causes[0], "waits for rekindle group found"]);

    shop.run(&["archive", "list"]).expect(1, &["has no line 'archive DEST'"]);
    shop.run(&["archive", "run", "old:6379"]).expect(1, &["name its archive too"]);
    shop.run(&["backup", "old:6379"]).expect(1, &["name the file"]);
    let with = |folder: &str, args: &[&str]| {
        Running::start(shop.command(args).env("REKINDLE_GROUP", folder), &shop.folder).finish()
    };
    with("shop", &["top"]).expect(1, &["shop is no admin directory"]);
    with("", &["top"]).expect(1, &["required arguments", "<NODE>"]);
    with("", &["restore", "a.rdb", "--into-group"]).expect(1, &["needs REKINDLE_GROUP"]);
}
