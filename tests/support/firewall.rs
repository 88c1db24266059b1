//! A proxy that can forget connections as a firewall does: nothing passes any more, and neither end is told.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

struct Flow {
    /// The client's and the server's.
    sockets: [TcpStream; 2],
    first_bytes: OnceLock<String>,
    reads: AtomicUsize,
    is_dropped: AtomicBool,
}

/// A proxy before one port. It ends its connections when it is dropped.
pub struct Firewall {
    pub port: u16,
    flows: Arc<Mutex<Vec<Arc<Flow>>>>,
}

impl Firewall {
    pub fn before(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let firewall = Self { port: listener.local_addr().unwrap().port(), flows: Arc::default() };
        let flows = Arc::downgrade(&firewall.flows);

        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(flows) = flows.upgrade() else { return };
                let Ok(server) = TcpStream::connect(("127.0.0.1", port)) else { continue };
                let flow = Arc::new(Flow {
                    sockets: [client, server],
                    first_bytes: OnceLock::new(),
                    reads: AtomicUsize::new(0),
                    is_dropped: AtomicBool::new(false),
                });

                flows.lock().unwrap().push(flow.clone());
                for side in [0, 1] {
                    let flow = flow.clone();
                    std::thread::spawn(move || flow.pass_from(side));
                }
            }
        });
        firewall
    }

    fn flows_with(&self, word: &str) -> Vec<Arc<Flow>> {
        let flows = self.flows.lock().unwrap();
        flows.iter().filter(|flow| flow.first_bytes.get().is_some_and(|text| text.contains(word))).cloned().collect()
    }

    /// How often bytes have passed on the connections whose first request has this word.
    pub fn activity_of(&self, word: &str) -> usize {
        self.flows_with(word).iter().map(|flow| flow.reads.load(Relaxed)).sum()
    }

    /// Drops those connections.
    pub fn drop_flows(&self, word: &str) {
        for flow in self.flows_with(word) {
            flow.is_dropped.store(true, Relaxed);
        }
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        for flow in std::mem::take(&mut self.flows).lock().unwrap().iter() {
            flow.end();
        }

        // The listener notices the end only when somebody connects.
        _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

impl Flow {
    fn pass_from(&self, side: usize) {
        let mut from = &self.sockets[side];
        let mut to = &self.sockets[1 - side];
        _ = to.set_nodelay(true);

        let mut chunk = [0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut chunk) {
            self.first_bytes.get_or_init(|| String::from_utf8_lossy(&chunk[..len]).into_owned());
            if self.is_dropped.load(Relaxed) || to.write_all(&chunk[..len]).is_err() {
                break;
            }
            self.reads.fetch_add(1, Relaxed);
        }

        if !self.is_dropped.load(Relaxed) {
            self.end();
        }
    }

    fn end(&self) {
        for socket in &self.sockets {
            _ = socket.shutdown(Shutdown::Both);
        }
    }
}
