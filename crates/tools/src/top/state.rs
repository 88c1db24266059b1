//! What `top` remembers from one topology to the next: the samples of its charts, and the changes that it has seen.

use crate::table::push;
use client::health::{Health, SetUp};
use client::listing::Address;
use client::topology::{LinkState, Node, Role, Topology};
use std::collections::{BTreeMap, VecDeque};

/// How many changes are kept.
const EVENTS_MAX: usize = 200;

/// One server's samples, oldest first.
#[derive(Debug, Default)]
pub struct Samples {
    pub ops: VecDeque<u64>,
    pub lag_ms: VecDeque<u64>,
    pub lag_bytes: VecDeque<u64>,
    pub memory_bytes: VecDeque<u64>,
}

/// All that the screen is drawn from.
#[derive(Debug)]
pub struct State {
    pub topology: Topology,
    pub health: Health,
    pub samples: BTreeMap<Address, Samples>,
    /// The newest first.
    pub events: VecDeque<String>,
}

/// What a node is doing, in words that change only when something happens.
fn condition(topology: &Topology, node: &Node) -> String {
    let Ok(report) = &node.report else { return "does not answer".to_owned() };
    match (node.role, node.link, &report.watch) {
        _ if node.is_starting() => "loads its files".to_owned(),
        (Role::Primary, ..) => "is a primary".to_owned(),
        (_, Some(link), _) => {
            let verb = match link.state {
                LinkState::Up => "follows",
                LinkState::Syncing => "is in a full sync from",
                LinkState::Down => "has no link to",
            };
            format!("{verb} {}", topology.nodes[link.primary].address.bracketed())
        }
        (_, None, Some(watch)) => {
            format!(
                "finds the primary {} {}",
                watch.primary.address.bracketed(),
                if watch.primary.is_down { "down" } else { "up" }
            )
        }
        (Role::Sentinel, None, None) => "does not report on the group".to_owned(),
        (Role::Replica | Role::Unknown, None, None) => "follows nobody".to_owned(),
    }
}

impl State {
    pub fn new(topology: Topology, set_up: &SetUp) -> Self {
        let mut state = Self {
            health: Health::against(&topology, set_up),
            topology,
            samples: BTreeMap::new(),
            events: VecDeque::new(),
        };
        state.sample();
        state
    }

    /// Takes the next topology, which was found at this time of day.
    pub fn update(&mut self, time: &str, topology: Topology, set_up: &SetUp) {
        let old = std::mem::replace(&mut self.topology, topology);
        for node in &self.topology.nodes {
            let now = condition(&self.topology, node);
            if old.find(&node.address).is_none_or(|at| condition(&old, &old.nodes[at]) != now) {
                self.events.push_front(format!("{time} {} {now}", node.address.bracketed()));
            }
        }
        for node in old.nodes.iter().filter(|node| self.topology.find(&node.address).is_none()) {
            self.events.push_front(format!("{time} {} is gone, and no node names it", node.address.bracketed()));
        }
        self.events.truncate(EVENTS_MAX);
        self.health = Health::against(&self.topology, set_up);
        self.sample();
    }

    fn sample(&mut self) {
        self.samples.retain(|address, _| self.topology.find(address).is_some());
        for node in self.topology.nodes.iter().filter(|node| node.is_server()) {
            let (samples, server) = (self.samples.entry(node.address.clone()).or_default(), node.server());
            push(&mut samples.ops, server.map_or(0, |server| server.ops_per_s));
            push(&mut samples.memory_bytes, server.map_or(0, |server| server.memory.used_bytes));
            push(&mut samples.lag_ms, node.link.and_then(|link| link.lag_ms).unwrap_or(0));
            push(&mut samples.lag_bytes, node.link.and_then(|link| link.lag_bytes).unwrap_or(0));
        }
    }

    /// What the node at this position is doing.
    pub fn condition(&self, at: usize) -> String {
        condition(&self.topology, &self.topology.nodes[at])
    }
}
