//! Taking a server's `INFO` into the view, and passing it to the failover and the repairs.

use crate::api::{LogLevel, Reply};
use crate::context::Context;
use crate::context::names::Lookup;
use crate::failover::state::{Failover, FailoverStep, HandOver};
use crate::failover::{Failovers, repointing};
use crate::formats::info::{InfoReport, Role};
use crate::judgement::{Watched, down};
use crate::limits::INFO_BYTES_MAX;
use crate::links::{Links, roster};
use crate::repair::{Repairs, confirmation};
use crate::view::instance::{InstanceId, Kind};
use alloc::format;
use alloc::string::String;

/// Takes a reply to the transaction that changes a server's role. Its `SLAVEOF` has the first result.
///
/// A server that is busy or loading refuses the whole transaction, which says nothing about its fitness.
pub(crate) fn handle_role_change(cx: &mut Context, id: InstanceId, reply: &Reply) {
    if let Reply::Array(results) = reply
        && let Some(Reply::Error(_)) = results.first()
        && let Kind::Primary(primary) = &mut cx.view[id].kind
    {
        primary.has_refused_role = true;
    }
}

/// The parts that one server's reply to INFO concerns.
pub(crate) struct Intake<'a> {
    pub cx: &'a mut Context,
    pub links: &'a mut Links,
    pub failovers: &'a mut Failovers,
    pub repairs: &'a mut Repairs,
    /// The server.
    pub id: InstanceId,
}

