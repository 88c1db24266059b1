//! The network between the voters of `--quorum` or the nodes of `--cluster`, which can be cut without root while clients still reach every server.
//!
//! ```text
//!   client ─────────────────────────────────► 127.0.0.1:6379   server 0
//!   server 1, from 127.0.0.3 ──► relay :6382 ──┘
//! ```
//! Each server announces the port of its relay and connects from an address of its own, so a relay knows both ends of a
//! connection. During a cut it drops their bytes silently. When the cut ends, it closes the connections that lost bytes.

use super::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The number of servers with `--quorum`.
pub const VOTERS: u16 = 3;
/// How often a connection that has lost bytes checks whether the cut has ended.
const HEAL_PERIOD: Duration = Duration::from_millis(50);

/// The address that the server at this position connects from.
pub fn source(server: usize) -> IpAddr {
    Ipv4Addr::new(127, 0, 0, 2 + server as u8).into()
}

/// The port of the relay for the voter on this port. The relays' ports follow the servers'.
pub fn port_for(server_port: u16) -> u16 {
    server_port + VOTERS
}

/// Which servers are cut off. The relays' threads end with the program.
#[derive(Debug, Clone)]
pub struct Relays(Arc<[AtomicBool]>);

impl Relays {
    /// Starts the relays for `count` servers, which listen on the ports from each of `firsts` on.
    pub fn start(count: u16, firsts: &[u16]) -> Result<Self, Error> {
        let relays = Self((0..count).map(|_| AtomicBool::new(false)).collect());
        for (server, target) in firsts.iter().flat_map(|first| (*first..first + count).enumerate()) {
            let port = target + count;
            let listener = TcpListener::bind(("127.0.0.1", port)).map_err(|error| Error::Port {
                port,
                option: "--port",
                error,
            })?;
            relays
                .serve(listener, server, target)
                .map_err(|error| Error::Thread { what: format!("relays {port}"), error })?;
        }
        Ok(relays)
    }

    /// Cuts a server off from the other servers, or reconnects it.
    pub fn set_cut(&self, server: usize, is_cut: bool) {
        self.0[server].store(is_cut, Ordering::Relaxed);
    }

    fn serve(&self, listener: TcpListener, server: usize, target: u16) -> io::Result<()> {
        let relays = self.clone();
        spawn(move || {
            for incoming in listener.incoming().flatten() {
                // If the server is down, the connection is closed and its peer tries again.
                let _ = relays.connect(incoming, server, target);
            }
        })
    }

    fn connect(&self, incoming: TcpStream, server: usize, target: u16) -> io::Result<()> {
        let address = incoming.peer_addr()?.ip();
        // A client may have learned a relay's port from ROLE. No cut affects it.
        let origin = (0..self.0.len()).find(|origin| source(*origin) == address);
        let outgoing = TcpStream::connect(("127.0.0.1", target))?;
        for (from, to) in [(incoming.try_clone()?, outgoing.try_clone()?), (outgoing, incoming)] {
            let cuts = self.0.clone();
            let is_cut =
                move || origin.is_some_and(|origin| [origin, server].iter().any(|n| cuts[*n].load(Ordering::Relaxed)));
            spawn(move || {
                // However one direction ends, the whole connection ends.
                let _ = forward(&from, &to, is_cut);
                let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
            })?;
        }
        Ok(())
    }
}

fn spawn(run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name("rk-up-relay".into()).spawn(run).map(drop)
}

/// Copies bytes until the connection ends, or until a cut that has dropped some of them ends.
fn forward(mut from: &TcpStream, mut to: &TcpStream, is_cut: impl Fn() -> bool) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = [0; 16 << 10];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            _ if is_cut() => break,
            n => to.write_all(&buffer[..n])?,
        }
    }
    from.set_read_timeout(Some(HEAL_PERIOD))?;
    while is_cut() {
        match from.read(&mut buffer) {
            Ok(0) => break,
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn a_connection_that_lost_bytes_in_a_cut_is_closed_when_the_cut_ends() {
        let pair = || {
            let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
            (TcpStream::connect(listener.local_addr().unwrap()).unwrap(), listener.accept().unwrap().0)
        };
        let ((mut sender, from), (to, mut receiver)) = (pair(), pair());
        let (answer, answers) = mpsc::channel();
        let relay = std::thread::spawn(move || forward(&from, &to, || answers.recv().unwrap()));
        sender.write_all(b"a").unwrap();
        answer.send(false).unwrap();
        receiver.read_exact(&mut [0]).unwrap();
        sender.write_all(b"lost").unwrap();
        [true, true, false].into_iter().for_each(|is_cut| answer.send(is_cut).unwrap());
        relay.join().unwrap().unwrap();
        assert_eq!(receiver.read(&mut [0; 4]).unwrap(), 0);
    }
}
