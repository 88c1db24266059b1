//! The machines of the option `group`, which a server asks for its group and for that group's primary (rule 37).
//!
//! A seed's answer is only a hint. The server joins with no data and a new ID, so it counts for nothing until a primary lists it.

use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::wire::Request;
use crate::quorum::role::{Intent, RoleState};
use crate::quorum::timers::Timer;

/// The search for a group by a server that waits for one.
#[derive(Debug, Default)]
pub struct SeedSearch {
    asked_ms: Option<FreshTime>,
}

impl SeedSearch {
    /// Asks the seeds, and joins the group of one that has data. Call it with each tick outside a group.
    pub fn tick(&mut self, now: Now, role_state: &mut RoleState, cx: &mut Context) {
        // A server that gets a primary's data learns its group from that primary.
        let has_source = cx.node.is_linked() || cx.node.link().and_then(repl::Link::receiving).is_some();
        let is_waiting = role_state.intent == Intent::AwaitGroup && cx.settings.quorum.is_exact && !has_source;
        if !role_state.local.addresses.has_seeds() || !is_waiting {
            return;
        }
        let (now_ms, local) = (now.fresh(), &mut role_state.local);
        let seeds = local.addresses.other_seeds(&local.affiliation);
        let group_at = |seed: &HostPort| {
            let state = local.peers.state_since(now_ms + -Timer::Survey.ms(), seed)?;
            Some((state.open_group().filter(|_| state.position.is_some())?, seed.clone()))
        };
        let found = seeds.iter().find_map(group_at);
        if self.asked_ms.is_none_or(|at_ms| now_ms - at_ms >= Timer::VoterSearch.ms()) {
            self.asked_ms = Some(now_ms);
            for seed in &seeds {
                if !local.peers.awaits(seed, |request| *request == Request::Status) {
                    local.peers.ask(now_ms, cx, seed, Request::Status);
                }
            }
        }
        if let Some((group, seed)) = found
            && role_state.accept_claim(group, cx)
        {
            role_state.leave("", cx);
            role_state.join_group(now, group, cx);
            role_state.local.affiliation.add_peer(seed);
        }
    }
}
