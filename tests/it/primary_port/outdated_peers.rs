//! A relay, a proxy or a primary that speaks a lower version of the protocol is refused, and the operator learns the cure.

use super::proxy::Proxy;
use super::{Node, assert_cut};
use crate::support::client::{encoded, texts};
use crate::support::logs::expect_log;
use crate::support::ours;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

const CURE: &str = "Stop the old group and its proxies, install the new version, and start them";

#[test]
fn a_primary_refuses_an_outdated_relay_or_proxy_and_names_the_cure() {
    let server = ours(&[]);
    for command in [["REPLCONF", "relay", "127.0.0.1:1"], ["CLIENT", "RELAY", "session"]] {
        for version in [&[][..], &["version", "2", "once", "1"]] {
            let mut link = server.client();
            let answer = link.text(&[&command[..], &["state", "*0\r\n", "written", "0"], version].concat());
            assert!(answer.starts_with("DENIED ") && answer.ends_with(CURE), "{answer}");
            assert_eq!(link.text(&["PING"]), "PONG", "the connection has become a link");
        }
    }
}

/// Starts a mock of a primary that takes each session with this answer, and returns its port.
fn start_outdated_primary(answer: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            std::thread::spawn(move || serve(socket, answer));
        }
    });
    port
}

fn serve(mut socket: TcpStream, answer: &str) -> std::io::Result<()> {
    let mut input = Vec::new();
    loop {
        let Some((request, len)) = resp::parse_value(&input).unwrap() else {
            let mut bytes = [0; 4096];
            match socket.read(&mut bytes)? {
                0 => return Ok(()),
                len => input.extend_from_slice(&bytes[..len]),
            }
            continue;
        };
        input.drain(..len);

        let request = texts(&request).join(" ").to_lowercase();
        let reply = match request.split(' ').collect::<Vec<_>>()[..] {
            ["client", "relay", "where", ..] => encoded(&[b"0000000000000001", b"shop", b"1", b"primary", b"history"]),
            ["client", "relay", "trunk", ..] | ["replconf", "relay-trunk", ..] => b"-NOTRUNK no\r\n".into(),
            ["client" | "replconf", "relay", ..] => format!("+{answer}\r\n").into(),
            ["psync", ..] => b"-LOADING no data\r\n".into(),
            _ => b"+OK\r\n".into(),
        };
        socket.write_all(&reply)?;
    }
}

#[test]
fn a_proxy_refuses_an_outdated_primary_and_names_the_cure() {
    let answer = "RELAYING run history 0000000000000001 carried once 0123456789abcdef0123456789abcdef 10";
    let proxy = Proxy::start(&[start_outdated_primary(answer)], &["--primary-port-timeout", "2000"]);

    let mut session = proxy.session();
    let error = session.text(&["GET", "k"]);
    assert!(error.starts_with("MASTERDOWN ") && error.contains(CURE), "{error}");
    assert_cut(&mut session);
    expect_log(|| proxy.log(), CURE);
}

#[test]
fn a_replica_refuses_an_outdated_primary_and_names_the_cure() {
    for answer in ["RELAYING run history", "RELAYING run history - carried"] {
        let port = start_outdated_primary(answer).to_string();
        let replica = Node::start(&["--replicaof", "127.0.0.1", &port, "--primary-port-timeout", "1000"]);

        let error = replica.session().text(&["GET", "k"]);
        assert!(error.starts_with("MASTERDOWN "), "{error}");
        expect_log(|| replica.log(), CURE);
    }
}
