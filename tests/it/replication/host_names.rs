//! Links to a host by its name: every address is tried, and TLS carries the name.

use crate::support::certificates::Certificates;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::system::System;
use crate::support::waiting::impatient;
use crate::support::{Folder, Killed, PATIENCE, Product, Server, ours, program, wait_until};
use std::io::Read;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};

/// Nobody listens on the first.
const ADDRESSES: &str = "127.0.0.2 127.0.0.1";

fn with_name(system: &System) -> Server {
    let mut server = Server::prepare(Product::Ours, &[]);
    server.env = system.with("ADDRESSES", ADDRESSES);
    server.restart();
    server
}

/// The words of each tool that connects to this host and port.
fn tools(host: &str, port: u16, folder: &Folder) -> [Vec<String>; 3] {
    [
        format!("cli -h {host} -p {port} PING"),
        format!("benchmark -h {host} -p {port} -n 1 -c 1 -t set"),
        format!("backup {host}:{port} {}", folder.file("backup.rdb")),
    ]
    .map(|line| line.split(' ').map(str::to_owned).collect())
}

#[test]
fn every_link_tries_the_next_address_when_the_first_refuses() {
    let (system, primary) = (System::new(), ours(&["--bind", "127.0.0.1"]));
    let (server, port) = (with_name(&system), primary.port.to_string());
    server.ok(&["SET", "k", "v"]);
    server.ok(&["MIGRATE", "many.test", &port, "k", "0", "20000"]);
    server.ok(&["REPLICAOF", "many.test", &port]);
    server.wait_for_link();
    assert_eq!(server.text(&["GET", "k"]), "v");
    for words in tools("many.test", primary.port, &server.folder) {
        let output = Command::new(program()).args(&words).envs(server.env.clone()).output().unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
    }
    let lines = format!("sentinel resolve-hostnames yes\nsentinel monitor {NAME} many.test {port} 1\n");
    let mut sentinel = Sentinel::prepare(Product::Ours, &lines);
    sentinel.env = server.env.clone();
    sentinel.restart();
    wait_until(PATIENCE, || sentinel.primary("runid") == primary.info("run_id"));
    assert_eq!(sentinel.primary("ip"), "127.0.0.1");
}

#[test]
fn a_replica_tries_the_next_address_when_the_first_stays_silent() {
    let (system, primary) = (System::new(), ours(&["--bind", "127.0.0.1"]));
    // The kernel drops further packets for a listener whose queue is full.
    let silent = SocketAddr::from(([127, 0, 0, 2], primary.port));
    let _listener = net::listen_tcp(silent, 0).unwrap();
    let _queued = TcpStream::connect(silent).unwrap();
    let replica = with_name(&system);
    replica.ok(&["REPLICAOF", "many.test", &primary.port.to_string()]);
    replica.wait_for_link();
    replica.expect_log(&format!("The address {silent} of the MASTER does not answer"));
}

/// Whether the ClientHello of the next connection has this name in its extension `server_name` (RFC 6066, section 3).
fn asks_for(listener: &TcpListener, name: &str) -> bool {
    let (mut stream, mut header) = (impatient(listener).accept().unwrap().0, [0; 5]);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.read_exact(&mut header).unwrap();
    assert_eq!(header[0], 0x16, "a TLS handshake");
    let mut hello = vec![0; usize::from(u16::from_be_bytes([header[3], header[4]]))];
    stream.read_exact(&mut hello).unwrap();
    let len = name.len() as u8;
    let extension = [&[0, 0, 0, len + 5, 0, len + 3, 0, 0, len], name.as_bytes()].concat();
    hello.windows(extension.len()).any(|window| window == extension)
}

#[test]
fn every_encrypted_link_names_its_host_unless_that_is_an_address() {
    let certificates = Certificates::new();
    let listen = || TcpListener::bind("127.0.0.1:0").map(|it| (it.local_addr().unwrap().port(), it)).unwrap();
    for (host, is_named) in [("localhost", true), ("127.0.0.1", false)] {
        let (options, _) = certificates.options();
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let server = ours(&[&options[..], &["--tls-cluster", "yes"]].concat());
        let (mut client, (port, listener)) = (server.client(), listen());
        client.ok(&["SET", "k", "v"]);
        client.send(&["MIGRATE", host, &port.to_string(), "k", "0", "20000"]);
        assert_eq!(asks_for(&listener, host), is_named, "MIGRATE");
        server.ok(&["REPLICAOF", host, &port.to_string()]);
        assert_eq!(asks_for(&listener, host), is_named, "REPLICAOF");

        let ((port, listener), (options, _)) = (listen(), certificates.options());
        let lines = format!("sentinel resolve-hostnames yes\nsentinel monitor {NAME} {host} {port} 1\n");
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let _sentinel = Sentinel::start_with(Product::Ours, &lines, &options);
        assert_eq!(asks_for(&listener, host), is_named, "a sentinel");

        let ((port, listener), (options, _)) = (listen(), certificates.options());
        let hint = ["--sentinel-hint", NAME, &format!("{host}:{port}")].map(str::to_owned);
        let _restarted = ours(&options.iter().chain(&hint).map(String::as_str).collect::<Vec<_>>());
        assert_eq!(asks_for(&listener, host), is_named, "a server that asks its sentinels");

        for tool in 0..3 {
            let (port, listener) = listen();
            let words = &tools(host, port, &server.folder)[tool];
            let mut command = Command::new(program());
            command.arg(&words[0]).args(certificates.words()).args(&words[1..]);
            let _tool = Killed(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
            assert_eq!(asks_for(&listener, host), is_named, "{words:?}");
        }
    }
}
