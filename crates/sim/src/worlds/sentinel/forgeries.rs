//! A client of the servers that may publish, and forges hellos on their channel. It cannot log in to a sentinel.

use super::faults::{Fault, FaultKind};
use super::node::sentinel_address;
use super::plan::Plan;
use super::world::{BEGIN_MS, World};
use base::rng::Rng;

/// The address of the forger's own server.
pub const SERVER: &str = "10.0.8.1";

impl Plan {
    /// The world of a seed, in which forged hellos name the forger's server as the primary.
    pub fn with_forgeries(seed: u64) -> Self {
        let (mut plan, mut rng) = (Self::from_seed(seed), Rng::new(seed ^ 0xF0_26ED));
        let begin = BEGIN_MS + 6000;
        for _ in 0..=rng.below(8) {
            let server = rng.below(plan.servers as u64) as usize;
            let sentinel = rng.below(plan.sentinels as u64) as usize;
            let at = begin + rng.below(plan.heal_at - begin);
            plan.faults.push(Fault { at, ms: 0, kind: FaultKind::ForgeHello { server, sentinel } });
        }

        plan.faults.sort_by_key(|fault| fault.at);
        plan
    }
}

impl World {
    /// The first three fields of a running sentinel's hellos, which any subscriber can read.
    pub fn sender_in_hellos(&self, sentinel: usize) -> Option<String> {
        let run_id = self.nodes[sentinel].sentinel.as_ref()?.id();
        Some(format!("{},26379,{run_id}", sentinel_address(sentinel)))
    }

    /// Publishes a message on a server's channel of hellos.
    pub fn forge(&mut self, server: usize, message: &str) {
        if self.server_runs(server) {
            self.publish(server, b"__sentinel__:hello", message.as_bytes());
        }
    }

    /// Publishes a hello in a sentinel's name, with an epoch that no real failover has reached.
    pub(crate) fn forge_hello(&mut self, server: usize, sentinel: usize) {
        let Some(sender) = self.sender_in_hellos(sentinel) else { return };
        let epoch = 1_u64 << 30;
        self.forge(server, &format!("{sender},{epoch},mymaster,{SERVER},6379,{epoch}"));
    }
}
