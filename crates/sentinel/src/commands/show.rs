//! Commands that show: the fields of instances, addresses, help.

use crate::api::Reply;
use crate::commands::named;
use crate::context::Context;
use crate::failover::state::Failover;
use crate::failover::{Failovers, election};
use crate::formats::info::Role;
use crate::formats::replies::{bulk, bulk_number};
use crate::links::Links;
use crate::view::instance::{Instance, InstanceId, Kind, Primary, Reconf, Replica};
use crate::view::peer::Peer;
use crate::view::reports::Reports;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

type Fields = Vec<(Reply, Reply)>;

fn field(fields: &mut Fields, name: &str, value: impl AsRef<str>) {
    fields.push((bulk(name), bulk(value.as_ref())));
}

fn number(fields: &mut Fields, name: &str, value: u64) {
    fields.push((bulk(name), bulk_number(value)));
}

/// The parts that these commands read.
pub(super) struct Listing<'a> {
    pub cx: &'a Context,
    pub links: &'a Links,
    pub failovers: &'a Failovers,
}

impl Listing<'_> {
    /// `ROLE`.
    pub fn role(&self) -> Reply {
        let names = self.cx.view.primaries().map(|id| bulk(&self.cx.view[id].name));
        Reply::Array(vec![bulk("sentinel"), Reply::Array(names.collect())])
    }

    pub fn primaries(&self) -> Reply {
        Reply::Array(self.cx.view.primaries().map(|id| self.instance(id)).collect())
    }

    pub fn replicas(&self, id: InstanceId) -> Reply {
        let view = &self.cx.view;
        let listed = view.primary(id).replicas.iter().filter(|replica| view.replica(**replica).announced);
        Reply::Array(listed.map(|replica| self.instance(*replica)).collect())
    }

    pub fn sentinels(&self, id: InstanceId) -> Reply {
        Reply::Array(self.cx.view.primary(id).sentinels.values().map(|peer| self.instance(*peer)).collect())
    }

    /// The fields of an instance, in Redis's order.
    pub fn instance(&self, id: InstanceId) -> Reply {
        let instance = &self.cx.view[id];
        let link = self.links.of(id);
        let since = |at: u64| self.cx.now.saturating_sub(at);
        let mut fields = Fields::new();
        let f = &mut fields;

        field(f, "name", &instance.name);
        field(f, "ip", self.cx.announced(&instance.addr));
        number(f, "port", u64::from(instance.addr.port));
        field(f, "runid", instance.run_id.as_deref().unwrap_or(""));
        field(f, "flags", self.flags(instance));
        number(f, "link-pending-commands", link.commands_pending() as u64);
        number(f, "link-refcount", link.users().len() as u64);
        if let Some(failover) = self.failovers.running(id) {
            field(f, "failover-state", failover.step().name());
        }

        number(f, "last-ping-sent", link.pings().pending_since().map_or(0, since));
        number(f, "last-ok-ping-reply", since(link.pings().last_good_reply()));
        number(f, "last-ping-reply", since(link.pings().last_reply()));
        if let Some(at) = instance.s_down.down_since() {
            number(f, "s-down-time", since(at));
        }
        if let Kind::Primary(primary) = &instance.kind
            && let Some(at) = primary.o_down.down_since()
        {
            number(f, "o-down-time", since(at));
        }
        number(f, "down-after-milliseconds", self.cx.options_of(id).down_after_ms);

        if let Some(reports) = instance.reports() {
            show_reports(f, reports, self.cx.now);
        }
        match &instance.kind {
            Kind::Primary(primary) => show_primary(f, primary),
            Kind::Replica(replica) => show_replica(f, replica),
            Kind::Sentinel(peer) => show_peer(f, peer, self.cx.now),
        }
        Reply::Map(fields)
    }

    fn flags(&self, instance: &Instance) -> String {
        let mut flags = Vec::new();
        let mut flag = |on: bool, name: &'static str| {
            if on {
                flags.push(name);
            }
        };
        let primary = match &instance.kind {
            Kind::Primary(primary) => Some(primary),
            Kind::Replica(_) | Kind::Sentinel(_) => None,
        };
        let own_failover = self.failovers.running(instance.id);
        let promoted = self.failovers.running(instance.owner).and_then(Failover::promoted);

        flag(instance.s_down.is_down(), "s_down");
        flag(primary.is_some_and(|primary| primary.o_down.is_down()), "o_down");
        flag(true, instance.type_name());
        flag(self.links.of(instance.id).disconnected(), "disconnected");
        flag(matches!(&instance.kind, Kind::Sentinel(peer) if peer.opinion.says_down()), "master_down");
        flag(own_failover.is_some(), "failover_in_progress");
        flag(promoted == Some(instance.id), "promoted");
        if let Kind::Replica(replica) = &instance.kind {
            flag(matches!(replica.reconf, Reconf::Sent(_)), "reconf_sent");
            flag(replica.reconf == Reconf::InProgress, "reconf_inprog");
            flag(replica.reconf == Reconf::Done, "reconf_done");
        }
        flag(own_failover.is_some_and(Failover::is_requested), "force_failover");
        flag(instance.script_kill_sent, "script_kill_sent");
        flag(primary.is_some_and(|primary| primary.rebooted_at.is_some()), "master_reboot");
        flags.join(",")
    }

    /// `GET-MASTER-ADDR-BY-NAME`.
    pub fn address(&self, name: &[u8]) -> Reply {
        let view = &self.cx.view;
        let Ok(id) = named(view, name) else { return Reply::NullArray };
        let addr = view.current_address(id);
        if self.links.of(id).is_stranger() && *addr == view[id].addr {
            // Clients do not check whom they reach, and their writes would go to another group.
            return Reply::NullArray;
        }
        Reply::Array(vec![bulk(&self.cx.announced(addr)), bulk_number(u64::from(addr.port))])
    }

    /// `INFO-CACHE`: the last INFO of these primaries and their replicas, each with its age.
    pub fn info_cache(&self, names: &[&[u8]]) -> Reply {
        let view = &self.cx.view;
        let mut ids: Vec<InstanceId> = names.iter().filter_map(|name| named(view, name).ok()).collect();
        ids.sort();
        ids.dedup();

        let cached = |server: &InstanceId| {
            let reports = view.reports(*server);
            let age = reports.at().map_or(0, |at| self.cx.now - at);
            Reply::Array(vec![Reply::Int(age as i64), reports.text.clone().map_or(Reply::Null, Reply::Bulk)])
        };
        let mut items = Vec::new();
        for id in &ids {
            items.push(bulk(&view[*id].name));
            items.push(Reply::Array(core::iter::once(id).chain(&view.primary(*id).replicas).map(cached).collect()));
        }
        Reply::Array(items)
    }

    /// `CKQUORUM`.
    pub fn quorum(&self, id: InstanceId) -> Reply {
        match election::check_quorum(&self.cx.view, id) {
            Ok(text) => Reply::Status(text.into_bytes()),
            Err(text) => Reply::Error(text.into_bytes()),
        }
    }
}