impl Intake<'_> {
    /// Takes the reply. In TILT, this sentinel may not act on it.
    pub fn take(mut self, reply: Reply, may_act: bool) {
        let id = self.id;
        let now = self.cx.now;
        let Some(instance) = self.cx.view.get_mut(id) else { return };
        let owner = instance.owner;
        let Some(reports) = instance.reports_mut() else { return };

        let Reply::Bulk(mut text) = reply else {
            // The server may be loading, or the password may be wrong.
            reports.requests.refused(now);
            return self.cx.touch(id);
        };
        text.truncate(INFO_BYTES_MAX);
        let report = InfoReport::parse(&text);
        let needs_hello = report.remembers && !reports.greeted;
        let earlier_replid = reports.take(text, &report, now);
        if needs_hello {
            // Until the server knows this sentinel, it cannot tell it of a handover.
            instance.hello_at = now;
        }

        self.note_run_id(&report, earlier_replid);
        if id == owner {
            self.note_primary(&report);
        } else {
            self.note_replica(&report);
        }
        self.note_role(report.role);
        if may_act {
            self.act(report.role);
        }

        self.cx.touch(id);
        self.cx.touch(owner);
    }

    /// Notices a restart. The process before it had `earlier_replid`.
    fn note_run_id(&mut self, report: &InfoReport, earlier_replid: Option<String>) {
        let now = self.cx.now;
        let instance = &mut self.cx.view[self.id];
        if report.run_id.is_none() || instance.run_id == report.run_id {
            return;
        }

        let known = core::mem::replace(&mut instance.run_id, report.run_id.clone());
        if known.is_none() {
            if let Kind::Primary(primary) = &mut instance.kind
                && !primary.replicas.is_empty()
            {
                primary.data_loss.first_seen();
            }
            return;
        }

        let gone_at = self.links.of(self.id).pings().alive_at();
        match &mut instance.kind {
            Kind::Primary(primary) => {
                primary.reports.restarted_at = Some(now);
                primary.has_refused_role = false;
                primary.data_loss.restarted(earlier_replid, gone_at, now);
                if primary.options.reboot_down_after_ms != 0 {
                    primary.rebooted_at = Some(now);
                }
            }
            Kind::Replica(replica) => {
                replica.reports.restarted_at = Some(now);
                if replica.reports.role == Role::Primary {
                    replica.data_loss.restarted(earlier_replid, gone_at, now);
                }
            }
            Kind::Sentinel(_) => unreachable!("only data servers are asked for INFO"),
        }
        self.cx.emit(LogLevel::Notice, "+reboot", self.id);
    }

    fn note_primary(&mut self, report: &InfoReport) {
        let id = self.id;
        let primary = self.cx.view.primary_mut(id);
        primary.membership.note(report);
        let has_stepped_down = report.role == Role::Replica && primary.reports.role != Role::Replica;
        let has_loaded = primary.data_loss.judge(report, self.cx.now);

        // Only the replicas can tell who was elected instead, or whether the primary has lost data.
        if has_loaded || (has_stepped_down && Watched::of(self.cx, self.links, id).has_commit_quorum()) {
            self.cx.want_info_of_replicas(id);
        }

        self.learn_replicas(report);
        self.learn_successor(report);
        self.failovers.leader(self.cx, self.links, id).note_report(report);
        self.note_whom_it_follows(report);

        // The primary has just reported, so a replica that claims its role can be repaired at its next report.
        for replica in self.cx.view.primary(id).replicas.clone() {
            if self.cx.view.reports(replica).role == Role::Primary {
                self.cx.want_info(replica);
            }
        }
    }

    /// A sentinel finds replicas in their primary's list.
    fn learn_replicas(&mut self, report: &InfoReport) {
        for (host, port) in &report.replicas {
            self.learn_server(host, *port);
        }
    }

    /// A sentinel that starts from an outdated file may watch a former primary. If that server follows the choice of
    /// earlier sentinels, this one watches their choice too, and then fails over to it as after a handover.
    ///
    /// Only a server that a failover has demoted reports that choice. Files that name a standby announce a planned move.
    /// The sentinel does not follow to any other server. That may be another group's primary, which a repair would
    /// later wipe. An operator who names a replica by a command may be about to promote it.
    fn learn_successor(&mut self, report: &InfoReport) {
        let instance = &self.cx.view[self.id];
        let is_chosen = report.primary_name.as_ref() == Some(&instance.name);
        let Some((host, port)) = report.primary_host.as_ref().zip(report.primary_port) else { return };
        if is_chosen && !instance.primary().is_named_by_command && !self.cx.names.is_at(&instance.addr, host, port) {
            self.learn_server(host, port);
        }
    }

    fn learn_server(&mut self, host: &str, port: u16) {
        let Ok(addr) = self.cx.address(host, port) else {
            return self.cx.log_refusal(format!("a replica with an impossible address: {host:?}"));
        };
        if addr.ip.is_none() && self.cx.look_up(host) == Lookup::Asked {
            // Two names may mean one server, so the replica is added only when its address is known.
            self.cx.names.add_waiting(self.id);
            return;
        }

        if let Some(replica) = roster::add_replica(self.cx, self.links, self.id, addr) {
            self.cx.emit(LogLevel::Notice, "+slave", replica);
            self.cx.saving.changed();
        }
    }

    /// A primary that says it is a replica has handed over by itself, or has had that order from somebody else.
    fn note_whom_it_follows(&mut self, report: &InfoReport) {
        let primary = self.cx.view.primary_mut(self.id);
        let is_replica = report.role == Role::Replica;
        primary.follows = if is_replica { report.primary_host.clone().zip(report.primary_port) } else { None };
        primary.link_down_ms = report.link_down_ms;
        primary.link_up = report.link_up == Some(true);
        if !is_replica || primary.link_up {
            primary.has_refused_role = false;
        }

        // A handover shows only in the reports of both servers.
        if let Some(replica) = Watched::of(self.cx, self.links, self.id).followed_replica()
            && self.cx.view.reports(replica).role != Role::Primary
        {
            self.cx.want_info(replica);
        }
    }

    fn note_replica(&mut self, report: &InfoReport) {
        self.cx.view.replica_mut(self.id).note(report, self.cx.now);
        if report.role == Role::Replica {
            down::announce_return(self.cx, self.id);
        }
    }

    fn note_role(&mut self, role: Role) {
        let now = self.cx.now;
        let instance = &mut self.cx.view[self.id];
        let reports = instance.reports_mut().expect("only data servers are asked for INFO");
        if reports.role == role || role == Role::Unknown {
            return;
        }

        reports.role = role;
        reports.role_since = now;
        if let (Kind::Replica(replica), Role::Replica) = (&mut instance.kind, role) {
            replica.conf_changed_at = now;
        }

        let owner = instance.owner;
        let expected = if instance.is_primary() { Role::Primary } else { Role::Replica };
        if role == Role::Primary && expected == Role::Replica {
            // The primary may have handed over to this server, and its last report may be ten seconds old.
            self.cx.want_info(owner);
        }

        let event = if role == expected { "+role-change" } else { "-role-change" };
        let word = if role == Role::Primary { "master" } else { "slave" };
        self.cx.emit_detail(LogLevel::Verbose, event, self.id, &format!("new reported role is {word}"));
    }

    fn act(&mut self, role: Role) {
        let id = self.id;
        let owner = self.cx.view[id].owner;
        // A primary that says it is a replica is not repaired. It counts as down after a while.
        if id == owner {
            return confirmation::confirm_primary(self.cx, self.links, self.failovers, id);
        }

        let running = self.failovers.running(owner);
        let step = running.and_then(|failover| failover.step_for(id));
        let is_awaited =
            matches!(step, Some(FailoverStep::WaitPromotion | FailoverStep::HandOver(HandOver::Switching)));
        match role {
            Role::Primary if is_awaited => self.failovers.leader(self.cx, self.links, owner).handle_promoted(),
            Role::Primary => self.repairs.demote_if_stale(self.cx, self.links, self.failovers, id),
            Role::Replica => {
                if let Some(promoted) = running.and_then(Failover::promoted) {
                    repointing::note_progress(self.cx, id, promoted);
                }
                self.repairs.repoint_if_wrong(self.cx, self.links, self.failovers, id);
            }
            Role::Unknown => {}
        }
    }
}
