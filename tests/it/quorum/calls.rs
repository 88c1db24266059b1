//! Machines of a group from `rekindle init` that can call the others, and that cannot be called (rules 12 and 26).

use crate::support::groups::shop::{Running, Shop};
use crate::support::system::System;
use crate::support::{Folder, PATIENCE, free_port, wait_until};
use std::fs;

/// Prepares one more machine with `rekindle group add`, and starts it under this name.
fn add(shop: &mut Shop, name: &str) -> usize {
    let (machine, host) = shop.reserve();
    shop.spawn(&["group", "add", &host]).wait_for("Prepared");
    shop.options = vec!["--group-machine".into(), format!("{name}:{}", shop.port(machine))];
    shop.start(&[machine]);
    shop.options.clear();
    wait_until(PATIENCE, || shop.info(machine, "master_link_status") == "up");
    machine
}

/// Whether the primary's list has the ID of this machine.
fn is_listed(shop: &Shop, machine: usize) -> bool {
    let (primary, entry) = (shop.primary(), format!("id={},", shop.info(machine, "quorum_id")));
    (0..4).any(|place| shop.info(primary, &format!("quorum_voter{place}")).starts_with(&entry))
}

fn await_cause(shop: &Shop, host: &str, port: u16, cause: &str) {
    let record = format!("host={host},port={port},cause={cause}");
    wait_until(PATIENCE, || shop.info(shop.primary(), "quorum_unreached0") == record);
}

#[test]
fn a_new_machine_gets_no_seat_until_its_name_leads_to_it() {
    let (system, hosts, name) = (System::new(), Folder::new(), "db4.group.test");
    let mut shop = Shop::init(3, &["--no-tls"]);
    shop.env = system.with("HOSTS", hosts.path().to_str().unwrap());
    shop.found();
    let new = add(&mut shop, name);
    await_cause(&shop, name, shop.port(new), "unresolved");
    let (primary, port) = (shop.primary(), shop.port(new));
    let (stays, leaves) = ((primary + 1) % 3, (primary + 2) % 3);
    let unlinked = format!("from_host=127.0.0.1,from_port={},to_host={name},to_port={port}", shop.port(stays));
    wait_until(PATIENCE, || shop.info(stays, "quorum_unlinked0") == unlinked);

    let removal = ["QUORUM", "REMOVE", "127.0.0.1", &shop.port(leaves).to_string()];
    wait_until(PATIENCE, || shop.admin(shop.primary()).text(&removal) == "OK");
    // Nobody listens there.
    fs::write(hosts.file(name), "127.0.0.9").unwrap();
    await_cause(&shop, name, port, "refused");
    assert!(!is_listed(&shop, new));

    fs::write(hosts.file(name), "127.0.0.1").unwrap();
    wait_until(PATIENCE, || is_listed(&shop, new));
    assert_eq!(shop.info(shop.primary(), "quorum_unreached0"), "");
}

#[test]
fn a_replaced_machine_that_starts_again_does_not_take_its_seat_back() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    let (old, machine) = (Folder::new(), (shop.primary() + 1) % 3);
    let (port, other_port) = (shop.port(machine), free_port());
    shop.kill(machine);
    fs::rename(shop.file(machine, "data"), old.file("data")).unwrap();
    shop.start(&[machine]);
    wait_until(PATIENCE, || is_listed(&shop, machine) && shop.info(shop.primary(), "quorum_voters_up") == "3");

    // Another port stands for the old address. The voter file has the port in its name.
    let voter_file = |port: u16| old.file(&format!("data/quorum-{port}.voter"));
    fs::rename(voter_file(port), voter_file(other_port)).unwrap();
    let options = format!("--port {other_port} --replica-announce-port {port} --primary-port 0 --admin-port 0 --dir");
    let mut command = shop.command(&["server", &shop.file(machine, "rekindle.conf")]);
    command.args(options.split(' ')).arg(old.file("data"));
    let returned = crate::support::groups::shop::Running::start(&mut command, &old);
    returned.wait_for("is a member that does not vote");
    await_cause(&shop, "127.0.0.1", port, "other-id");
    assert!(is_listed(&shop, machine));

    shop.kill(shop.primary());
    shop.use_default_timers();
    wait_until(PATIENCE, || shop.admin(shop.primary()).try_call(&["INCR", "k"]).is_ok_and(|n| n.as_int().is_some()));
}

#[test]
fn add_and_remove_wait_for_a_machine_that_the_servers_cannot_resolve_and_the_verdict_names_it() {
    let (system, mut shop) = (System::new(), Shop::init(3, &["--no-tls"]));
    // The name resolves only for the operator.
    let switch = shop.folder.file("no-localhost");
    fs::write(&switch, "").unwrap();
    shop.env = system.with("NO_LOCALHOST", &switch);
    shop.found();
    let new = add(&mut shop, "localhost");
    await_cause(&shop, "localhost", shop.port(new), "unresolved");
    let (host, leaving) = (format!("localhost:{}", shop.port(new)), shop.host((shop.primary() + 1) % 3));
    let run = |words: &[&str]| {
        let mut command = shop.command(&[&["group"], words].concat());
        Running::start(command.env_remove("NO_LOCALHOST"), &shop.folder).finish()
    };
    let cause = format!("cannot call localhost:{}: that name does not resolve", shop.port(new));
    run(&["add", &host, "--timeout", "1"]).expect(1, &[&cause]);
    run(&["remove", &leaving, "--timeout", "1"]).expect(1, &[&cause, "Nothing was changed"]);
    wait_until(PATIENCE, || run(&[]).printed.contains(&cause));

    fs::remove_file(&switch).unwrap();
    run(&["add", &host]).expect(0, &["is a spare"]);
    run(&["remove", &leaving]).expect(0, &["survives the loss of 1"]);
}
