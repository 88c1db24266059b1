//! The proxies that are connected to this server, and what they have told it. Any application could tell it the same,
//! so that is only shown to the operator.

use engine::engine::Engine;
use relay::proxy::Question;
use relay::{Closure, HostPort};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Proxies {
    /// The machines that each proxy cannot reach, by the ID of the client that asks for the primary. Each proxy keeps
    /// one such connection. Some may be gone.
    unreachable: BTreeMap<u64, Vec<HostPort>>,
    /// The sessions that proxies have closed, for each of [`Closure::ALL`].
    closed: [u64; Closure::ALL.len()],
    left_in_doubt: u64,
}

impl Proxies {
    /// The running client has asked this question.
    pub fn note(&mut self, engine: &mut Engine, question: Question) {
        for (total, count) in self.closed.iter_mut().zip(question.closed) {
            *total = (*total + u64::from(count)).min(i64::MAX as u64);
        }
        self.left_in_doubt = (self.left_in_doubt + u64::from(question.left_in_doubt)).min(i64::MAX as u64);

        let is_new = self.unreachable.insert(engine.core.client().id, question.unreachable).is_none();
        if is_new && self.unreachable.len() > 2 * engine.clients().len() {
            self.unreachable.retain(|id, _| engine.clients().key_of(*id).is_some());
        }
    }

    /// How many are connected.
    pub fn count(&self, engine: &Engine) -> usize {
        self.unreachable.keys().filter(|id| engine.clients().key_of(**id).is_some()).count()
    }

    /// The IP address of each connected proxy that cannot reach this machine.
    pub fn cut_off_from(&self, machine: &HostPort, engine: &Engine) -> Vec<String> {
        let ids = self.unreachable.iter().filter(|(_, machines)| machines.contains(machine)).map(|(id, _)| *id);
        ids.filter_map(|id| engine.clients().key_of(id)).map(|key| engine.clients()[key].ip().to_owned()).collect()
    }

    /// How many clients have left the proxies while their write was in doubt.
    pub fn left_in_doubt(&self) -> u64 {
        self.left_in_doubt
    }

    /// How many sessions the proxies have closed for this reason.
    pub fn closed(&self, closure: Closure) -> u64 {
        self.closed[closure as usize]
    }
}
