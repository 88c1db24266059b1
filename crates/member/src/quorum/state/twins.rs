//! The calls by which a server that was refused for its ID finds out whether another server has that ID (rule 36).
//!
//! A voter that has only moved is refused too, while its old connection lingers, and its old address may still lead to itself. So each call
//! is a `PEERS` for a random group. Any release answers that with its state, and the caller recognizes a call that arrives at itself.

use super::peers::{Exchange, Peers};
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::formats::wire::Request;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

/// The open calls, each with its random group.
#[derive(Debug, Default)]
pub struct TwinSearch(BTreeMap<HostPort, Id>);

impl TwinSearch {
    /// Calls an address, unless a call to it is open. `group` is random.
    pub fn call(
        &mut self,
        now_ms: FreshTime,
        address: HostPort,
        group: Id,
        sender: Voter,
        peers: &mut Peers,
        cx: &mut Context,
    ) {
        if !peers.awaits(&address, |request| self.has_sent(&address, request))
            && peers.ask(now_ms, cx, &address, Request::Peers { group, sender })
        {
            self.0.insert(address, group);
        }
    }

    /// This server has received `PEERS` for a group that is not its own.
    pub fn note_request(&mut self, group: Id) {
        self.0.retain(|_, sent| *sent != group || breaks(Mutant::QuorumTakesItselfForTwin));
    }

    /// Whether another server has answered one of the calls with this ID.
    pub fn has_found(&self, own_id: Id, exchange: &Exchange) -> bool {
        self.has_sent(&exchange.address, &exchange.request)
            && exchange.reply.state().is_some_and(|state| state.id == own_id)
    }

    fn has_sent(&self, address: &HostPort, request: &Request) -> bool {
        matches!(request, Request::Peers { group, .. } if self.0.get(address) == Some(group))
    }
}
