//! Which group and which machine the operator means, and the repair that precedes each step. No I/O.

use super::decision::{Decision, Order, Request, wait};
use super::error::Error;
use super::pending::Pending;
use super::silence;
use super::words::{cause, name};
use crate::init::machines;
use client::admin_folder::address_of;
use client::group::{Named, Picture};
use client::health::Release;
use client::listing::Address;
use client::server::Server;
use client::topology::Node;
use std::collections::BTreeSet;

/// Waits for an answer from a server that belongs to the group.
pub fn has_group(group: &Picture, named: &Named) -> Decision<()> {
    let nodes = &group.topology().nodes;
    let failure = |node: &Node| Some(cause(&node.address, node.report.as_ref().err()?));
    let failures: Vec<String> = nodes.iter().filter_map(failure).collect();
    let lacks_data = |text: &str| {
        // The operator must not give up data that a stopped or loading server may still have.
        let loading = group.topology().servers().filter(|seen| seen.server.is_starting());
        let mut doubts = failures.clone();
        doubts.extend(loading.map(|seen| format!("{} is loading its data", name(&seen.node.address))));
        if doubts.is_empty() {
            return wait(text);
        }
        wait(format!("{text}. These servers may still have it:\n  {}", doubts.join(".\n  ")))
    };

    if group.topology().is_cluster() && group.shard().is_none() {
        return Err(Error::Cluster.into());
    }
    if group.id().is_some() {
        return Ok(());
    }
    if failures.len() == nodes.len() {
        let pending = Pending::new(failures.join(".\n  ")).awaiting(group.topology().silent());
        return Err(pending.because("no server answers").into());
    }
    hear_holders(group, named)?;

    let quorum = match named {
        Named::Listed(quorum) => quorum,
        Named::Member(address) => return wait(format!("{} is in no commit quorum", name(address))),
    };
    if runs_in_pods(group) {
        return wait("no running pod has a group. rekindle group shows what the pods wait for");
    }
    if quorum.id.is_none() {
        return Err(Error::NotFounded(quorum.group_name.clone()).into());
    }

    match quorum.shard {
        None => lacks_data(
            "no running server has the group's data. Start a machine that has it. If all disks are lost, \
             run rekindle group found and restore a backup",
        ),
        Some(shard) => lacks_data(&format!(
            "no running server has the shard's data. Start a machine that has it. If all its disks are lost, run \
             rekindle group found --empty-shard {shard} and restore a backup"
        )),
    }
}

/// The Helm chart's admin folder never records the founding.
fn runs_in_pods(group: &Picture) -> bool {
    group.shard().is_none() && Release::of(group.topology()).is_some()
}

/// Waits for the silent servers that may have the group's data. Call it if no answering server has that data.
pub fn hear_holders(group: &Picture, named: &Named) -> Decision<()> {
    let topology = group.topology();
    let silent = match named {
        Named::Listed(quorum) if quorum.id.is_none() && !runs_in_pods(group) => Vec::new(),
        Named::Listed(_) => silence::possible_holders(group),
        Named::Member(address) => topology.silent_among(std::slice::from_ref(address)),
    };
    let Some(pending) = Pending::silence(topology, silent) else { return Ok(()) };

    let whole = group.shard().map_or("the group".into(), |shard| format!("shard {shard}"));
    Err(pending.because(&format!("it is unknown whether {whole} still has its data")).into())
}

/// What the operator can do about a group without a primary. `recover` is named only where it would not refuse.
pub fn advice_without_primary(group: &Picture) -> &'static str {
    let is_loading = group.topology().servers().any(|seen| seen.server.is_starting());
    if group.hidden_leader().is_some() || is_loading || group.can_elect() && group.leader().is_none() {
        "rekindle group shows what the group waits for."
    } else {
        "Start the servers that are down. If a majority of the voters is lost for good: rekindle group recover HOST"
    }
}

/// The machine among `candidates` that the operator means. The port may be left out if the host has only one machine.
pub fn machine(group: &Picture, host: &str, candidates: &[Address]) -> Result<Address, Error> {
    let machine = machines::parse_one(host)?;
    let typed = group.announced(&address_of(&machine));
    let has_host = |address: &&Address| address.host.eq_ignore_ascii_case(&typed.host);
    let on_host: Vec<&Address> = candidates.iter().filter(has_host).collect::<BTreeSet<_>>().into_iter().collect();
    match (on_host.iter().find(|address| address.port == typed.port), &on_host[..]) {
        (Some(address), _) => Ok((*address).clone()),
        (None, [only]) if !host.ends_with(&format!(":{}", machine.port())) => Ok((*only).clone()),
        (None, _) if group.removed().contains(&typed) => Err(Error::Removed(machine)),
        (None, _) => Err(Error::Unknown { machine, known: group.machines() }),
    }
}

/// Refuses a server that does not run from its own machine's folder. In a group without an admin folder, a server needs
/// no folder.
pub fn check_folder(address: &Address, server: &Server, has_admin_folder: bool) -> Result<(), Error> {
    match &server.machine {
        None if has_admin_folder && server.quorum.is_none() => Err(Error::NoFolder(address.clone())),
        Some(owner) if *owner != name(address) => Err(Error::OtherFolder(address.clone(), owner.clone())),
        Some(_) | None => Ok(()),
    }
}

/// After a handover, a spare can remain a replica of the former primary, and then cannot become a voter. This points
/// such a spare at the new primary, if `directly` lists the spare. In a group with sites, each member finds its source
/// by itself.
pub fn unchain(group: &Picture, directly: &BTreeSet<Address>) -> Decision<()> {
    let is_left_behind = |address: &Address| {
        let takes_replicaof = group.server(address).is_some_and(|server| !server.is_clustered);
        takes_replicaof
            && directly.contains(address)
            && group.is_chained(address)
            && !group.votes(address)
            && !group.is_standby(address)
    };
    let spare = group.machines().into_iter().find(is_left_behind).and_then(|address| group.node(&address));
    let Some((spare, primary)) = spare.zip(group.primary()).filter(|_| group.residents().is_empty()) else {
        return Ok(());
    };
    let request = Request::about(spare, "replicaof", &[], &group.announced(&primary.node.address), &[]);
    Err(Order::new(request, format!("{} still replicates from another replica", name(&spare.address))).into())
}
