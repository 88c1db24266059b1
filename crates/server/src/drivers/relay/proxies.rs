//! The proxies that are connected to this server.

use engine::engine::Engine;
use std::collections::BTreeSet;

/// The IDs of the clients that have asked for the primary. Each proxy keeps one such connection. Some may be gone.
#[derive(Default)]
pub struct Proxies(BTreeSet<u64>);

impl Proxies {
    /// The running client has asked.
    pub fn note(&mut self, engine: &mut Engine) {
        let is_new = self.0.insert(engine.client().id);
        if is_new && self.0.len() > 2 * engine.clients().len() {
            self.0.retain(|id| engine.clients().key_of(*id).is_some());
        }
    }

    /// How many are connected.
    pub fn count(&self, engine: &Engine) -> usize {
        self.0.iter().filter(|id| engine.clients().key_of(**id).is_some()).count()
    }
}
