//! How a primary outside any group founds one (rule 13).

use super::voters::Voters;
use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::commit::leader::Origin;
use crate::quorum::formats::record::{Record, Voter};
use crate::quorum::formats::wire::Request;
use crate::quorum::role::{Intent, RoleState};
use crate::quorum::state::local::LocalVoter;

/// Rule 13: asks the replicas that offer to vote for their states. This runs even before `QUORUM FOUND`, whose reply names the replicas
/// that refuse the request.
pub fn call_offers(now_ms: FreshTime, local: &mut LocalVoter, replicas: &Voters, cx: &mut Context) {
    for Voter { id, address } in replicas.streaming_offers(local, &cx.node) {
        if !local.peers.is_at(id, &address) && !local.peers.awaits(&address, |request| *request == Request::Status) {
            local.peers.ask(now_ms, cx, &address, Request::Status);
        }
    }
}

/// Rule 13: founds a group if enough replicas have caught up and answer.
pub fn found(now: Now, role_state: &mut RoleState, replicas: &Voters, cx: &mut Context) {
    let now_ms = now.fresh();
    let Ok(voters) = replicas.first_list(now, role_state.size, &role_state.local, cx) else {
        return;
    };
    // Without answers to its probes, a primary that has founded a group would stop serving.
    if !voters[1..].iter().all(|voter| role_state.local.peers.is_at(voter.id, &voter.address)) {
        return;
    }
    let record = Record::new(role_state.local.random_id(), 1, role_state.size, voters);
    cx.notice(format!("Commit quorum: founding a group, since enough replicas have caught up: {record}"));
    role_state.local.identity.forget_epochs();
    role_state.lead(now_ms, Origin::Founded { was_serving: role_state.intent != Intent::AwaitGroup }, record, cx);
}
