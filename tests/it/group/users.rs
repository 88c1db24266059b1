//! Changes of users in a group from `rekindle init`: each one holds on all machines, or is refused.

use crate::support::client::words;
use crate::support::groups::shop::Shop;
use crate::support::{PATIENCE, wait_until};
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
