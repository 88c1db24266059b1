//! The link between two sites, as proxies in front of all servers: what crosses it is late, slow and counted, and can be held up or damaged.
//!
//! A proxy tells the site of a connection by its source address, which a server gets from `bind-source-addr`. Tools and applications come
//! from 127.0.0.1, and are in both sites.

use super::data::Random;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::{Duration, Instant};

const DELAY: Duration = Duration::from_millis(30);
const BYTES_PER_S: u64 = 5_000_000;

/// The state of the link. The arrays have an entry for each sending site.
#[derive(Default)]
pub struct State {
    /// Nothing crosses, and nobody is told.
    pub is_cut: AtomicBool,
    /// One piece in four gets a wrong digit.
    pub is_garbling: AtomicBool,
    /// The bandwidth in bytes a second, if it is not the usual one.
    pub bytes_per_s: OnceLock<u64>,
    pub sent_bytes: [AtomicU64; 2],
    busy_until: [Mutex<Option<Instant>>; 2],
    has_ended: AtomicBool,
}

/// The link and its proxies, which stop listening when it is dropped.
#[derive(Default)]
pub struct LongLink {
    pub state: Arc<State>,
    ports: Vec<u16>,
}

/// The source address of a site's servers.
pub fn source_of(site: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, 1 + site as u8)
}

impl LongLink {
    /// Listens on `port`, for a server of this site that listens on `real_port`.
    pub fn add(&mut self, port: u16, real_port: u16, site: usize) {
        let (listener, state) = (TcpListener::bind(("127.0.0.1", port)).unwrap(), self.state.clone());
        self.ports.push(port);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !state.has_ended.load(Relaxed)) {
                let Ok(server) = TcpStream::connect(("127.0.0.1", real_port)) else { continue };
                let crosses = client.peer_addr().is_ok_and(|from| from.ip() == source_of(1 - site));
                for (from, to, sender) in [(&client, &server, 1 - site), (&server, &client, site)] {
                    let (mut from, mut to, state) = (from.try_clone().unwrap(), to.try_clone().unwrap(), state.clone());
                    let _ = to.set_nodelay(true);
                    std::thread::spawn(move || {
                        if crosses {
                            state.carry(sender, &mut from, &mut to)
                        } else {
                            _ = std::io::copy(&mut from, &mut to)
                        }
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
    }
}

impl State {
    fn carry(&self, sender: usize, from: &mut TcpStream, to: &mut TcpStream) {
        // The kernel would otherwise buffer seconds of the stream here.
        let _ = rustix::net::sockopt::set_socket_recv_buffer_size(&*from, 256 << 10);
        let (pieces, arriving) = mpsc::channel::<(Instant, Vec<u8>)>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                for (at, piece) in arriving {
                    std::thread::sleep(at.saturating_duration_since(Instant::now()));
                    if to.write_all(&piece).is_err() {
                        break;
                    }
                }
            });
            let (mut buffer, mut random) =
                (vec![0; 32 << 10], Random::new(from.peer_addr().map_or(1, |at| at.port().into())));
            loop {
                let len = from.read(&mut buffer).unwrap_or(0);
                while self.is_cut.load(Relaxed) && !self.has_ended.load(Relaxed) {
                    std::thread::sleep(DELAY);
                }
                let mut piece = buffer[..len].to_vec();
                if len > 0 && self.is_garbling.load(Relaxed) && random.below(4) == 0 {
                    piece[random.below(len as u64) as usize] = b'0' + random.below(10) as u8;
                }
                let sent = self.take_turn(sender, len);
                std::thread::sleep(sent.saturating_duration_since(Instant::now()));
                if len == 0 || pieces.send((sent + DELAY, piece)).is_err() {
                    break drop(pieces);
                }
            }
        });
    }

    /// When so many more bytes have left a site. All connections share the link.
    fn take_turn(&self, sender: usize, bytes: usize) -> Instant {
        self.sent_bytes[sender].fetch_add(bytes as u64, Relaxed);
        let mut busy_until = self.busy_until[sender].lock().unwrap();
        let begins = busy_until.map_or_else(Instant::now, |at| at.max(Instant::now()));
        let bytes_per_s = self.bytes_per_s.get().copied().unwrap_or(BYTES_PER_S);
        *busy_until.insert(begins + Duration::from_secs_f64(bytes as f64 / bytes_per_s as f64))
    }
}

impl Drop for LongLink {
    fn drop(&mut self) {
        self.state.has_ended.store(true, Relaxed);
        // A listener checks the flag only when somebody connects.
        self.ports.iter().for_each(|port| _ = TcpStream::connect(("127.0.0.1", *port)));
    }
}
