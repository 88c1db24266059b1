//! A proxy that can forget connections as a firewall does: nothing passes any more, and neither end is told.

use super::proxy::{Proxy, Route, Shape};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

#[derive(Clone, Copy)]
enum Direction {
    Requests,
    Replies,
}

#[derive(Default)]
struct Flow {
    first_bytes: OnceLock<String>,
    reads: AtomicUsize,
    /// By [`Direction`].
    is_dropped: [AtomicBool; 2],
    /// Both ends are reset with the next bytes.
    is_broken: AtomicBool,
}

impl Flow {
    fn set_dropped(&self, is_dropped: bool) {
        for direction in &self.is_dropped {
            direction.store(is_dropped, Relaxed);
        }
    }
}

/// The text at which a connection that carries it is dropped.
#[derive(Default)]
struct Trigger {
    /// It drops only the next one.
    once: Mutex<Option<&'static str>>,
    always: Mutex<Option<&'static str>>,
}

/// A proxy before one port, which tells its connections apart by their first request.
pub struct Firewall {
    pub proxy: Proxy,
    flows: Arc<Mutex<Vec<Arc<Flow>>>>,
    trigger: Arc<Trigger>,
}

fn shape(flow: Arc<Flow>, direction: Direction, trigger: Arc<Trigger>) -> Shape {
    Shape::new().filter(move |piece| {
        let text = String::from_utf8_lossy(&piece.bytes);
        flow.first_bytes.get_or_init(|| text.to_string());
        if flow.is_broken.load(Relaxed) {
            return piece.reset();
        }

        // `restore_flows` must not come between the test and the drop.
        let always = trigger.always.lock().unwrap();
        let is_next = trigger.once.lock().unwrap().take_if(|trigger| text.contains(*trigger)).is_some();
        if is_next || always.is_some_and(|trigger| text.contains(trigger)) {
            flow.set_dropped(true);
        }
        drop(always);

        piece.hold_while(|| flow.is_dropped[direction as usize].load(Relaxed));
        flow.reads.fetch_add(usize::from(!piece.bytes.is_empty()), Relaxed);
    })
}

impl Firewall {
    pub fn before(port: u16) -> Self {
        let flows = Arc::<Mutex<Vec<Arc<Flow>>>>::default();
        let trigger = Arc::<Trigger>::default();

        let known = flows.clone();
        let watched = trigger.clone();
        let proxy = Proxy::start(move |_| {
            let flow = Arc::<Flow>::default();
            known.lock().unwrap().push(flow.clone());
            let shape = |direction| shape(flow.clone(), direction, watched.clone());
            Route::to(port).requests(shape(Direction::Requests)).replies(shape(Direction::Replies))
        });
        Self { proxy, flows, trigger }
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
            flow.set_dropped(true);
        }
    }

    /// Resets both ends of those connections, and drops new ones until [`Firewall::restore_flows`].
    pub fn break_flows(&self, word: &'static str) {
        *self.trigger.always.lock().unwrap() = Some(word);
        for flow in self.flows_with(word) {
            flow.is_broken.store(true, Relaxed);
        }
    }

    /// Drops only what the server sends on the connections whose first request has this word.
    pub fn drop_replies(&self, word: &str) {
        for flow in self.flows_with(word) {
            flow.is_dropped[Direction::Replies as usize].store(true, Relaxed);
        }
    }

    /// Delivers all that the connections with this word have sent since they were dropped, as a network does that was only slow.
    pub fn restore_flows(&self, word: &str) {
        *self.trigger.always.lock().unwrap() = None;
        for flow in self.flows_with(word) {
            flow.set_dropped(false);
        }
    }

    /// Drops the next connection that carries this text in either direction, before the text passes.
    pub fn drop_next_flow_at(&self, text: &'static str) {
        *self.trigger.once.lock().unwrap() = Some(text);
    }

    /// Whether [`Firewall::drop_next_flow_at`] still waits for its text.
    pub fn awaits_text(&self) -> bool {
        self.trigger.once.lock().unwrap().is_some()
    }
}
