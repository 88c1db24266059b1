//! A proxy that can forget connections as a firewall does: nothing passes any more, and neither end is told.

use super::proxy::{Proxy, Route, Shape};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

#[derive(Default)]
struct Flow {
    first_bytes: OnceLock<String>,
    reads: AtomicUsize,
    is_dropped: AtomicBool,
}

/// A proxy before one port, which tells its connections apart by their first request.
pub struct Firewall {
    pub proxy: Proxy,
    flows: Arc<Mutex<Vec<Arc<Flow>>>>,
}

fn shape(flow: Arc<Flow>) -> Shape {
    Shape::new().filter(move |piece| {
        flow.first_bytes.get_or_init(|| String::from_utf8_lossy(&piece.bytes).into_owned());
        piece.hold_while(|| flow.is_dropped.load(Relaxed));
        flow.reads.fetch_add(usize::from(!piece.bytes.is_empty()), Relaxed);
    })
}

impl Firewall {
    pub fn before(port: u16) -> Self {
        let flows = Arc::<Mutex<Vec<Arc<Flow>>>>::default();
        let known = flows.clone();
        let proxy = Proxy::start(move |_| {
            let flow = Arc::<Flow>::default();
            known.lock().unwrap().push(flow.clone());
            Route::to(port).requests(shape(flow.clone())).replies(shape(flow))
        });
        Self { proxy, flows }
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
