//! The verdict on a group that `rekindle init` has made, and the messages about its machines.

use crate::support::groups::shop::{Running, Shop};
use crate::support::system::System;
use crate::support::{PATIENCE, wait_until};
use serde_json::Value as Json;
use std::fs;

#[test]
fn a_new_group_is_told_to_be_founded_and_then_has_no_finding_but_its_one_host() {
    let mut shop = Shop::init(3, &[]);
    shop.start(&[0, 1, 2]);
    let text =
        shop.run_until(&["group"], 2, &["shop is in a critical state: not founded.", "run rekindle group found"]);
    assert_eq!(text.matches("Reason:").count(), 1, "{text}");

    shop.found();
    let text = shop.run_until(&["group"], 0, &["shop is healthy, and survives the loss of 1 machine.\n"]);
    assert_eq!(text.lines().count(), 6, "{text}");

    // A certificate has all of its 365 days in the second in which it was made.
    wait_until(PATIENCE, || shop.run(&["group"]).printed.matches(" 364 days\n").count() == 3);
    let json: Json = serde_json::from_str(&shop.run(&["doctor", "--json"]).printed).unwrap();
    let checks: Vec<&Json> = json["findings"].as_array().unwrap().iter().map(|finding| &finding["check"]).collect();
    assert_eq!(checks, ["servers-on-one-host", "voters-on-one-host"], "{json:#}");

    let replica = (shop.primary() + 1) % 3;
    shop.kill(replica);
    let closed = format!("open port {}", shop.port(replica));
    shop.run_until(&["group"], 1, &["The next failure could stop it.", &closed]);
    // The admin port of this server now listens at another address than the machine's.
    shop.options.extend(["--admin-bind", "127.0.0.2"].map(String::from));
    shop.start(&[replica]);
    let closed = format!("Port {} of {}, its admin-port, is closed", shop.port(replica) + 2, shop.host(replica));
    shop.run_until(&["group"], 0, &["shop is healthy", &closed]);
}

#[test]
fn a_wrong_folder_and_an_expired_certificate_are_named_with_their_machines() {
    let mut shop = Shop::init(3, &[]);
    shop.start(&[0]);
    // Machine 1 has the folder of machine 0. On one host it needs ports of its own.
    let text = fs::read_to_string(shop.file(0, "rekindle.conf")).unwrap();
    let own = format!("tls-port {}\ndir {}\n", shop.port(1), shop.file(1, "data"));
    fs::write(shop.file(1, "rekindle.conf"), text + &own).unwrap();
    shop.start(&[1]);
    let wrong =
        format!("The server on {} runs from the directory that was written for {}.", shop.host(1), shop.host(0));
    shop.run_until(&["group"], 2, &["a directory on the wrong machine", &wrong]);

    // Machine 2 gets a certificate that was made two days ago for one day, and a slow clock.
    let (system, clock) = (System::new(), shop.folder.file("clock"));
    fs::write(&clock, "-172800").unwrap();
    let certificates =
        [0, 1].map(|machine| shop.file(machine, "server.crt")).map(|path| (fs::read(&path).unwrap(), path));
    let mut renew = shop.command(&["init", "--renew", "--days", "1"]);
    Running::start(renew.envs(system.with("CLOCK_ERROR", &clock)), &shop.folder).finish().expect(0, &[]);
    certificates.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    let mut server = shop.command(&["server", &shop.file(2, "rekindle.conf")]);
    let server = Running::start(server.envs(system.with("CLOCK_ERROR", &clock)), &shop.folder);
    wait_until(PATIENCE, || server.printed().contains("Ready to accept"));
    let heading = format!(
        "unreachable {}\n  Reason: The server cannot be examined, because its certificate has expired",
        shop.host(2)
    );
    shop.run_until(&["group"], 2, &[&heading, "rekindle init --renew"]);
}
