//! The connections that a member of a commit quorum keeps for the other members and the operator, when applications have taken the rest.
//!
//! ```text
//!   | any connection | the reserve: only for the ordinary ports |
//! ```
//! The link of a relayed client arrives at an ordinary port too, and shows what it is only after its login. So every connection may enter
//! the reserve, but none becomes a relay's link there, and one that has not logged in gives way to a newer one.
//!
//! A proxy has no ordinary port. Its reserve is for its own links, without which no client would survive a failover.

use crate::io::Connections;
use crate::os::descriptors;
use engine::clients::ClientKey;
use engine::engine::Engine;
use options::Config;
use tls::Priority;

/// How many connections may be open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// From this number on, the clients of `primary-port` and their links are refused.
    pub shared: usize,
    /// The same with the reserve.
    pub all: usize,
}

impl Limits {
    /// The limits of a server or a proxy. `is_member` says that it is in a commit quorum, whatever its options are.
    pub fn of(config: &Config, is_member: bool) -> Self {
        let maxclients = config.maxclients.get();
        let (shared, all) = match descriptors::group_reserve(config, is_member) {
            0 => (maxclients, maxclients),
            reserve => divide(maxclients, reserve, descriptors::room_for(config, maxclients + reserve)),
        };
        Self { shared: shared as usize, all: all as usize }
    }

    /// Whether an application's next connection is refused while so many are open.
    pub fn refuse_clients_at(self, connections: usize) -> bool {
        connections >= self.shared
    }

    /// Counts so many of the open connections as part of the reserve, so that they take no client's place.
    pub fn besides(self, own_links: usize) -> Self {
        Self { shared: self.all.min(self.shared + own_links), ..self }
    }
}

/// The reserve comes on top of `maxclients`. Where the open files leave no room for that, it takes up to half of what there is.
fn divide(maxclients: i64, reserve: i64, room: i64) -> (i64, i64) {
    let all = room.max(maxclients);
    (maxclients.min(all - reserve.min(all / 2)), all)
}

/// The IDs of the clients that have entered the reserve, oldest first. Some may be gone.
#[derive(Debug, Default)]
pub struct Reserve(Vec<u64>);

impl Reserve {
    /// Notes a client that was accepted beyond [`Limits::shared`].
    pub fn add(&mut self, engine: &Engine, key: ClientKey) {
        self.0.retain(|id| engine.clients().key_of(*id).is_some());
        self.0.push(engine.clients()[key].id);
    }

    /// Whether the client with this ID was accepted beyond [`Limits::shared`].
    pub fn has(&self, id: u64) -> bool {
        self.0.contains(&id)
    }

    /// Takes out the client that has to give way to a new one, if any has not yet logged in and sent a request: the oldest that has
    /// called itself a relay's link, or else the oldest.
    pub fn take_stranger(&mut self, engine: &Engine, connections: &Connections) -> Option<ClientKey> {
        let strangers = self.0.iter().enumerate().filter_map(|(at, id)| {
            let key = engine.clients().key_of(*id)?;
            let client = &engine.clients()[key];
            (!client.authenticated || client.traffic.received_bytes == 0).then_some((at, key))
        });
        let priority = |key: ClientKey| connections.net().priority(connections.of_client(key.0)?);
        let (at, key) = strangers.min_by_key(|(_, key)| priority(*key) != Some(Priority::Crowd))?;
        self.0.remove(at);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_lowers_maxclients_only_for_want_of_files() {
        assert_eq!(divide(10, 64, 74), (10, 74));
        assert_eq!(divide(1000, 64, 1030), (966, 1030));
        assert_eq!(divide(784, 64, 784), (720, 784));
        assert_eq!(divide(40, 64, 40), (20, 40));
        assert_eq!(divide(1, 64, -100), (1, 1));
    }
}
