//! Spreads shared users, options and functions to the other primaries. [`shared::spread`] has the rules, and `exchange.rs` the connections.
//!
//! The connections go to the client port, because the bus has no authentication.

mod exchange;

pub use exchange::Answered;

use crate::listening::encryption::Encryption;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use cluster::wire::NodeId;
use cluster::{Cluster, Node};
use engine::engine::Engine;
use engine::engine::sharing::{ClusterChange, HeldReply, Place};
use engine::error::Error;
use exchange::{Exchange, KeptLink};
use options::Config;
use shared::Record;
use shared::spread::{Action, Event, Primary, Shortfall, Spreader, Standing, Trouble};
use std::collections::BTreeMap;

/// The spreader's timers run at most this often.
const TICK_MS: i64 = 50;
/// The most connections that stay open between checks.
const LINKS_MAX: usize = 16;
/// The shortest lease. It must exceed the gap between the rounds of an idle server, whose ticks are at most a second apart.
const LEASE_MS_MIN: i64 = 1500;

/// The driver of a [`Spreader`].
pub struct Sharing {
    spreader: Spreader<NodeId, Option<HeldReply>>,
    threads: LoopHandle<Answered>,
    /// The version of the cluster's view that the spreader has. `None` while this node spreads nothing.
    view: Option<u64>,
    next_tick_ms: i64,
    /// The end of the lease: if no round has ended by this time, this node has stalled.
    lease_end_ms: i64,
    /// The answers since the last round.
    answers: Vec<Answered>,
    links: BTreeMap<NodeId, KeptLink>,
}

/// This node's place in its cluster: a replica, a primary, or a lone node without slots.
pub fn place(core: &Cluster, config: &Config) -> Place {
    let slots = core.myself().slots();
    // A shard with `group-shard` founds its commit quorum before it meets the cluster.
    let own_nodes = if config.shard().is_some() { 1 + core.siblings().count() } else { 1 };

    if core.myself().is_replica() {
        Place::Replica
    } else if core.nodes().count() == own_nodes && core.summary().size == 0 {
        Place::Alone
    } else if config.shard().is_some() && slots.len() == base::slots::SLOTS {
        Place::Whole
    } else {
        Place::Primary
    }
}

/// The address of `node` that a replica would connect to.
fn address(core: &Cluster, node: &Node, config: &Config) -> Option<(String, u16)> {
    let endpoint = node.endpoint();
    Some((core.host_of(node.id())?, if config.tls_replication { endpoint.tls_port } else { endpoint.tcp_port }))
}

fn address_of(core: &Cluster, config: &Config, id: NodeId) -> Option<(String, u16)> {
    address(core, core.nodes().find(|node| node.id() == id)?, config)
}

/// A primary's name for the operator.
fn name_of(core: &Cluster, config: &Config, id: NodeId) -> String {
    address_of(core, config, id).map_or(id.to_string(), |(host, port)| format!("{host}:{port} ({id})"))
}

/// How long a reply waits for the other primaries. A primary that has just died is flagged as failing within this time, so the reply is
/// then a success.
fn patience_ms(config: &Config) -> i64 {
    let timeout_ms = config.cluster_node_timeout.get();
    timeout_ms.saturating_add(timeout_ms / 2).saturating_add(2000)
}

fn error_for(core: &Cluster, config: &Config, shortfall: Shortfall<NodeId>) -> Error {
    let (id, what) = match shortfall {
        Shortfall::Refused(id, why) => (id, format!("has refused it: {why}")),
        Shortfall::Late(id, Some(why)) => (id, format!("has not confirmed it in time: {why}")),
        Shortfall::Late(id, None) => (id, "has not confirmed it in time".into()),
        Shortfall::Stopped => {
            return Error::fixed(
                "PARTIAL The change was made here, but this node has stopped being a primary that shares, so the change may be lost. Repeat it on a primary",
            );
        }
    };
    let name = name_of(core, config, id);
    Error::new(format!("PARTIAL The change holds on this shard and is sent again, but the primary {name} {what}"))
}

fn report(name: &str, trouble: Option<Trouble>) {
    match trouble {
        Some(Trouble::Unsupported(why)) => {
            log!(Notice, "The primary {name} is skipped when users, options and functions are shared: {why}");
        }
        Some(Trouble::Refused(why)) => log!(Warning, "The primary {name} refuses shared entries: {why}"),
        Some(Trouble::Silent(why) | Trouble::Unready(why)) => {
            log!(Warning, "Can't send shared entries to the primary {name}: {why}");
        }
        None => log!(Notice, "The primary {name} takes shared entries now"),
    }
}

