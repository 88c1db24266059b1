//! Where connections come in, and how they are encrypted.

pub mod encryption;
mod handshakes;
pub mod reserve;
pub mod sockets;

use std::net::IpAddr;

/// Whether a client's address is this machine's loopback or a Unix socket.
pub fn is_local(addr: &str) -> bool {
    let Some((ip, port)) = addr.rsplit_once(':') else { return false };
    let ip = ip.trim_start_matches('[').trim_end_matches(']');
    ip.parse::<IpAddr>().map_or(port == "0", |ip| ip.is_loopback())
}
