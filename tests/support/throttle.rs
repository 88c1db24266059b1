//! A proxy with limited bandwidth, which stands for a slow link to a server.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A proxy before one port. It stops listening when it is dropped, and each connection ends with one of its ends.
#[derive(Debug)]
pub struct Throttle {
    port: u16,
    has_ended: Arc<AtomicBool>,
}

impl Throttle {
    /// Listens on a free port. Each connection to it gets at most `bytes_per_s` from `port` of this machine.
    pub fn before(port: u16, bytes_per_s: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self { port: listener.local_addr().unwrap().port(), has_ended: Arc::default() };
        let has_ended = proxy.has_ended.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !has_ended.load(Ordering::Relaxed)) {
                let Ok(server) = TcpStream::connect(("127.0.0.1", port)) else { continue };
                // The kernel would otherwise buffer many seconds of the stream here.
                rustix::net::sockopt::set_socket_recv_buffer_size(&server, 128 << 10).unwrap();
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    std::thread::spawn(move || pass(from, to, bytes_per_s));
                }
            }
        });
        proxy
    }

    /// Where it listens.
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        // The listener checks the flag only when somebody connects.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream, bytes_per_s: usize) {
    let _ = to.set_nodelay(true);
    let mut chunk = vec![0; bytes_per_s / 50];
    while let Ok(len @ 1..) = from.read(&mut chunk) {
        if to.write_all(&chunk[..len]).is_err() {
            break;
        }
        std::thread::sleep(Duration::from_secs_f64(len as f64 / bytes_per_s as f64));
    }
    let _ = to.shutdown(Shutdown::Both);
    let _ = from.shutdown(Shutdown::Both);
}