fn show_reports(f: &mut Fields, reports: &Reports, now: u64) {
    number(f, "info-refresh", reports.at().map_or(0, |at| now - at));
    field(f, "role-reported", if reports.role == Role::Primary { "master" } else { "slave" });
    number(f, "role-reported-time", now - reports.role_since);
}

fn show_peer(f: &mut Fields, peer: &Peer, now: u64) {
    let vote = peer.opinion.vote();
    number(f, "last-hello-message", now - peer.last_hello);
    field(f, "voted-leader", vote.leader.as_deref().unwrap_or("?"));
    number(f, "voted-leader-epoch", vote.epoch);
}

fn show_primary(f: &mut Fields, primary: &Primary) {
    number(f, "config-epoch", primary.config_epoch);
    number(f, "num-slaves", primary.replicas.len() as u64);
    number(f, "num-other-sentinels", primary.sentinels.len() as u64);
    number(f, "quorum", u64::from(primary.options.quorum));
    number(f, "failover-timeout", primary.options.failover_timeout_ms);
    number(f, "parallel-syncs", primary.options.parallel_syncs);
    if let Some(path) = &primary.options.notification_script {
        field(f, "notification-script", path);
    }
    if let Some(path) = &primary.options.client_reconfig_script {
        field(f, "client-reconfig-script", path);
    }
}

fn show_replica(f: &mut Fields, replica: &Replica) {
    number(f, "master-link-down-time", replica.link_down_ms);
    field(f, "master-link-status", if replica.link_up { "ok" } else { "err" });
    field(f, "master-host", replica.primary_host.as_deref().unwrap_or("?"));
    number(f, "master-port", u64::from(replica.primary_port));
    number(f, "slave-priority", replica.priority.unsigned_abs());
    number(f, "slave-repl-offset", replica.offset);
    number(f, "replica-announced", u64::from(replica.announced));
}

/// `SENTINEL HELP`.
pub(super) fn help() -> Reply {
    const LINES: &[&str] = &[
        "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "CKQUORUM <master-name>",
        "    Say whether enough Sentinels are reachable for the quorum and for a majority.",
        "CONFIG SET param value [param value ...]",
        "    Change options of this Sentinel.",
        "CONFIG GET <param> [param param param ...]",
        "    Show options of this Sentinel; patterns are allowed.",
        "DEBUG [<param> <value> ...]",
        "    Show or change periods and time limits, in milliseconds.",
        "FAILOVER <master-name> [COORDINATED]",
        "    Make a replica the master without asking other Sentinels to agree. With COORDINATED",
        "    the master hands over by itself.",
        "FLUSHCONFIG",
        "    Write the configuration file with the state of this Sentinel.",
        "GET-MASTER-ADDR-BY-NAME <master-name>",
        "    Show address and port of the master.",
        "INFO-CACHE <master-name>",
        "    Show the last INFO of the master and its replicas.",
        "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
        "    For other Sentinels: is this master down, and who gets the vote?",
        "MASTER <master-name>",
        "    Show a master.",
        "MASTERS",
        "    Show all masters.",
        "MONITOR <name> <ip> <port> <quorum>",
        "    Watch another master.",
        "MYID",
        "    Show the ID of this Sentinel.",
        "PENDING-SCRIPTS",
        "    Show scripts that run or wait.",
        "REMOVE <master-name>",
        "    Stop watching a master.",
        "REPLICAS <master-name>",
        "    Show the replicas of a master.",
        "RESET <pattern>",
        "    Forget replicas and Sentinels of the masters whose names match.",
        "SENTINELS <master-name>",
        "    Show the other Sentinels of a master.",
        "SET <master-name> <option> <value> [<option> <value> ...]",
        "    Change options of a master.",
        "SIMULATE-FAILURE (CRASH-AFTER-ELECTION|CRASH-AFTER-PROMOTION|HELP) [(CRASH-AFTER-ELECTION|CRASH-AFTER-PROMOTION|HELP) ...]",
        "    Crash at such a moment, for tests.",
        "HELP",
        "    Print this help.",
    ];
    Reply::Array(LINES.iter().map(|line| Reply::Status(line.as_bytes().to_vec())).collect())
}
