//! Who could vote, and how a primary changes the list (rules 12 and 13).

use super::config_entry::{ConfigEntry, Id, Voter, is_address};
use super::leader::Leader;
use super::local::LocalVoter;
use super::timers::Timer;
use super::wire::PeerState;
use crate::context::Context;
use repl::mutants::{Mutant, breaks};
use repl::{Node, Progress, ReplicaId, ReplicaState};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A rule for removing a voter: whether it is due, to whom it applies, and its words.
type Removal<'a> = (bool, &'a dyn Fn(&Voter) -> bool, &'a str);

#[derive(Debug)]
struct Introduced {
    state: PeerState,
    /// The address at which it has reached this server.
    own_ip: String,
}

/// The clients that have introduced themselves in a handshake, and have the right to vote.
#[derive(Debug, Default)]
pub struct Voters {
    introduced: BTreeMap<ReplicaId, Introduced>,
    /// The commit offset at the last tick. Under load a spare never has the present one.
    mark: u64,
}

impl Voters {
    pub fn introduce(&mut self, client: ReplicaId, state: PeerState, own_ip: &str) {
        self.introduced.insert(client, Introduced { state, own_ip: own_ip.to_owned() });
    }

    pub fn forget(&mut self, client: ReplicaId) {
        self.introduced.remove(&client);
    }

    pub fn id_of(&self, client: ReplicaId) -> Option<Id> {
        self.introduced.get(&client).map(|replica| replica.state.id)
    }

    pub fn is_connected(&self, id: Id) -> bool {
        self.introduced.values().any(|replica| replica.state.id == id)
    }

    /// The replicas that have introduced themselves, the newest first: an older connection of the same server may be dead.
    fn replicas<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = (&'a PeerState, &'a Progress, Voter)> {
        self.introduced.iter().rev().filter_map(|(client, Introduced { state, .. })| {
            let (progress, contact) = (node.replicas().get(*client)?, node.replicas().contact(*client)?);
            let voter = Voter { id: state.id, address: (contact.ip().to_owned(), contact.port) };
            is_address(&voter.address).then_some((state, progress, voter))
        })
    }

    /// Whether a listed voter is getting or loading a full sync.
    pub fn is_copying(&self, config: &ConfigEntry, node: &Node) -> bool {
        self.replicas(node)
            .any(|(state, progress, _)| config.lists(state.id) && progress.state() != ReplicaState::Streaming)
    }

    /// This server as an entry of the list.
    fn own_entry(&self, local: &LocalVoter) -> Option<Voter> {
        let is_loopback = |ip: &&String| ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let seen = self.introduced.values().map(|replica| &replica.own_ip).min_by_key(is_loopback);
        let address = local.address().or(seen.map(|ip| (ip.clone(), local.announced.1)));
        Some(Voter { id: local.id(), address: address.filter(is_address)? })
    }

    /// The replicas that offer to vote and are `ready`, each once, the best priority first.
    fn offers(&self, local: &LocalVoter, node: &Node, ready: impl Fn(Id, &Progress) -> bool) -> Vec<Voter> {
        let mut offers: Vec<(u32, Voter)> = Vec::new();
        let mut seen: Vec<Voter> = Vec::new();
        for (state, progress, voter) in self.replicas(node) {
            let is_new =
                voter.id != local.id() && !seen.iter().any(|old| old.id == voter.id || old.address == voter.address);
            if is_new && state.votes && progress.state() == ReplicaState::Streaming && ready(voter.id, progress) {
                offers.push((state.priority.wrapping_sub(1), voter.clone()));
            }
            seen.push(voter);
        }
        offers.reverse();
        offers.sort_by_key(|(rank, _)| *rank);
        offers.into_iter().map(|(_, voter)| voter).collect()
    }

    /// The first list of a group with `size` voters, or how many replicas are ready so far.
    pub fn first_list(&self, now_ms: i64, size: u8, local: &LocalVoter, node: &Node) -> Result<Vec<Voter>, usize> {
        let offers =
            self.offers(local, node, |_, replica| replica.has_all(0) && replica.lag_ms(now_ms) <= Timer::CaughtUp.ms());
        let (ready, size) = (offers.len(), usize::from(size));
        let list: Vec<Voter> = self.own_entry(local).into_iter().chain(offers).take(size).collect();
        if list.len() == size && list[0].id == local.id() { Ok(list) } else { Err(ready) }
    }

