//! HAProxy in TCP mode with one thread: how Redis's users get one address for their primary.

use crate::server::Helper;
use anyhow::{Context, Result, ensure};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Starts a proxy on `port` of the loopback, which passes each connection on to the port `primary`.
pub fn start(port: u16, primary: u16) -> Result<Helper> {
    start_with(port, primary, "")
}

/// The same, where the proxy speaks TLS to the primary and trusts the certificate in the file `authority`.
pub fn start_encrypting(port: u16, primary: u16, authority: &str) -> Result<Helper> {
    start_with(port, primary, &format!("ssl verify required ca-file {authority}"))
}

fn start_with(port: u16, primary: u16, server_options: &str) -> Result<Helper> {
    let file = tempfile::NamedTempFile::new()?;
    let lines = format!(
        "global\n nbthread 1\n maxconn 200\nlisten relay\n mode tcp\n bind 127.0.0.1:{port}\n timeout connect 1s\n \
         timeout client 1m\n timeout server 1m\n server primary 127.0.0.1:{primary} {server_options}\n"
    );
    std::fs::write(&file, lines)?;
    let haproxy = Helper::start("haproxy", &["-db", "-f", &file.path().display().to_string()])
        .context("this needs HAProxy (Debian: package haproxy)")?;
    let limit = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        ensure!(Instant::now() < limit, "HAProxy does not listen");
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(haproxy)
}
