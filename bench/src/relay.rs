//! Partitions on the loopback, without root.
//!
//! Each server announces the port of a relay in front of it, and connects from an address of its own. So a relay knows both ends
//! of each connection, and can drop what goes to or comes from one server without telling anybody.

use anyhow::Result;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The relays of a group. A relayed connection ends with its server.
#[derive(Debug, Default)]
pub struct Relays {
    ports: Vec<u16>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The position of the server that is cut off.
    cut: OnceLock<usize>,
    has_ended: AtomicBool,
}

fn source(server: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, 2 + server as u8)
}

impl Relays {
    /// Adds a relay. `start` starts its server with the given options, and returns it with its port.
    pub fn add<T>(&mut self, start: impl FnOnce(&[&str]) -> Result<(T, u16)>) -> Result<T> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let (position, port) = (self.ports.len(), listener.local_addr()?.port());
        let options = format!(
            "--replica-announce-ip 127.0.0.1 --replica-announce-port {port} --bind-source-addr {}",
            source(position)
        );
        let (server, target) = start(&options.split(' ').collect::<Vec<_>>())?;
        self.ports.push(port);
        let shared = self.shared.clone();
        std::thread::spawn(move || {
            for incoming in listener.incoming().flatten().take_while(|_| !shared.has_ended.load(Ordering::Relaxed)) {
                // If the server is gone, the connection is closed.
                relay(incoming, position, target, &shared).ok();
            }
        });
        Ok(server)
    }

    /// The port that the server at this position announces.
    pub fn port(&self, server: usize) -> u16 {
        self.ports[server]
    }

    /// Cuts a server off for good. Its own port stays open.
    pub fn cut_off(&self, server: usize) {
        self.shared.cut.get_or_init(|| server);
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::Relaxed);
        for port in &self.ports {
            // This wakes the thread that accepts.
            crate::resp::connect(*port).ok();
        }
    }
}

fn relay(incoming: TcpStream, position: usize, target: u16, shared: &Arc<Shared>) -> io::Result<()> {
    let origin = incoming.peer_addr()?.ip();
    let outgoing = crate::resp::connect(target)?;
    // A link between servers may be silent for long, and its reader ends with either of them.
    outgoing.set_read_timeout(None)?;
    for (mut from, mut to) in [(incoming.try_clone()?, outgoing.try_clone()?), (outgoing, incoming)] {
        to.set_nodelay(true)?;
        let shared = shared.clone();
        std::thread::spawn(move || {
            let is_cut = || shared.cut.get().is_some_and(|cut| *cut == position || source(*cut) == origin);
            let mut buffer = [0; 16 << 10];
            while let Ok(n @ 1..) = from.read(&mut buffer) {
                if !is_cut() && to.write_all(&buffer[..n]).is_err() {
                    break;
                }
            }
            // Not even a close crosses a partition.
            if !is_cut() {
                to.shutdown(Shutdown::Both).ok();
            }
        });
    }
    Ok(())
}
