//! Sums over all clients, in one pass that a scrape can interrupt.

use engine::clients::{Class, ClientFlags};
use engine::engine::Engine;

/// The totals of the clients counted so far.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// The id of the last client counted.
    last_id: u64,
    /// Clients other than replicas and the primary.
    pub connected: usize,
    /// Replicas.
    pub replicas: usize,
    /// Clients that wait for a pause or a script to end.
    pub postponed: usize,
    /// Clients with subscriptions.
    pub subscribed: usize,
    /// Clients that watch keys.
    pub watching: usize,
    /// The largest input buffer, bytes.
    pub input_max: usize,
    /// The largest output buffer, bytes.
    pub output_max: usize,
    /// Memory of the replicas' connections, bytes.
    pub replica_bytes: usize,
    /// Memory of all other connections, bytes.
    pub other_bytes: usize,
}

impl Census {
    /// Counts all clients.
    pub fn of(e: &Engine) -> Self {
        let mut census = Self::default();
        census.count(e, usize::MAX);
        census
    }

    /// Counts up to `limit` more clients; returns whether any are left.
    pub fn count(&mut self, e: &Engine, limit: usize) -> bool {
        let mut clients = e.clients().newer_than(self.last_id);
        for (key, client) in clients.by_ref().take(limit) {
            self.last_id = client.id;
            let class = client.class();
            self.connected += usize::from(matches!(class, Class::Normal | Class::PubSub));
            self.replicas += usize::from(class == Class::Replica);
            self.postponed += usize::from(client.flags.any(ClientFlags::POSTPONED));
            self.subscribed += usize::from(client.flags.any(ClientFlags::PUBSUB));
            self.watching += usize::from(!client.watched.is_empty());
            self.input_max = self.input_max.max(client.traffic.query_capacity);
            self.output_max = self.output_max.max(client.output_bytes());
            let bytes = if class == Class::Replica { &mut self.replica_bytes } else { &mut self.other_bytes };
            *bytes += e.core.client_memory_bytes(key);
        }
        clients.next().is_some()
    }
}