    /// The next record of a primary that is to have `size` voters, and the reason for it. Call it with each tick.
    pub fn next_config(
        &mut self,
        now_ms: i64,
        size: u8,
        leader: &Leader,
        local: &LocalVoter,
        cx: &Context,
    ) -> Option<(ConfigEntry, String)> {
        let config = local.affiliation.config()?;
        let mark = std::mem::replace(&mut self.mark, leader.commit().unwrap_or(0)).min(self.mark);
        let with = |voters: Vec<Voter>, why: String| Some((ConfigEntry { voters, ..config.clone() }, why));
        let has_mark = |id, _: &Progress| leader.acknowledged(id).is_some_and(|last| last.offset >= mark);
        let mut offers = self.offers(local, &cx.node, has_mark);
        let own_entry = self.own_entry(local).filter(|_| cx.settings.quorum.votes);
        offers.splice(0..0, own_entry);
        let spare = offers.iter().find(|offer| !config.lists(offer.id));
        let is_gone = |voter: &Voter| {
            let successor = offers.iter().find(|offer| offer.address == voter.address).map(|offer| offer.id);
            // Another voter at its address shows only that the addresses have changed.
            let is_newcomer = |id: Id| !config.lists(id);
            let is_found = local.peers.is_at(voter.id, local.peers.locate(voter));
            let newcomer = successor.or(local.peers.id_at(&voter.address)).filter(|id| is_newcomer(*id));
            voter.id != local.id() && newcomer.is_some() && (!is_found || local.peers.locate(voter) == &voter.address)
        };
        if config.voters.is_empty() {
            let voters = self.first_list(now_ms, size.max(config.size), local, &cx.node).ok()?;
            return with(voters, "enough replicas have caught up".into());
        }
        let may_change = leader.may_change_list()
            || breaks(Mutant::QuorumChangesOverlap) && leader.commit().is_some()
            || breaks(Mutant::QuorumChangesBeforeOwnRecord) && leader.commit().is_none();
        if !may_change || config.is_closing() {
            return None;
        }
        if size != config.size {
            return Some((ConfigEntry { size, ..config.clone() }, format!("quorum-voters is now {size}")));
        }
        let has_moved =
            |offer: &&Voter| config.voters.iter().any(|old| old.id == offer.id && old.address != offer.address);
        if let Some(moved) = offers.iter().find(has_moved) {
            let voters = config.voters.iter().map(|old| if old.id == moved.id { moved } else { old });
            return with(voters.cloned().collect(), format!("{moved} has a new address"));
        }
        let is_up = |id| id == local.id() || leader.is_up(now_ms, id);
        let without = |gone: &Voter| {
            let voters = config.voters.iter().filter(|voter| voter.id != gone.id).cloned().collect();
            Some(ConfigEntry { voters, ..config.clone() })
                .filter(|rest| rest.voters.len() >= 2 && rest.has_majority(is_up))
        };
        let heard_ms = |id| leader.acknowledged(id).map_or(leader.since_ms(), |last| last.at_ms);
        let is_silent = |voter: &Voter| now_ms - heard_ms(voter.id) > cx.settings.replication.timeout_ms;
        let has_resigned = |voter: &Voter| {
            self.replicas(&cx.node).find(|(state, ..)| state.id == voter.id).is_some_and(|(state, ..)| !state.votes)
        };
        let (is_long, is_full) = (config.voters.len() > size.into(), config.voters.len() >= size.into());
        let reasons: [Removal; 5] = [
            (is_long || spare.is_some(), &is_gone, "its address has a new id"),
            (is_long || is_full && spare.is_some(), &is_silent, "it has been silent for repl-timeout"),
            (is_long || is_full && spare.is_some(), &has_resigned, "it no longer offers to vote"),
            (is_long, &|voter| !is_up(voter.id), "the list is too long, and it is down"),
            (is_long, &|_| true, "the list is too long"),
        ];
        for (_, applies, why) in reasons.into_iter().filter(|(is_due, ..)| *is_due) {
            let mut others = config.voters.iter().rev().filter(|voter| voter.id != local.id() && applies(voter));
            if let Some((mut rest, gone)) = others.find_map(|voter| Some((without(voter)?, voter))) {
                rest.voters.extend(spare.filter(|_| breaks(Mutant::QuorumSwapsVoter) && !is_long).cloned());
                return Some((rest, format!("{gone} is removed, since {why}")));
            }
        }
        let spare = spare.filter(|_| !is_full)?;
        with(
            config.voters.iter().chain([spare]).cloned().collect(),
            format!("{spare} is added, since it has caught up"),
        )
    }
}
