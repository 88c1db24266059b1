//! The primary's calls to its replicas. A server becomes a voter only after it has answered one (rule 12).
//!
//! A replica opens its link itself, so a working link does not show that anybody can call it. A voter that cannot be called answers no
//! probe and no candidate.

use super::voters::Voters;
use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::Miss;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::formats::wire::Request;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Call;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::net::IpAddr;

/// What this server's calls have shown of a replica since its last handshake.
pub fn outcome(now_ms: FreshTime, replica: &Voter, voters: &Voters, local: &LocalVoter) -> Call {
    if replica.id == local.id() || breaks(Mutant::QuorumAddsUnreached) && local.affiliation.is_bound() {
        return Call::Reached;
    }
    voters.introduced_ms(replica.id).map_or(Call::Open, |since_ms| local.peers.call_to(replica, since_ms, now_ms))
}

/// Asks the replicas that could become voters for their states. The calls begin with the handshake, so they delay no addition.
pub fn call_spares(now_ms: FreshTime, voters: &Voters, local: &mut LocalVoter, cx: &mut Context) {
    for spare in voters.willing(local, &cx.node) {
        let is_listed = |id: Id| local.affiliation.record().is_some_and(|record| record.lists(id));
        let (address, call) = (&spare.address, outcome(now_ms, &spare, voters, local));
        let pause_ms = match call {
            Call::Open => 0,
            Call::Missed(_) => Timer::VoterSearch.ms(),
            Call::Reached => Timer::Survey.ms(),
        };
        let is_due = local.peers.last_call_ms(address).is_none_or(|at_ms| now_ms - at_ms >= pause_ms);
        if is_listed(spare.id) || !is_due || local.peers.awaits(address, |request| *request == Request::Status) {
            continue;
        }
        // The name may lead to the spare by now, but an open link keeps the address that it had. A link to a voter is needed.
        let is_name = address.0.parse::<IpAddr>().is_err();
        if call == Call::Missed(Miss::OtherId) && is_name && !local.peers.id_at(address).is_some_and(is_listed) {
            local.peers.close_if_older(now_ms, Timer::Survey.ms(), address, cx);
        }
        local.peers.ask(now_ms, cx, address, Request::Status);
    }
}

/// The announced addresses of the running replicas that vote or offer to, and that this server's calls miss.
pub fn unreached(now: Now, voters: &Voters, local: &LocalVoter, cx: &Context) -> Vec<(HostPort, Miss)> {
    let mut missed = Vec::new();
    for replica in voters.willing(local, &cx.node) {
        // The connection of a machine that has lost its power stays open. Such a replica is down, which other fields show.
        let progress = voters.replica_of(replica.id).and_then(|client| cx.node.replicas().get(client));
        let runs = progress.is_some_and(|at| !at.is_online() || now.ms - at.heard_ms() < Timer::Recent.ms());
        if let (true, Call::Missed(miss)) = (runs, outcome(now.fresh(), &replica, voters, local)) {
            missed.push((replica.address, miss));
        }
    }
    missed
}
