//! An application holds all the connections that it can get.

use crate::support::groups::shop::Shop;
use crate::support::starts::start_after;
use crate::support::waiting::connection;
use crate::support::{Client, PATIENCE, Product, Server, free_port, holds_within, ours, wait_until};
use resp::Value;
use std::io::{Read, Write};
use std::net::TcpStream;

const FULL: &str = "ERR max number of clients reached";

/// Connects until the server refuses. Returns the connections, and the refusal.
fn leak(connect: impl Fn() -> std::io::Result<Client>) -> (Vec<Client>, String) {
    let mut leaked = Vec::new();
    loop {
        match connect() {
            Ok(client) => leaked.push(client),
            Err(refusal) => return (leaked, refusal.to_string()),
        }
        assert!(leaked.len() < 500, "nothing limits the connections");
    }
}

fn check_group(flags: &[&str]) {
    let mut shop = Shop::founded(3, flags);
    let primary = shop.primary();
    let (relay, restarted) = ((primary + 1) % 3, (primary + 2) % 3);
    shop.kill(restarted);
    shop.admin(primary).ok(&["CONFIG", "SET", "maxclients", "20"]);
    let (mut relayed, refusal) = leak(|| shop.connect(shop.port(relay) + 1, "app"));
    assert_eq!(refusal, FULL);
    assert!((10..20).contains(&relayed.len()), "{} clients are relayed", relayed.len());
    let _direct = leak(|| shop.connect(shop.port(primary) + 1, "app"));
    // Clients, and the links of a relay that has frozen, which get no further than their TCP connection.
    let ports = [shop.port(primary) + 1, shop.port(primary)];
    let _stuck: Vec<TcpStream> = ports.into_iter().flat_map(|port| (0..100).map(move |_| connection(port))).collect();

    shop.start(&[restarted]);
    assert!(holds_within(PATIENCE, || shop.info(restarted, "master_link_status") == "up"), "the voter stays out");
    wait_until(PATIENCE, || shop.run(&["group", "--json"]).printed.contains("clients-refused"));
    for client in &mut relayed {
        assert_eq!(client.text(&["PING"]), "PONG");
    }
    let killed = shop.admin(primary).call(&["CLIENT", "KILL", "USER", "app"]);
    assert!(matches!(killed, Value::Int(count) if count >= relayed.len() as i64), "{killed:?}");
}

#[test]
fn a_leak_locks_out_neither_a_voter_nor_the_operator() {
    check_group(&[]);
}

#[test]
fn a_leak_without_tls_locks_out_neither_a_voter_nor_the_operator() {
    check_group(&["--no-tls"]);
}

fn served(port: u16) -> std::io::Result<Client> {
    let mut client = Client::tcp(port).unwrap();
    match client.try_call(&["PING"]).map(|reply| crate::support::client::text(&reply)) {
        Ok(reply) if reply == "PONG" => Ok(client),
        other => Err(std::io::Error::other(format!("{other:?}"))),
    }
}

#[test]
fn a_low_limit_of_open_files_leaves_room_for_the_operator_and_the_data() {
    let (port, admin_port) = (free_port(), free_port());
    let ports = ["--primary-port", &port.to_string(), "--admin-port", &admin_port.to_string()];
    let server = Server::prepare(Product::Ours, &[&ports[..], &["--quorum-voters", "3"]].concat());
    // Root could raise the limit again.
    let before: &[&str] = if rustix::process::geteuid().is_root() { &["unshare", "-r", "sh"] } else { &["sh"] };
    let _running = start_after(&server, before, "ulimit -n 400");
    let _leaked: Vec<TcpStream> = (0..450).map(|_| connection(port)).collect();
    assert!(served(port).is_err());

    let mut operators: Vec<Client> = (0..20).map(|_| served(server.port).unwrap()).collect();
    operators[0].ok(&["SAVE"]);
    let (mut probe, mut answer) = (connection(admin_port), String::new());
    probe.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    probe.read_to_string(&mut answer).unwrap();
    assert!(answer.contains("redis_config_maxclients"), "{answer}");
}

#[test]
fn a_server_outside_a_group_has_no_reserve() {
    let port = free_port();
    let server = ours(&["--primary-port", &port.to_string(), "--maxclients", "10"]);
    wait_until(PATIENCE, || server.number("connected_clients") == 1);
    let (leaked, _) = leak(|| served(port));
    assert_eq!(leaked.len(), 9);
    assert!(served(server.port).is_err());
}
