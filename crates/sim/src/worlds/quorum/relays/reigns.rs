//! The primaries that have taken the proxy's sessions. The proxy must never go back to an earlier one.

use crate::quorum::wire::{Socket, Wire};
use member::Member;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Reigns {
    /// The commit quorum and the epoch of each replication ID under which a primary has taken sessions.
    by_history: BTreeMap<String, (u64, u64)>,
    /// For each commit quorum, the highest epoch that has served the proxy, and the number of the first socket after that.
    served: BTreeMap<u64, (u64, u64)>,
}

impl Reigns {
    /// This member takes sessions.
    pub fn note_primary(&mut self, member: &Member) {
        if let Some(reign) = member.group().zip(member.quorum_epoch()) {
            self.by_history.insert(member.history().id.to_string(), reign);
        }
    }

    /// The primary with this replication ID has taken a link of the proxy. Returns whether the proxy had been served in a
    /// later epoch before it opened that link.
    pub fn note_link(&mut self, history: &str, link: Socket, wire: &Wire) -> bool {
        let Some(&(group, epoch)) = self.by_history.get(history) else { return false };
        let (highest, first_socket) = self.served.entry(group).or_default();
        if epoch > *highest {
            *highest = epoch;
            *first_socket = wire.next_socket_number();
        }

        epoch < *highest && link.number() >= *first_socket
    }
}
