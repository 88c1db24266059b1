//! `add-node`, `del-node`, and the subcommands that go to every node: `call` and `set-timeout`.

use super::group::Group;
use super::node::Node;
use super::{Failure, Result, check, complaint, quorum};
use crate::cli::format::{self, Delimiters, Style};
use crate::cli::options::Options;
use client::listing::Address;
use std::io::Write;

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
    }
    println!(">>> Send CLUSTER MEET to node {address} to make it join the cluster.");
    node.link.run(&group.nodes[0].meeting(options.prefer)?)?;
    group.nodes.push(node);
    println!("Waiting for the cluster to join");
    group.wait_for_agreement()?;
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
    let leaving = group.find(id).ok_or_else(|| Failure::Finding(format!("[ERR] No such node ID {id}")))?;
    quorum::require_majority_without(&mut group, leaving)?;
    let node = &mut group.nodes[leaving];
    // A primary with keys would refuse the reset, after all others have forgotten it.
    if !node.own.slots.is_empty() || (node.own.is_primary() && !node.used_databases()?.is_empty()) {
        let address = node.address();
        return Err(Failure::Finding(format!("[ERR] Node {address} is not empty! Reshard data away and try again.")));
    }
    let forget = format!("CLUSTER FORGET {}", node.own.id);
    println!(">>> Sending CLUSTER FORGET messages to the cluster...");
    for replica in group.replicas_of(leaving) {
        let primary = group.least_replicated(Some(leaving))?;
        println!(">>> {} as replica of {}", group.nodes[replica].address(), group.nodes[primary].address());
        group.replicate(replica, primary)?;
    }
    let mut node = group.nodes.remove(leaving);
    for other in &mut group.nodes {
        match other.link.run(&forget) {
            // Gossip was faster.
            Err(Failure::Refused { error, .. }) if error.starts_with("ERR Unknown node") => {}
            reply => drop(reply?),
        }
    }
    println!(">>> Sending CLUSTER RESET SOFT to the deleted node.");
    node.link.run("CLUSTER RESET SOFT").map(drop)
}

pub fn call(group: &mut Group, words: &[Vec<u8>]) -> Result {
    println!(">>> Calling {}", String::from_utf8_lossy(&words.join(&b' ')));
    let (words, options): (Vec<&[u8]>, _) = (words.iter().map(Vec::as_slice).collect(), &group.options.manager);
    let delimiters = Delimiters { element: b"\n".to_vec(), reply: b"\n".to_vec() };
    for node in &mut group.nodes {
        if if node.own.is_primary() { options.only_replicas } else { options.only_primaries } {
            continue;
        }
        let mut line = format!("{}: ", node.address()).into_bytes();
        match node.link.call_raw(&words) {
            Ok(reply) => format::reply(&reply, Style::Raw, false, &delimiters, &mut line),
            Err(_) => line.extend_from_slice(b"Failed!\n"),
        }
        let _ = std::io::stdout().write_all(&line);
    }
    Ok(())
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
    // As with `redis-cli`, only this line tells of failures, and not the exit status.
    println!(">>> New node timeout set. {} OK, {failed} ERR.", group.nodes.len() - failed);
    Ok(())
}
