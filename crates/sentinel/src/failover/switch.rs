//! Giving a primary its new address in the view. Its replicas are then the other known ones, and the old primary.

use crate::api::LogLevel;
use crate::context::Context;
use crate::formats::addr::Addr;
use crate::formats::info::Role;
use crate::links::{Links, roster};
use crate::view::data_loss::DataLossCheck;
use crate::view::instance::{Deposed, Instance, InstanceId, Membership};
use crate::view::reports::Reports;
use crate::view::verdict::Verdict;
use alloc::string::String;
use alloc::vec::Vec;

/// What is remembered of a future replica.
struct KeptReplica {
    addr: Addr,
    deposed: Option<Deposed>,
    missed_failover: bool,
}

/// What is remembered of the new primary, so that a restart around the switch is noticed.
struct KeptSuccessor {
    run_id: Option<String>,
    reports: Reports,
    data_loss: DataLossCheck,
}

/// All that outlasts a switch.
pub(super) struct Switch {
    id: InstanceId,
    to: Addr,
    replicas: Vec<KeptReplica>,
    successor: Option<KeptSuccessor>,
    membership: Membership,
}

impl Switch {
    pub fn prepare(cx: &Context, links: &Links, id: InstanceId, to: Addr) -> Self {
        let keep = |server: &Instance, deposed: Option<Deposed>| KeptReplica {
            addr: server.addr.clone(),
            deposed,
            missed_failover: server.s_down.is_down() || links.of(server.id).disconnected(),
        };
        let old = &cx.view[id];
        let mut replicas = Vec::new();
        for replica in old.primary().replicas.iter().map(|replica| &cx.view[*replica]) {
            if !replica.addr.same(&to) {
                replicas.push(keep(replica, replica.replica().deposed.clone()));
            }
        }
        if !old.addr.same(&to) {
            replicas.push(keep(old, Some(Deposed::of(old))));
        }

        // A report from before the promotion names the old primary's history, in which others may rightly be further.
        let promoted = cx.view.find_replica(id, &to).filter(|replica| cx.view.reports(*replica).role == Role::Primary);
        let successor = promoted.map(|promoted| KeptSuccessor {
            run_id: cx.view[promoted].run_id.clone(),
            reports: cx.view.reports(promoted).history_only(cx.now),
            data_loss: cx.view.replica(promoted).data_loss.clone(),
        });

        Self { id, to, replicas, successor, membership: old.primary().membership.clone() }
    }

    pub fn apply(self, cx: &mut Context, links: &mut Links) {
        roster::remove_replicas(cx, links, self.id);
        forget_server(cx, links, self.id);

        let instance = &mut cx.view[self.id];
        instance.addr = self.to;
        instance.s_down = Verdict::default();
        instance.primary_mut().o_down = Verdict::default();
        instance.primary_mut().membership = self.membership;
        if let Some(successor) = self.successor {
            instance.run_id = successor.run_id;
            instance.primary_mut().reports = successor.reports;
            instance.primary_mut().data_loss = successor.data_loss;
        }

        for kept in self.replicas {
            let Some(replica) = roster::add_replica(cx, links, self.id, kept.addr) else { continue };
            let state = cx.view.replica_mut(replica);
            state.deposed = kept.deposed;
            state.missed_failover = kept.missed_failover;
            cx.emit(LogLevel::Notice, "+slave", replica);
        }
        cx.saving.changed();
    }
}

/// Forgets what this sentinel and its peers have learnt of the server at a primary's address, and connects anew.
pub(super) fn forget_server(cx: &mut Context, links: &mut Links, id: InstanceId) {
    for peer in cx.view.sentinels_of(id) {
        cx.view.peer_mut(peer).opinion.forget_primary();
    }

    let instance = &mut cx.view[id];
    instance.s_down.come_up();
    instance.script_kill_sent = false;
    instance.run_id = None;
    instance.hello_at = cx.now;
    instance.primary_mut().reset(cx.now);
    links.reset(cx, id);
}
