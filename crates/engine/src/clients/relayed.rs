//! The connections of `primary-port` that this server relays. They are clients of the primary, so the engine knows only enough of them
//! for `CLIENT KILL`.

use relay::SessionId;
use std::collections::BTreeMap;

/// One relayed connection.
#[derive(Debug)]
pub struct Relayed {
    /// The peer, `ip:port`.
    pub addr: String,
    /// Our end of the connection.
    pub laddr: String,
    /// When the peer connected, milliseconds on the steady clock.
    pub created_ms: i64,
}

/// The relayed connections, and those of them that the server has to close.
#[derive(Debug, Default)]
pub struct RelayedClients {
    open: BTreeMap<SessionId, Relayed>,
    killed: Vec<SessionId>,
}

impl RelayedClients {
    /// The relay has taken a connection over.
    pub fn add(&mut self, id: SessionId, client: Relayed) {
        assert!(self.open.insert(id, client).is_none(), "the id is free");
    }

    /// The relay no longer has a connection. Returns the connection, unless it was killed.
    pub fn remove(&mut self, id: SessionId) -> Option<Relayed> {
        self.killed.retain(|killed| *killed != id);
        self.open.remove(&id)
    }

    /// Asks the server to close the connections that a filter matches, and returns their number.
    pub(crate) fn kill(&mut self, matches: impl Fn(&Relayed) -> bool) -> usize {
        let before = self.open.len();
        self.open.retain(|id, client| {
            let is_killed = matches(client);
            if is_killed {
                self.killed.push(*id);
            }
            !is_killed
        });
        before - self.open.len()
    }

    /// The next connection that the server has to close.
    #[inline]
    pub fn next_killed(&mut self) -> Option<SessionId> {
        self.killed.pop()
    }
}
