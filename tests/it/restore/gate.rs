//! A proxy that lets only so many bytes through to a server, so that a test can act in the middle of a restore.

use crate::support::{PATIENCE, wait_until};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

#[derive(Default)]
struct State {
    passed: AtomicUsize,
    limit: AtomicUsize,
    is_holding: AtomicBool,
    /// The limit applies only to connections that wait already.
    admits_others: AtomicBool,
}

/// Its threads end when it is dropped.
pub struct Gate {
    pub port: u16,
    state: Arc<State>,
}

impl Gate {
    pub fn before(server: u16, limit: usize) -> Self {
        Self::balancing(vec![server], limit)
    }

    /// Each connection goes to the next of these servers.
    pub fn balancing(servers: Vec<u16>, limit: usize) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", crate::support::free_port())).unwrap();
        let gate = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        gate.state.limit.store(limit, SeqCst);
        let state = Arc::downgrade(&gate.state);
        std::thread::spawn(move || {
            for (client, server) in
                listener.incoming().flatten().take_while(|_| state.strong_count() > 0).zip(servers.into_iter().cycle())
            {
                let (Ok(server), state) = (TcpStream::connect(("127.0.0.1", server)), state.clone()) else { continue };
                let (mut replies, mut back) = (server.try_clone().unwrap(), client.try_clone().unwrap());
                std::thread::spawn(move || (io::copy(&mut replies, &mut back), back.shutdown(Shutdown::Both)));
                std::thread::spawn(move || (pass(&client, &server, &state), server.shutdown(Shutdown::Both)));
            }
        });
        gate
    }

    /// Waits until bytes beyond the limit have come.
    #[track_caller]
    pub fn wait(&self) {
        wait_until(PATIENCE, || {
            self.state.is_holding.load(SeqCst) && self.state.passed.load(SeqCst) > self.state.limit.load(SeqCst)
        });
    }

    pub fn raise(&self, limit: usize) {
        self.state.limit.store(limit, SeqCst);
    }

    /// What is held stays so, and all else passes.
    pub fn admit_others(&self) {
        self.state.admits_others.store(true, SeqCst);
    }

    pub fn open(&self) {
        self.raise(usize::MAX);
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.state = Arc::default();
        // The thread that accepts looks at the state when a client comes.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn pass(mut client: &TcpStream, mut server: &TcpStream, state: &Weak<State>) -> Option<()> {
    let mut bytes = [0; 16 << 10];
    loop {
        let len = client.read(&mut bytes).ok().filter(|len| *len > 0)?;
        let end = state.upgrade()?.passed.fetch_add(len, SeqCst) + len;
        let is_exempt = state.upgrade()?.admits_others.load(SeqCst);
        while !is_exempt && end > state.upgrade()?.limit.load(SeqCst) {
            state.upgrade()?.is_holding.store(true, SeqCst);
            std::thread::sleep(Duration::from_millis(2));
        }
        state.upgrade()?.is_holding.store(false, SeqCst);
        server.write_all(&bytes[..len]).ok()?;
    }
}