impl Sharing {
    /// A driver whose threads report to `threads`.
    pub fn new(threads: LoopHandle<Answered>) -> Self {
        Self {
            spreader: Spreader::default(),
            threads,
            view: None,
            next_tick_ms: 0,
            lease_end_ms: i64::MAX,
            answers: Vec::new(),
            links: BTreeMap::new(),
        }
    }

    /// How many other primaries are not known to have the shared entries, by reason.
    pub fn standing(&self) -> Standing {
        self.spreader.standing()
    }

    /// Queues the result of an exchange. The spreader gets it at the end of the round, when it has the current view of the cluster.
    pub fn answered(&mut self, answered: Answered) {
        self.answers.push(answered);
    }

    /// Gives the spreader what has happened in this round.
    #[inline]
    pub fn end_round(&mut self, engine: &mut Engine, core: &Cluster, encryption: &Encryption) {
        let changes = engine.sharing.take_cluster_changes();
        if engine.sharing.spreads_entries(&engine.core)
            || self.view.is_some()
            || !changes.is_empty()
            || !self.answers.is_empty()
        {
            self.run(engine, core, encryption, changes);
        }
    }

    fn run(&mut self, engine: &mut Engine, core: &Cluster, encryption: &Encryption, changes: Vec<ClusterChange>) {
        let now_ms = engine.core.steady_ms();
        let mut events = Vec::new();
        let view = engine.sharing.spreads_entries(&engine.core).then(|| core.slots_version());
        if std::mem::replace(&mut self.view, view) != view {
            events.push(if view.is_some() { primaries(core) } else { Event::Stopped });
        }
        // The lease is half of `cluster-node-timeout`, because other nodes flag this node as failing after the whole timeout.
        let lease_end_ms = now_ms + (engine.config().cluster_node_timeout.get() / 2).max(LEASE_MS_MIN);
        if now_ms >= std::mem::replace(&mut self.lease_end_ms, lease_end_ms) {
            events.push(Event::Stalled);
        }
        for Answered { from, exchange, answer, link } in self.answers.drain(..) {
            if let Some(link) = link
                && self.links.len() < LINKS_MAX
            {
                self.links.insert(from, link);
            }
            events.push(Event::Answered { from, exchange, answer });
        }
        for ClusterChange { keys, reply } in changes {
            events.push(Event::Changed { keys, waiter: reply, patience_ms: patience_ms(engine.config()) });
        }
        if now_ms >= self.next_tick_ms {
            self.next_tick_ms = now_ms + TICK_MS;
            events.push(Event::Tick);
            self.links.retain(|_, link| !link.is_old());
        }
        if view.is_none() {
            self.links.clear();
        }

        for event in events {
            for action in self.spreader.handle(now_ms, engine.sharing.table(), event) {
                self.carry_out(engine, core, encryption, action);
            }
        }
        engine.sharing.set_entries_current_until(if self.spreader.is_current() { lease_end_ms } else { i64::MIN });
    }

    fn carry_out(
        &mut self,
        engine: &mut Engine,
        core: &Cluster,
        encryption: &Encryption,
        action: Action<NodeId, Option<HeldReply>>,
    ) {
        let config = engine.config();
        match action {
            Action::Send { to, exchange, record } => {
                let (address, connector) = (address_of(core, config, to), encryption.connector(config));
                let login = crate::config::login(config);
                let probe = engine.sharing.sealed(&engine.core, Record::default());
                let record = (!record.entries.is_empty()).then(|| engine.sharing.sealed(&engine.core, record));
                let link = self.links.remove(&to);
                Exchange { to, address, connector, login, probe, record, link }.start(self.threads.clone(), exchange);
            }
            Action::Forget { has_other_shards } => {
                engine.sharing.forget_deleted_users(&mut engine.core, has_other_shards)
            }
            Action::Release(Some(reply), outcome) => {
                let outcome = outcome.map_err(|shortfall| error_for(core, config, shortfall));
                engine::engine::sharing::release_reply(&mut engine.core, &reply, outcome);
            }
            Action::Release(None, _) => {}
            Action::Report(id, trouble) => report(&name_of(core, config, id), trouble),
        }
    }
}

fn primaries(core: &Cluster) -> Event<NodeId, Option<HeldReply>> {
    let (own, mut others) = (core.myself().id(), Vec::new());
    for node in core.nodes().filter(|node| node.id() != own && !node.is_replica()) {
        let is_failing = !node.is_reachable() || node.endpoint().host.is_none();
        others.push(Primary { id: node.id(), is_failing, has_slots: !node.slots().is_empty() });
    }
    Event::Primaries { own, others }
}
