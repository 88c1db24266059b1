//! A replica that introduces itself in its handshake: whether it counts as a member, and whether it gets any data.

use super::complaints::Complaints;
use super::{requests, upstream};
use crate::api::{HostPort, Now};
use crate::context::Context;
use crate::quorum::api::Introduction;
use crate::quorum::formats::record::is_address;
use crate::quorum::formats::wire::{PeerError, PeerState, Source, StandbyReport};
use crate::quorum::membership::voters::Voters;
use crate::quorum::role::RoleState;
use repl::ReplicaId;

/// A client that has sent `REPLCONF quorum`.
#[derive(Debug)]
pub struct Newcomer<'a> {
    pub client: ReplicaId,
    pub state: PeerState,
    pub from: Introduction<'a>,
}

impl Newcomer<'_> {
    /// Takes note of the client. An error other than `BehindStranger` means that it may not even follow.
    pub fn admit(
        &self,
        now: Now,
        role_state: &mut RoleState,
        voters: &mut Voters,
        complaints: &mut Complaints,
        cx: &mut Context,
    ) -> Result<(), PeerError> {
        let Self { client, state, from } = *self;
        let mut complain = |error: PeerError, cx: &mut Context| {
            complaints.log(cx, from.seen_ip, error.to_string(), &[b"REPLCONF quorum", from.state]);
        };
        if upstream::is_behind_stranger(role_state, cx) {
            // Rule 2: the replica then follows this server as it would follow the other product.
            return Err(PeerError::BehindStranger);
        }
        if !cx.node.replicas().contact(client).is_some_and(|contact| contact.capabilities.history) {
            complain(PeerError::TooOld, cx);
            return Err(PeerError::TooOld);
        }
        if Voters::is_outside_cluster(client, state.id, &role_state.local, &cx.node) {
            complain(PeerError::UnknownNode, cx);
            return Err(PeerError::UnknownNode);
        }
        if let Some(error) = self.why_no_member(role_state) {
            // The replica still gets the answer, since it may follow without being a voter.
            if role_state.size > 0 {
                complain(error, cx);
            }
            voters.forget(client);
            if error == PeerError::NoRight && state.votes {
                voters.note_missing_right(client);
            }
            return Ok(());
        }
        if let Some(error) = self.why_refused(now, role_state, voters, cx) {
            complain(error, cx);
            return Err(error);
        }
        if let Some(group) = state.open_group() {
            requests::observe_replica_of(now, group, from.seen_ip, role_state, cx);
            // A server without the group's data needs the addresses of its replicas to find the group.
            if let Some(address) = self.address(cx) {
                role_state.local.affiliation.add_peer(address);
            }
        }
        role_state.observe_peer(now, &state, cx);
        if self.lacks_link(now, role_state, voters, cx)? {
            return Err(PeerError::NotHolder);
        }
        voters.introduce(now, client, state, from.own_ip, &role_state.local);
        Ok(())
    }

    /// Rule 43: whether this server is the primary, and the client is a standby that does not hold its site's link.
    fn lacks_link(
        &self,
        now: Now,
        role_state: &mut RoleState,
        voters: &Voters,
        cx: &mut Context,
    ) -> Result<bool, PeerError> {
        let (Some(contact), Some(address)) = (cx.node.replicas().contact(self.client), self.address(cx)) else {
            return Ok(false);
        };
        if !role_state.leads() || !role_state.local.takes_for_standby(self.state.id, contact.site()) {
            return Ok(false);
        }
        let report =
            StandbyReport { site: contact.site().to_owned(), address, complete_until_ms: None, state: self.state };
        let source = requests::assign_source(now, report, role_state, voters, cx)?;
        Ok(matches!(source, Some(Source::Wait | Source::Via(_))))
    }

    fn why_no_member(&self, role_state: &RoleState) -> Option<PeerError> {
        if !self.from.has_right {
            return Some(PeerError::NoRight);
        }
        let ours = role_state.local.affiliation.group()?;
        (self.state.open_group()? != ours).then_some(PeerError::OtherGroup)
    }

    /// Why this server refuses a member even as a replica, if it does.
    fn why_refused(&self, now: Now, role_state: &RoleState, voters: &mut Voters, cx: &Context) -> Option<PeerError> {
        let (client, id, local) = (self.client, self.state.id, &role_state.local);
        let record = local.affiliation.record()?;
        if Voters::is_removed(client, id, record, &cx.node) {
            return Some(PeerError::Removed);
        }
        if !role_state.leads() {
            return None;
        }
        voters.check_duplicate(now, client, id, local, &cx.node).then_some(PeerError::DuplicateId)
    }

    fn address(&self, cx: &Context) -> Option<HostPort> {
        let contact = cx.node.replicas().contact(self.client)?;
        Some((contact.ip().to_owned(), contact.port)).filter(is_address)
    }
}
