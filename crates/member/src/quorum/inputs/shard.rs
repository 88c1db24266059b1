//! What the cluster asks of a group that is one of its shards. The rules of the group stay as they are.

use crate::api::{HostPort, Now};
use crate::context::Context;
use crate::quorum::api::{CommandError, ShardOrder};
use crate::quorum::election::campaign::Order;
use crate::quorum::formats::record::Record;
use crate::quorum::role::{Intent, Role, RoleState};
use crate::quorum::state::identity::FORCE_EPOCHS;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use repl::{ClusterOrder, FailoverRequest};

/// A server's place in the group of its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardRole {
    /// The server is not the primary.
    Follows,
    /// The server has won or founded this epoch.
    Leads {
        /// The group's epoch.
        epoch: u64,
        /// The number of its last slot ownership that is committed, or 0.
        committed: u64,
    },
}

/// Rule 63: logs once that the server has missed the conversion.
#[derive(Debug, Default)]
pub(crate) struct ConversionNotice {
    is_logged: bool,
}

impl ConversionNotice {
    pub fn tick(&mut self, local: &LocalVoter, cx: &mut Context) {
        let is_unconverted = local.is_unconverted(cx);
        if is_unconverted && !self.is_logged {
            cx.warn(format!("Commit quorum: {}", CommandError::Unconverted));
        }
        self.is_logged = is_unconverted;
    }
}

pub(crate) fn seat_of(role_state: &RoleState) -> Option<ShardRole> {
    Some(match (&role_state.role, role_state.local.affiliation.record()) {
        _ if !role_state.is_bound() => return None,
        (Role::Leader(leader), Some(record)) => {
            ShardRole::Leads { epoch: record.epoch, committed: leader.committed_ownership() }
        }
        (Role::Leader(_) | Role::Follower(..), _) => ShardRole::Follows,
    })
}

/// Rule 22: slot ownerships with an epoch below this value predate a `FORCE` that the server has heard of.
pub(crate) fn forced_since(role_state: &RoleState) -> u64 {
    role_state.local.identity.highest_epoch().saturating_sub(FORCE_EPOCHS / 2)
}

/// Whether the server has started in a group of which it has no voter file.
pub(crate) fn lacks_voter_file(role_state: &RoleState) -> bool {
    let local = &role_state.local;
    local.affiliation.group().is_some_and(|group| local.identity.has_no_file_of(group))
}

/// Whether the server obeys an order of the cluster bus. A voter finds its primary by the group's rules. Other members must obey: they get
/// no probes, and would keep following a primary that has become a replica.
pub(crate) fn obeys(role_state: &RoleState, order: &ClusterOrder) -> bool {
    match order {
        ClusterOrder::Follow { .. } => {
            !role_state.local.is_listed() && !role_state.leads() && !role_state.is_campaigning()
        }
        ClusterOrder::Promote => !role_state.is_bound(),
        ClusterOrder::Enable | ClusterOrder::Pause(_) => true,
    }
}

/// Notes an order of the cluster bus that the server obeys.
pub(crate) fn note_order(role_state: &mut RoleState, order: &ClusterOrder) {
    if let ClusterOrder::Follow { keeps_history: true, .. } = order
        && let Role::Follower(follower, _) = &mut role_state.role
    {
        follower.note_bus_choice();
    }
}

pub(crate) fn carry_out(role_state: &mut RoleState, now: Now, order: ShardOrder, cx: &mut Context) {
    match order {
        ShardOrder::Record { epoch, number, ownership } => {
            let record =
                role_state.local.affiliation.record().filter(|record| record.epoch == epoch && !record.is_closing());
            if let (Role::Leader(leader), Some(record)) = (&mut role_state.role, record) {
                leader.append(
                    now.fresh(),
                    Record { ownership: Some(ownership.into()), ..record.abridged() },
                    &mut role_state.local,
                    cx,
                );
                leader.note_ownership(number);
            }
        }
        ShardOrder::Campaign => {
            if let Err(error) = role_state.campaign(now, None, cx) {
                cx.warn(format!("Commit quorum: no candidate, since {error}"));
            }
        }
        ShardOrder::Verdict { epoch, age_ms } => {
            let local = &role_state.local;
            let is_fit = local.is_listed() && local.has_data(cx) && cx.settings.quorum.priority > 0;
            if let Role::Follower(_, election) = &mut role_state.role
                && is_fit
                && local.identity.highest_epoch() == epoch
                && !is_verdict_on_busy_primary(now, age_ms as i64, local)
            {
                election.order(now.fresh(), now.round(), Order::Verdict, local, cx);
            }
        }
        ShardOrder::HandOver { to, timeout_ms } => {
            let target = to.map(|(hosts, port)| (host_of_replica(&hosts, port, cx), port));
            hand_over(now, target, timeout_ms, cx);
        }
        ShardOrder::PassOn { timeout_ms } => hand_over(now, next_voter(role_state, now, cx), timeout_ms, cx),
        ShardOrder::Leave { founds_anew } => {
            let size = role_state.size;
            role_state.obey(now, cx);
            role_state.leave("this node has been taken out of its shard", cx);

            // The files have the group's record. Anything that was appended to them would pass for the group's data.
            cx.node.drop_link(now.ms, None);
            cx.node.data_differs(now.ms);

            if founds_anew && size > 0 {
                role_state.size = size;
                role_state.intent = Intent::AwaitGroup;
            }
        }
    }
}

