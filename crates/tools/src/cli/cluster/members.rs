//! `add-node`, `del-node`, and the subcommands that go to every node: `call` and `set-timeout`.

use super::group::{BUS_HINT, Group};
use super::node::{Link, Node};
use super::{Failure, Result, check, complaint, quorum};
use crate::cli::format::{self, Delimiters, Style};
use crate::cli::options::Options;
use client::listing::{Address, Line};
use resp::Value;

pub fn add_node(options: &Options, address: &Address, entry: &Address) -> Result {
    println!(">>> Adding node {address} to cluster {entry}");
    let mut group = Group::load(options, entry)?;
    check::require_health(&mut group)?;
    let primary = match (options.manager.as_replica, &options.manager.primary_id) {
        (false, None) => None,
        (false, Some(_)) => return Err(complaint("--cluster-master-id needs --cluster-slave")),
        (true, Some(id)) => {
            let found = group.find(id).filter(|at| group.nodes[*at].own.is_primary());
            Some(found.ok_or_else(|| Failure::Finding(format!("[ERR] No such master ID {id}")))?)
        }
        (true, None) => {
            let primary = group.least_replicated(None)?;
            println!("Automatically selected master {}", group.nodes[primary].address());
            Some(primary)
        }
    };
    let mut node = Node::open_empty(options, address)?;
    // A replica gets the functions from its primary.
    if primary.is_none() {
        copy_functions(&mut group.nodes[0], &mut node)?;
        quorum::found(&mut node)?;
    }
    println!(">>> Send CLUSTER MEET to node {address} to make it join the cluster.");
    node.link.run(&group.nodes[0].meeting(options.prefer)?)?;
    group.nodes.push(node);
    println!("Waiting for the cluster to join");
    // No command shows the nodes that are banned.
    group.wait_for_agreement_with(&format!(
        "If {address} was removed from this cluster, they ignore it for cluster-blacklist-ttl (60 seconds), unless CLUSTER RESET HARD gives it a new ID before it is added. {BUS_HINT}"
    ))?;
    if let Some(primary) = primary {
        println!(">>> Configure node as replica of {}.", group.nodes[primary].address());
        group.replicate(group.nodes.len() - 1, primary)?;
    }
    println!("[OK] New node added correctly.");
    Ok(())
}

fn copy_functions(from: &mut Node, to: &mut Node) -> Result {
    println!(">>> Getting functions from cluster");
    let dump = from.link.run("FUNCTION DUMP")?;
    println!(">>> Send FUNCTION LIST to {} to verify there is no functions in it", to.address());
    if !to.link.list("FUNCTION LIST")?.is_empty() {
        return Err(Failure::Finding(
            ">>> New node already contains functions and can not be added to the cluster. Use FUNCTION FLUSH and try again.".into(),
        ));
    }
    // An older server refuses the dump of a newer one, even if it is empty.
    if !from.link.list("FUNCTION LIST")?.is_empty() {
        println!(">>> Send FUNCTION RESTORE to {}", to.address());
        to.link.call(&[b"FUNCTION", b"RESTORE", dump.as_bytes().unwrap_or_default()])?;
    }
    Ok(())
}

pub fn del_node(options: &Options, entry: &Address, id: &str) -> Result {
    println!(">>> Removing node {id} from cluster {entry}");
    let mut group = Group::load(options, entry)?;
    let Some(leaving) = group.find(id) else {
        let at = group.absent.iter().position(|line| line.id.eq_ignore_ascii_case(id));
        let dead = group.absent.remove(at.ok_or_else(|| Failure::Finding(format!("[ERR] No such node ID {id}")))?);
        return del_dead_node(&mut group, &dead);
    };
    require_other_copy(&group, leaving)?;
    quorum::require_majority_without(&mut group, leaving)?;
    let node = &mut group.nodes[leaving];
    // A primary with keys would refuse the reset, after all others have forgotten it.
    if !node.own.slots.is_empty() || (node.own.is_primary() && !node.used_databases()?.is_empty()) {
        let address = node.address();
        return Err(Failure::Finding(format!("[ERR] Node {address} is not empty! Reshard data away and try again.")));
    }
    println!(">>> Sending CLUSTER FORGET messages to the cluster...");
    for replica in group.replicas_of(leaving) {
        let primary = group.least_replicated(Some(leaving))?;
        println!(">>> {} as replica of {}", group.nodes[replica].address(), group.nodes[primary].address());
        group.replicate(replica, primary)?;
    }
    let mut node = group.nodes.remove(leaving);
    forget(&mut group, &node.own.id)?;
    println!(">>> Sending CLUSTER RESET SOFT to the deleted node.");
    node.link.run("CLUSTER RESET SOFT")?;
    require_forgotten(&group, &node.own.id)
}

