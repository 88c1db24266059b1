//! All nodes of a cluster that answer.

use super::node::Node;
use super::{Failure, Result, joined, show_progress};
use crate::cli::options::Options;
use client::listing::{Address, Line};
use client::waiting::poll_within;
use std::time::Duration;

/// How long the nodes may take to agree.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);
/// After so many dots a wait says what may be the cause.
const DOTS_BEFORE_HINT: u64 = 3;
pub const BUS_HINT: &str = "Each must reach the bus ports of all others: see CLUSTER NODES.";

/// The nodes of a cluster that answer. Subcommands name nodes by their place in `nodes`.
pub struct Group<'a> {
    pub options: &'a Options,
    /// The node that the operator has named comes first.
    pub nodes: Vec<Node>,
    pub unreachable_primaries: usize,
    /// What the first node knows of those that do not answer.
    pub absent: Vec<Line>,
}

impl<'a> Group<'a> {
    /// Connects to a node, and to all that it knows.
    pub fn load(options: &'a Options, entry: &Address) -> Result<Self> {
        let first = Node::open(options, entry)?;
        let known = first.others.clone();
        let mut group = Self { options, nodes: vec![first], unreachable_primaries: 0, absent: Vec::new() };
        for line in known {
            let address = &line.address;
            let has_address = !line.has_flag("noaddr") && !address.host.is_empty();
            match if has_address { Node::open(options, address) } else { Err(Failure::Quiet) } {
                Ok(node) if node.own.id == line.id => {
                    group.nodes.push(node);
                    continue;
                }
                Ok(_) => println!("[WARNING] Another node than {} answers at {address}", line.id),
                Err(Failure::Complaint(text)) => eprintln!("{text}"),
                Err(Failure::Finding(error) | Failure::Refused { error, .. }) => {
                    println!("[ERR] Unable to load info for node {address}\n{error}");
                }
                Err(Failure::Quiet) => {}
            }
            group.unreachable_primaries += usize::from(line.is_primary());
            group.absent.push(line);
        }
        Ok(group)
    }

    /// Fails if a node that a subcommand `concerns` has not answered. `outcome` says what that means for the subcommand.
    pub fn require_answers(&self, concerns: impl Fn(&Line) -> bool, outcome: &str) -> Result {
        let absent = joined(self.absent.iter().filter(|line| concerns(line)).map(|line| &line.address));
        if absent.is_empty() {
            Ok(())
        } else {
            Err(Failure::Finding(format!("[ERR] No answer from {absent}. {outcome}")))
        }
    }

    pub fn primaries(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].own.is_primary()).collect()
    }

    pub fn find(&self, id: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.own.id.eq_ignore_ascii_case(id))
    }

    pub fn replicas_of(&self, primary: usize) -> Vec<usize> {
        let id = &self.nodes[primary].own.id;
        (0..self.nodes.len()).filter(|at| self.nodes[*at].own.primary.as_ref() == Some(id)).collect()
    }

    /// The primary with the fewest replicas. The replicas of one that is `leaving` go to one with slots, if there is any.
    pub fn least_replicated(&self, leaving: Option<usize>) -> Result<usize> {
        let candidates = self.primaries().into_iter().filter(|at| Some(*at) != leaving);
        let best = candidates.min_by_key(|at| {
            let is_empty = self.nodes[*at].own.slots.is_empty();
            (is_empty && leaving.is_some(), self.replicas_of(*at).len(), is_empty)
        });
        best.ok_or(Failure::Finding("[ERR] There is no master for a replica to follow.".into()))
    }

    /// Makes a node a replica.
    pub fn replicate(&mut self, replica: usize, primary: usize) -> Result {
        let id = self.nodes[primary].own.id.clone();
        self.nodes[replica].link.run(&format!("CLUSTER REPLICATE {id}"))?;
        self.nodes[replica].refresh()
    }

    /// A node with its slots and its role, in lines that begin with `indent`.
    pub fn describe(&self, at: usize, indent: &str) -> String {
        let (own, address) = (&self.nodes[at].own, self.nodes[at].address());
        let (letter, role) = if own.is_primary() { ('M', "master") } else { ('S', "slave") };
        let ranges = joined(own.slots.ranges().map(|range| match range.into_inner() {
            (first, last) if first == last => format!("[{first}]"),
            (first, last) => format!("[{first}-{last}]"),
        }));
        let (id, count) = (&own.id, own.slots.len());
        let text = format!("{indent}{letter}: {id} {address}\n{indent}   slots:{ranges} ({count} slots) {role}");
        match (&own.primary, self.replicas_of(at).len()) {
            (Some(primary), _) => format!("{text}\n{indent}   replicates {primary}"),
            (None, 0) => text,
            (None, replicas) => format!("{text}\n{indent}   {replicas} additional replica(s)"),
        }
    }

    /// Whether all nodes see the same owners of slots.
    pub fn agrees(&self) -> bool {
        let first = self.nodes[0].owners();
        self.nodes.iter().all(|node| node.owners() == first)
    }

    /// Waits until all nodes know each other and agree.
    pub fn wait_for_agreement(&mut self) -> Result {
        self.wait_for_agreement_with(BUS_HINT)
    }

    pub fn wait_for_agreement_with(&mut self, hint: &str) -> Result {
        self.wait("agree", hint, |group| {
            group.nodes.iter_mut().try_for_each(Node::refresh)?;
            let knows_all = |node: &Node| group.nodes.iter().all(|other| node.knows(&other.own.id));
            Ok(group.agrees() && group.nodes.iter().all(knows_all))
        })
    }

    /// Waits until all nodes serve their keys.
    pub fn wait_until_up(&mut self) -> Result {
        self.wait("report cluster_state:ok", BUS_HINT, |group| {
            let is_up = |node: &mut Node| Ok(node.link.text("CLUSTER INFO")?.contains("cluster_state:ok"));
            Ok(!group.nodes.iter_mut().map(is_up).collect::<Result<Vec<_>>>()?.contains(&false))
        })
    }

    /// Prints a dot for each second, and soon the hint.
    pub fn wait(&mut self, what: &str, hint: &str, mut holds: impl FnMut(&mut Self) -> Result<bool>) -> Result {
        let mut dots = 0;
        let has_held = poll_within(PATIENCE, POLL, |waited| -> Result<_> {
            if holds(self)? {
                return Ok(Some(()));
            }

            if waited.elapsed().as_secs() > dots {
                show_progress(".");
                dots += 1;
                if dots == DOTS_BEFORE_HINT {
                    println!("\n*** The nodes do not {what} yet. {hint}");
                }
            }
            Ok(None)
        })?;

        if has_held.is_none() {
            let seconds = PATIENCE.as_secs();
            return Err(Failure::Finding(format!("\n[ERR] The nodes do not {what} after {seconds} seconds. {hint}")));
        }
        if dots > 0 {
            println!();
        }
        Ok(())
    }
}
