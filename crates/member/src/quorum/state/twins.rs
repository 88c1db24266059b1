//! The calls by which a server finds out whether another server has its ID (rule 36).
//!
//! A voter that has only moved is refused too, while its old connection lingers, and its old address may still lead to itself. So each call
//! is a `PEERS` for a random group. Any server answers that with its state, and the caller recognizes a call that arrives at itself.

use super::peers::{Exchange, Peers};
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::formats::wire::{PeerRole, Request};
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

/// Why a server suspects that it has a twin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspicion {
    /// The primary has refused it for its ID, and so prefers the other one.
    Refused,
    /// The group has a primary that its polls do not find. A poll leaves out the server's own ID, so that primary may be its twin.
    PrimaryUnseen,
}

/// One call, which is a `PEERS` for this random group.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub group: Id,
    pub suspicion: Suspicion,
}

/// The open calls.
#[derive(Debug, Default)]
pub struct TwinSearch(BTreeMap<HostPort, Call>);

impl TwinSearch {
    /// Calls an address, unless a call to it is open.
    pub fn call(
        &mut self,
        now_ms: FreshTime,
        address: HostPort,
        call: Call,
        sender: Voter,
        peers: &mut Peers,
        cx: &mut Context,
    ) {
        if !peers.awaits(&address, |request| self.call_of(&address, request).is_some())
            && peers.ask(now_ms, cx, &address, Request::Peers { group: call.group, sender, asks_clock: false })
        {
            self.0.insert(address, call);
        }
    }

    /// This server has received `PEERS` for a group that is not its own.
    pub fn note_request(&mut self, group: Id) {
        self.0.retain(|_, call| call.group != group || breaks(Mutant::QuorumTakesItselfForTwin));
    }

    /// Whether another server has answered one of the calls with this ID, and has the better claim to it.
    pub fn has_found(&self, own_id: Id, exchange: &Exchange) -> bool {
        let Some(twin) = exchange.reply.state().filter(|state| state.id == own_id) else { return false };
        self.call_of(&exchange.address, &exchange.request).is_some_and(|call| match call.suspicion {
            Suspicion::Refused => true,
            // Two followers would both give the ID up.
            Suspicion::PrimaryUnseen => twin.role == PeerRole::Primary,
        })
    }

    fn call_of(&self, address: &HostPort, request: &Request) -> Option<&Call> {
        self.0.get(address).filter(|call| matches!(request, Request::Peers { group, .. } if *group == call.group))
    }
}