/// The reset empties a replica, which may have the last copy of its shard's keys.
fn require_other_copy(group: &Group, leaving: usize) -> Result {
    let node = &group.nodes[leaving];
    let is_its_primary = |line: &&Line| node.own.primary.as_ref() == Some(&line.id) && !line.slots.is_empty();
    let Some(primary) = group.absent.iter().find(is_its_primary) else { return Ok(()) };
    if group.nodes.iter().filter(|other| other.own.primary == node.own.primary).count() > 1 {
        return Ok(());
    }

    Err(Failure::Finding(format!(
        "[ERR] Node {} may have the only copy of {} slots, since their primary {} does not answer. Let it take over with CLUSTER FAILOVER FORCE, or give up their data with fix --cluster-fix-with-unreachable-masters.",
        node.address(),
        primary.slots.len(),
        primary.address
    )))
}

fn del_dead_node(group: &mut Group, dead: &Line) -> Result {
    let Line { id, address, .. } = dead;
    // A node that refuses the login is alive, and would keep its data and its view of the cluster.
    if !dead.has_flag("noaddr") && !address.host.is_empty() {
        let answer =
            Link::open(group.options, &group.options.target, address).and_then(|mut link| link.run("CLUSTER NODES"));
        if let Err(Failure::Refused { by, error }) = answer
            && ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|code| error.starts_with(code))
        {
            return Err(Failure::Refused { by, error });
        }
    }
    if group.nodes.iter().any(|node| node.owners().contains_key(id.as_str())) {
        return Err(Failure::Finding(format!(
            "[ERR] Node {address} does not answer, and still owns slots. Let a replica take over with CLUSTER FAILOVER FORCE, or give up their data with fix --cluster-fix-with-unreachable-masters."
        )));
    }
    println!(">>> Sending CLUSTER FORGET messages to the cluster...");
    for replica in 0..group.nodes.len() {
        if group.nodes[replica].own.primary.as_ref() == Some(id) {
            let primary = group.least_replicated(None)?;
            println!(">>> {} as replica of {}", group.nodes[replica].address(), group.nodes[primary].address());
            group.replicate(replica, primary)?;
        }
    }
    forget(group, id)?;
    println!(
        "[WARNING] Node {address} does not answer, so it was not reset. Delete its nodes.conf and its data before you add it again."
    );
    require_forgotten(group, id)
}

fn forget(group: &mut Group, id: &str) -> Result {
    for other in &mut group.nodes {
        match other.link.run(&format!("CLUSTER FORGET {id}")) {
            // Gossip was faster.
            Err(Failure::Refused { error, .. }) if error.starts_with("ERR Unknown node") => {}
            reply => drop(reply?),
        }
    }
    Ok(())
}

/// A node that has missed the request brings the removed one back by gossip.
fn require_forgotten(group: &Group, id: &str) -> Result {
    let outcome = format!(
        "All other nodes have forgotten {id}. Remove the silent ones too, or send them CLUSTER FORGET when they are back."
    );
    group.require_answers(|_| true, &outcome)
}

pub fn call(group: &mut Group, words: &[Vec<u8>]) -> Result {
    println!(">>> Calling {}", String::from_utf8_lossy(&words.join(&b' ')));
    let (words, options): (Vec<&[u8]>, _) = (words.iter().map(Vec::as_slice).collect(), &group.options.manager);
    let delimiters = Delimiters { element: b"\n".to_vec(), reply: b"\n".to_vec() };
    let concerns = |line: &Line| !if line.is_primary() { options.only_replicas } else { options.only_primaries };
    let mut has_failed = false;
    for node in &mut group.nodes {
        if !concerns(&node.own) {
            continue;
        }
        let mut line = format!("{}: ", node.address()).into_bytes();
        let reply = node.link.call_raw(&words);
        has_failed |= matches!(reply, Err(_) | Ok(Value::Error(_)));
        match reply {
            Ok(reply) => format::reply(&reply, Style::Raw, false, &delimiters, &mut line),
            Err(_) => line.extend_from_slice(b"Failed!\n"),
        }
        client::output::write(&line);
    }
    group.require_answers(concerns, "The command has not run there.")?;
    if has_failed { Err(Failure::Quiet) } else { Ok(()) }
}

pub fn set_timeout(options: &Options, entry: &Address, ms: &str) -> Result {
    let ms = ms.parse::<u64>().ok().filter(|ms| *ms >= 100);
    let ms = ms.ok_or(complaint("Setting a node timeout of less than 100 milliseconds is a bad idea."))?;
    let mut group = Group::load(options, entry)?;
    println!(">>> Reconfiguring node timeout in every cluster node...");
    let mut failed = 0;
    for node in &mut group.nodes {
        let requests = [format!("CONFIG SET cluster-node-timeout {ms}"), "CONFIG REWRITE".into()];
        match node.link.run_all(&requests) {
            Ok(_) => println!("*** New timeout set for {}", node.address()),
            Err(Failure::Refused { error, .. } | Failure::Complaint(error)) => {
                println!("ERR setting node-timeout for {}: {error}", node.address());
                failed += 1;
            }
            Err(other @ (Failure::Finding(_) | Failure::Quiet)) => return Err(other),
        }
    }
    println!(">>> New node timeout set. {} OK, {failed} ERR.", group.nodes.len() - failed);
    group.require_answers(|_| true, "The timeout is not set there.")?;
    if failed > 0 { Err(Failure::Quiet) } else { Ok(()) }
}