/// Rule 32: whether the primary was marked as failed only because it was busy. A busy primary answers no ping of the bus, and the mark
/// outlasts the slow command.
fn is_verdict_on_busy_primary(now: Now, age_ms: i64, local: &LocalVoter) -> bool {
    if breaks(Mutant::QuorumObeysVerdictOnBusyPrimary) {
        return false;
    }
    age_ms < Timer::Busy.ms() && local.silence.was_busy_since(now.fresh() + -(age_ms + Timer::PrimaryAlive.ms()))
}

fn hand_over(now: Now, target: Option<HostPort>, timeout_ms: u64, cx: &mut Context) {
    let target = target.map(|(host, port)| (host, i64::from(port)));
    let request = FailoverRequest { target, timeout_ms: Some(timeout_ms as i64), force: false };
    if let Err(error) = cx.node.request_failover(now.ms, request) {
        cx.warn(format!("Commit quorum: the role is not handed over: {error}. CLUSTER FAILOVER FORCE is safe here"));
    }
}

/// The first voter after this primary in the list that is up and has a priority, and if possible is fit. The list
/// wraps around.
fn next_voter(role_state: &RoleState, now: Now, cx: &Context) -> Option<HostPort> {
    let (Role::Leader(leader), local) = (&role_state.role, &role_state.local) else { return None };
    let (voters, replicas) = (&local.affiliation.record()?.voters, cx.node.replicas());
    let own_place = voters.iter().position(|voter| voter.id == local.id())?;
    let mut others = Vec::from_iter(voters[own_place + 1..].iter().chain(&voters[..own_place]));
    others.sort_by_key(|voter| local.is_unfit(voter));

    for voter in others {
        let mut contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
        let contact = contacts.find(|contact| (contact.ip(), contact.port) == (&voter.address.0, voter.address.1));
        let has_priority = contact.is_some_and(|contact| contact.priority() > 0);
        if has_priority && leader.is_up(now.fresh(), voter.id) && !local.peers.has_lost(voter) {
            return Some(voter.address.clone());
        }
    }
    None
}

/// The host under which the primary knows a replica. A replica may announce a different address to its primary than on the bus. Its port
/// then identifies it, unless another replica has the same port.
fn host_of_replica(hosts: &[String], port: u16, cx: &Context) -> String {
    let replicas = cx.node.replicas();
    let contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    let at_port = contacts.filter(|contact| contact.port == port);
    let at_port: Vec<_> = at_port.map(|contact| Hosts { announced: contact.ip(), seen: &contact.seen_ip }).collect();
    choose_host(hosts, &at_port).unwrap_or_default().into()
}

/// The host that a replica has told its primary, and the one that its connection comes from.
struct Hosts<'a> {
    announced: &'a str,
    seen: &'a str,
}

/// The announced host of the replica that has one of the hosts of the bus. The connections of several replicas may come
/// from one address, which then identifies none of them.
fn choose_host<'a>(on_bus: &[String], replicas: &[Hosts<'a>]) -> Option<&'a str> {
    let is_named = |host: &str| on_bus.iter().any(|own| own == host);
    if let Some(replica) = replicas.iter().find(|replica| is_named(replica.announced)) {
        return Some(replica.announced);
    }

    let seen_there: Vec<_> = replicas.iter().filter(|replica| is_named(replica.seen)).collect();
    match (&seen_there[..], replicas) {
        (&[only], _) | (_, [only]) => Some(only.announced),
        (_, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handover_goes_to_the_replica_that_has_asked_even_if_others_connect_from_its_address() {
        for (replicas, expected) in [
            (&[("b", "a"), ("a", "a")][..], Some("a")),
            (&[("b", "b"), ("name", "a")], Some("name")),
            (&[("b", "a"), ("c", "a")], None),
            (&[("name", "gateway")], Some("name")),
            (&[("b", "b"), ("c", "c")], None),
        ] {
            let hosts: Vec<_> = replicas.iter().map(|&(announced, seen)| Hosts { announced, seen }).collect();
            assert_eq!(choose_host(&["a".into()], &hosts), expected, "{replicas:?}");
        }
    }
}
