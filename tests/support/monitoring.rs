//! Servers with an admin port, and requests to that port.

use super::sentinel::{Group, Sentinel};
use super::{PATIENCE, Product, Server, free_port, ours};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Sends bytes and returns all that comes back; nothing if the port is closed.
pub fn exchange(port: u16, request: &[u8]) -> String {
    let Ok(mut socket) = TcpStream::connect(("127.0.0.1", port)) else { return String::new() };
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut response = Vec::new();
    // The server may close before it has read everything.
    let _ = socket.write_all(request);
    let _ = socket.read_to_end(&mut response);
    String::from_utf8(response).unwrap()
}

/// The status, 0 without a response, and the body.
pub fn get_with(port: u16, path: &str, headers: &str) -> (u16, String) {
    let response = exchange(port, format!("GET {path} HTTP/1.0\r\n{headers}\r\n").as_bytes());
    response.split_once("\r\n\r\n").map(|(head, body)| (head[9..12].parse().unwrap(), body.into())).unwrap_or_default()
}

pub fn get(port: u16, path: &str) -> (u16, String) {
    get_with(port, path, "")
}

/// A server and its admin port.
pub fn monitored(options: &[&str]) -> (Server, u16) {
    let port = free_port();
    (ours(&[&["--admin-port", &port.to_string()], options].concat()), port)
}

/// A primary that has done a bit of everything, two replicas and a sentinel, and their admin ports in this order.
pub fn busy_group() -> (Group, Sentinel, Vec<u16>) {
    let options = "--appendonly yes --maxmemory 1gb --enable-debug-command yes --latency-monitor-threshold 15";
    let options: Vec<&str> = options.split(' ').collect();
    let mut ports = Vec::new();
    let group = Group::start_each(2, || {
        let (server, port) = monitored(&options);
        ports.push(port);
        server
    });

    let mut client = group.0[0].client();
    for i in 0..300 {
        let db = (i % 3 * 4).to_string();
        let key = format!("private:{i}");
        client.ok(&["SELECT", &db]);
        client.call(&["GET", &key]);
        client.ok(&["SET", &key, "value", "PX", if i % 7 == 0 { "1" } else { "100000000" }][..3 + i % 2 * 2]);
        client.call(&["LPUSH", &key, "of the wrong type"]);
        client.call(&["GET", &key][..1 + usize::from(i % 5 > 0)]);
    }
    client.ok(&["DEBUG", "SLEEP", "0.02"]);
    client.call(&["EVAL", "return 1", "0"]);
    ports.push(free_port());
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 600_000, &format!("admin-port {}\n", ports[3])));
    sentinel.wait_to_know(2, 0);
    (group, sentinel, ports)
}
