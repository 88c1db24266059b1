//! Changes of users in a group from `rekindle init`: each one holds on all machines, or is refused.

use crate::support::client::words;
use crate::support::groups::shop::Shop;
use crate::support::{Client, PATIENCE, outer_address, wait_until};
use std::fs;

/// `printf %s new | sha256sum`
const HASH_OF_NEW: &str = "11507a0e2f5e69d5dfa40a62a1bd7b6ee57e6bcd85c67c9b8431b36fff21c437";

#[test]
fn a_local_user_loses_a_password_only_through_the_file_that_the_refusal_names() {
    let mut shop = Shop::founded(3, &[]);
    let old = shop.read("admin.password");
    let mut admin = shop.admin(shop.primary());
    for (line, file) in [
        ("ACL SETUSER admin resetpass >new", "admin.sha256"),
        ("ACL SETUSER server resetpass >new", "server.password"),
        ("ACL SETUSER admin -flushall", "local.conf"),
        ("ACL SETUSER admin off", "local.conf"),
        ("ACL DELUSER app admin", "local.conf"),
    ] {
        let refusal = admin.text(&words(line));
        assert!(refusal.starts_with("ERR") && refusal.contains(file), "{line}: {refusal}");
    }
    assert!(admin.text(&["AUTH", "admin", "new"]).starts_with("WRONGPASS"));

    // The steps of the manual.
    for machine in 0..3 {
        shop.admin(machine).ok(&words("ACL SETUSER admin >new"));
        fs::write(shop.file(machine, "admin.sha256"), format!("{HASH_OF_NEW}  -\n")).unwrap();
    }
    fs::write(shop.admin_file("admin.password"), "new\n").unwrap();
    shop.run_supervised(&["group", "restart"]).0.expect(0, &[]);
    for machine in 0..3 {
        wait_until(PATIENCE, || shop.connect(shop.port(machine), "admin").is_ok());
        assert!(shop.admin(machine).text(&["AUTH", "admin", &old]).starts_with("WRONGPASS"), "{machine}");
    }
}

#[test]
fn an_open_default_user_is_refused_and_if_it_is_forced_other_machines_can_still_log_in() {
    let Some(outer) = outer_address() else {
        return crate::support::missing("a network interface besides the loopback");
    };
    let mut shop = Shop::init(3, &["--no-tls"]);
    shop.options = ["--bind", "127.0.0.1", &outer].map(String::from).into();
    shop.found();
    let primary = shop.primary();
    let mut admin = shop.admin(primary);
    let opening = words("ACL SETUSER default on nopass ~* +@all");
    let refusal = admin.text(&opening);
    assert!(refusal.starts_with("ERR") && refusal.contains("protected mode"), "{refusal}");

    // The primary cannot know that the others are still in protected mode.
    admin.ok(&words("CONFIG SET protected-mode no"));
    admin.ok(&opening);
    let replica = (primary + 1) % 3;
    shop.expect_log(replica, "default now needs no password");

    let mut remote = Client::host(&outer, shop.port(replica)).unwrap();
    assert!(remote.text(&["GET", "k"]).starts_with("NOAUTH"));
    assert!(remote.text(&["AUTH", "default", "any"]).starts_with("WRONGPASS"));
    remote.ok(&["AUTH", "server", &shop.read("server.password")]);
    assert_eq!(remote.text(&["PING"]), "PONG");
    assert_eq!(remote.text(&["RESET"]), "RESET");
    assert!(remote.text(&["GET", "k"]).starts_with("NOAUTH"));
}
