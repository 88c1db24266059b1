//! A machine that has left its group serves no data, and the members stop calling its address.

use crate::support::client::text;
use crate::support::groups::shop::Shop;
use crate::support::groups::voters::{Voters, voter_file};
use crate::support::{Client, PATIENCE, Server, wait_until};
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;

const REMOVED: &str = "has been removed from its group";

#[track_caller]
fn assert_serves_nothing(connect: impl Fn() -> Client) {
    let requests: [&[&str]; 6] = [
        &["GET", "k"],
        &["SCAN", "0"],
        &["DUMP", "k"],
        &["EVAL_RO", "return redis.call('get', 'k')", "0"],
        &["PSYNC", "?", "-1"],
        &["SYNC"],
    ];
    for request in requests {
        let reply = connect().text(request);
        assert!(reply.contains(REMOVED), "{request:?}: {reply}");
    }
}

fn read(mut client: Client) -> String {
    client.try_call(&["GET", "k"]).map(|reply| text(&reply)).unwrap_or_default()
}

/// What an application reads through a machine's `primary-port`.
fn read_as_app(shop: &Shop, machine: usize) -> String {
    shop.connect(shop.port(machine) + 1, "app").map(read).unwrap_or_default()
}

/// A group of three, with the key `k`, and with the spare 3.
fn with_spare() -> Shop {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    shop.app(0).ok(&["SET", "k", "v"]);
    let (spare, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[spare]);
    adding.finish().expect(0, &[]);
    shop
}

#[test]
fn a_removed_machine_serves_no_data_until_it_is_added_again() {
    let mut shop = with_spare();
    let mut session = shop.app(2);
    assert_eq!(session.text(&["GET", "k"]), "v");

    shop.run(&["group", "remove", &shop.host(2)]).expect(0, &["is removed"]);
    wait_until(PATIENCE, || read(shop.admin(2)).contains(REMOVED));
    assert_serves_nothing(|| shop.admin(2));
    wait_until(PATIENCE, || session.try_call(&["GET", "k"]).is_err());
    assert_eq!(read_as_app(&shop, 2), "");

    shop.kill(2);
    shop.start(&[2]);
    wait_until(PATIENCE, || shop.info(2, "loading") == "0");
    assert_serves_nothing(|| shop.admin(2));
    assert_eq!(read_as_app(&shop, 2), "");
    assert!(Path::new(&shop.file(2, "data/appendonlydir")).exists());

    shop.run(&["group", "add", &shop.host(2)]).expect(0, &[]);
    wait_until(PATIENCE, || read(shop.admin(2)) == "v");
    assert_eq!(read_as_app(&shop, 2), "v");
}

#[test]
fn a_machine_that_was_down_at_its_removal_remembers_it_without_its_group() {
    let options = ["--appendonly", "yes"];
    let mut group = Voters::start(&options);
    group.0[0].ok(&["SET", "k", "v"]);
    group.wait(|| read(group.0[2].client()) == "v");
    group.0[2].shutdown(&["NOW"]);
    let port = group.0[2].port.to_string();
    group.wait(|| group.0[0].text(&["QUORUM", "REMOVE", "127.0.0.1", &port]) == "OK");

    group.0[2].restart();
    group.wait(|| fs::read_to_string(voter_file(&group.0[2])).unwrap().contains("\nremoved\n"));
    assert_serves_nothing(|| group.0[2].client());

    group.0.iter_mut().for_each(Server::kill);
    group.0[2].restart();
    group.wait(|| group.0[2].info("loading") == "0");
    assert_serves_nothing(|| group.0[2].client());
}

/// Takes the port of a machine that is gone.
fn listen_at(port: u16) -> TcpListener {
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

#[track_caller]
fn assert_not_called(listener: &TcpListener) {
    assert_eq!(listener.accept().map(|(_, caller)| caller).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
}

#[test]
fn members_that_look_for_their_primary_do_not_call_a_removed_machine() {
    let mut shop = with_spare();
    shop.kill(2);
    shop.run(&["group", "remove", &shop.host(2)]).expect(0, &["is removed"]);
    wait_until(PATIENCE, || shop.info(1, "master_repl_offset") == shop.info(0, "master_repl_offset"));

    // The files on the machines still name the removed one.
    let file = shop.file(1, "rekindle.conf");
    let seeds = format!("group shop {} {} {}", shop.host(0), shop.host(1), shop.host(2));
    let lines = fs::read_to_string(&file).unwrap();
    let lines: Vec<&str> = lines.lines().map(|line| if line.starts_with("group ") { &seeds } else { line }).collect();
    shop.kill(1);
    fs::write(&file, lines.join("\n")).unwrap();

    let stranger = listen_at(shop.port(2));
    shop.start(&[1]);
    wait_until(PATIENCE, || shop.info(1, "master_link_status") == "up");
    assert_not_called(&stranger);
}

#[test]
fn quorum_forget_ends_the_calls_to_lost_members_that_the_option_group_names() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    shop.app(0).ok(&["SET", "k", "v"]);
    wait_until(PATIENCE, || read(shop.admin(2)) == "v");
    (0..2).for_each(|machine| shop.kill(machine));
    let force = ["REPLICAOF", "NO", "ONE", "FORCE", "ALONE"];
    wait_until(PATIENCE, || shop.ask(2, &force).is_some_and(|reply| text(&reply).starts_with("OK")));
    wait_until(PATIENCE, || shop.info(2, "quorum_state") == "leading");

    assert_eq!(shop.admin(2).call(&["QUORUM", "FORGET"]), resp::Value::Int(2));
    let file = shop.file(2, &format!("data/quorum-{}.voter", shop.port(2)));
    wait_until(PATIENCE, || !fs::read_to_string(&file).unwrap().contains("\nabandoned "));
    shop.kill(2);

    let stranger = listen_at(shop.port(1));
    shop.start(&[2]);
    shop.expect_log(2, "resuming in the group");
    // The group's timers are too long to wait for.
    _ = shop.ask(2, &force[..3]);
    wait_until(PATIENCE, || shop.info(2, "quorum_state") == "leading");
    assert_not_called(&stranger);
}
