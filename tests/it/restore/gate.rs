//! A proxy that lets only so many bytes through to a server, so that a test can act in the middle of a restore.

use crate::support::proxy::{Piece, Proxy, Route, Shape};
use crate::support::{PATIENCE, wait_until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

#[derive(Default)]
struct State {
    passed: AtomicUsize,
    limit: AtomicUsize,
    /// The limit applies only to connections that wait already.
    admits_others: AtomicBool,
}

/// The held bytes are discarded when it is dropped.
pub struct Gate {
    pub port: u16,
    state: Arc<State>,
    _proxy: Proxy,
}

impl Gate {
    pub fn before(server: u16, limit: usize) -> Self {
        Self::balancing(vec![server], limit)
    }

    /// Each connection goes to the next of these servers.
    pub fn balancing(servers: Vec<u16>, limit: usize) -> Self {
        let state = Arc::new(State { limit: limit.into(), ..State::default() });
        let shared = state.clone();
        let mut servers = servers.into_iter().cycle();

        let proxy = Proxy::start(move |_| {
            let state = shared.clone();
            let requests = Shape::new().piece_bytes(16 << 10).filter(move |piece| state.admit(piece));
            Route::to(servers.next().unwrap()).requests(requests)
        });
        Self { port: proxy.port, state, _proxy: proxy }
    }

    /// Waits until bytes beyond the limit have come.
    #[track_caller]
    pub fn wait(&self) {
        wait_until(PATIENCE, || self.state.passed.load(SeqCst) > self.state.limit.load(SeqCst));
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

impl State {
    fn admit(&self, piece: &Piece) {
        // The exemption is read first: once the bytes are counted, the test may continue and admit others.
        let is_exempt = piece.bytes.is_empty() || self.admits_others.load(SeqCst);
        let end = self.passed.fetch_add(piece.bytes.len(), SeqCst) + piece.bytes.len();
        piece.hold_while(|| !is_exempt && end > self.limit.load(SeqCst));
    }
}
