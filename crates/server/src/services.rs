//! What commands and metrics can reach besides the engine: the member, the drivers, and facts about the process. Client sockets are not
//! included.

pub mod history;

use crate::dispatch::{Membership, membership};
use crate::drivers::cluster;
use crate::drivers::persistence::Persistence;
use crate::drivers::quorum::Quorum;
use crate::drivers::replication::Replication;
use crate::drivers::sentinel;
use crate::listening::encryption::Encryption;
use crate::listening::sockets::Sockets;
use crate::os::freer::Freer;
use crate::os::worker::LoopHandle;
use engine::engine::Engine;
use member::quorum::{Ailment, Reach};
use member::{Loading, Reason};

/// The parts of the server that a command can use besides the engine.
pub struct Services {
    /// What kind of process this is.
    pub mode: Mode,
    /// When the refusal of a server with another `group-name` was last logged.
    pub stranger_logged_ms: Option<i64>,
    /// The member. A sentinel's member only starts and stops.
    pub membership: Membership,
    /// The driver of replication.
    pub replication: Replication,
    /// The driver of the commit quorum.
    pub quorum: Quorum,
    /// The driver of `primary-port`.
    pub relay: crate::drivers::relay::Relay,
    /// The driver of the data files.
    pub persistence: Persistence,
    /// The listening sockets.
    pub sockets: Sockets,
    /// The TLS settings and certificates.
    pub encryption: Encryption,
    /// The driver of `MIGRATE`.
    pub migration: crate::drivers::migration::Migration,
    /// The workers for big reads.
    pub big_reads: crate::drivers::big_reads::BigReads,
    /// Active defragmentation.
    pub defragmenter: engine::store::defrag::Defragmenter,
    /// The last changes of the role, and the last syncs.
    pub history: history::History,
    /// The thread that frees big values.
    pub freer: Freer,
    /// Facts that do not change while the server runs.
    pub facts: Facts,
    /// `DEBUG PAUSE-CRON`: no timers run.
    pub cron_paused: bool,
}

/// What kind of process this is.
pub enum Mode {
    /// A primary or a replica.
    Standalone,
    /// A sentinel, and how its threads report.
    Sentinel(Box<sentinel::Driver>, LoopHandle<::sentinel::Event>),
    /// A node of a cluster.
    Cluster(Box<cluster::Driver>),
    /// `rekindle proxy`: only the driver of `primary-port` has work.
    Proxy,
}

impl Mode {
    /// The mode's name in `INFO`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Sentinel(..) => "sentinel",
            Self::Cluster(_) => "cluster",
            Self::Proxy => "proxy",
        }
    }

    /// The driver of a sentinel.
    pub fn sentinel(&self) -> Option<&sentinel::Driver> {
        match self {
            Self::Standalone | Self::Cluster(_) | Self::Proxy => None,
            Self::Sentinel(driver, _) => Some(driver),
        }
    }

    /// The driver of a sentinel.
    pub fn sentinel_mut(&mut self) -> Option<&mut sentinel::Driver> {
        match self {
            Self::Standalone | Self::Cluster(_) | Self::Proxy => None,
            Self::Sentinel(driver, _) => Some(driver),
        }
    }

    /// The driver of a cluster's node.
    pub fn cluster(&self) -> Option<&cluster::Driver> {
        if let Self::Cluster(driver) = self { Some(driver) } else { None }
    }

    /// The driver of a cluster's node.
    #[inline]
    pub fn cluster_mut(&mut self) -> Option<&mut cluster::Driver> {
        if let Self::Cluster(driver) = self { Some(driver) } else { None }
    }
}

/// Facts that do not change while the server runs.
#[derive(Debug)]
pub struct Facts {
    /// When the server started, in milliseconds on the steady clock.
    pub started_ms: i64,
    /// The memory in use before any data was loaded, bytes.
    pub startup_memory: usize,
    /// How to find the options of the next start, for a server from `rekindle init`.
    pub next_start: Option<std::sync::Arc<crate::config::next_start::NextStart>>,
    /// Forty hexadecimal digits, new at each start.
    pub run_id: String,
    /// The I/O backend.
    pub backend: &'static str,
    /// The program's path.
    pub executable: String,
    /// The program as it was called, for the process's title.
    pub program: String,
}

/// Why clients should not be sent to this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotReady {
    /// The server is shutting down.
    Stopping,
    /// The server has restarted, and its sentinels have not confirmed its role or its data.
    AskingSentinels,
    /// The server is receiving a full sync.
    FullSync,
    /// The server is loading its files.
    Loading,
    /// The server is a replica that could not apply its primary's stream.
    BrokenStream,
    /// The server is a replica without a link to its primary.
    StaleLink,
    /// The server is or was the primary of a commit quorum, and cannot commit.
    NoQuorum,
    /// The server is a member of a commit quorum that has lost the primary, as a majority of the voters has.
    Election,
    /// The server is a member of a commit quorum that reaches neither a primary nor an election.
    CutOff,
    /// The operator has removed the server from its commit quorum.
    Removed,
    /// The server runs without cluster mode, and its group is one of several shards.
    Unconverted,
    /// The server has no `primary-port`.
    NoPrimaryPort,
    /// The server is not yet in its quorum's committed list of voters, so restarting another voter could destroy the majority.
    NotListed,
    /// The server is a member of a commit quorum that should not be its primary.
    Unfit(Ailment),
    /// The cluster has slots and is down. A new node that knows of no slots is ready, because the cluster is created through it.
    ClusterDown,
    /// The node is in a commit quorum, but knows no owner of any slot, for example because it has lost `nodes.conf`.
    NoSlots,
    /// A script has run for longer than `busy-reply-threshold`.
    Busy,
    /// The process is a proxy that has found no primary, or has lost it for longer than a failover takes.
    NoPrimary,
}

impl NotReady {
    /// The body of the answer to `/readyz`.
    pub fn text(self) -> &'static str {
        match self {
            Self::Stopping => "not ready: shutting down\n",
            Self::AskingSentinels => "not ready: waiting for the sentinels to confirm this primary\n",
            Self::FullSync => "not ready: receiving a full sync\n",
            Self::Loading => "not ready: loading data\n",
            Self::NoQuorum => "not ready: no commit quorum\n",
            Self::Election => "not ready: the voters are electing a primary\n",
            Self::CutOff => "not ready: cut off from the commit quorum\n",
            Self::Removed => "not ready: removed from the commit quorum\n",
            Self::Unconverted => "not ready: this server has missed the conversion of its group to shards\n",
            Self::NoPrimaryPort => "not ready: primary-port is off\n",
            Self::NotListed => "not ready: not in the committed list of voters\n",
            Self::Unfit(Ailment::AppendFails) => "not ready: the append-only file cannot be written\n",
            Self::Unfit(Ailment::DiskHangs) => "not ready: the disk hangs\n",
            Self::Unfit(Ailment::LinkDrops) => {
                "not ready: large packets vanish between this server and the other voters\n"
            }
            Self::Unfit(Ailment::StreamStalls) => "not ready: the data of the primary does not arrive\n",
            Self::Unfit(Ailment::SaveFails) => "not ready: the last snapshot has failed\n",
            Self::Unfit(Ailment::DiskSlow) => "not ready: the disk is far slower than those of the other voters\n",
            Self::Unfit(Ailment::ClockWrong) => "not ready: the clock is far from those of the other voters\n",
            Self::ClusterDown => "not ready: the cluster is down\n",
            Self::NoSlots => "not ready: this node knows no owner of any slot\n",
            Self::NoPrimary => "not ready: the proxy finds no primary; its log says why\n",
            Self::Busy => "not ready: a script keeps the server busy\n",
            // The reason may quote keys, and this route needs no token.
            Self::BrokenStream => {
                "not ready: could not apply a command of the primary (master_stream_error in INFO); a full sync follows\n"
            }
            Self::StaleLink => "not ready: the link to the primary is down\n",
        }
    }
}

impl Services {
    /// Adds to the history what has changed since the last tick.
    pub fn note_history(&mut self, engine: &Engine) {
        self.history.observe(engine.store().now_ms, engine.core.steady_ms(), &self.membership, &self.replication.link);
    }

    /// Tells the engine how much memory `maxmemory` does not count, and how much is overhead that no eviction frees. `batch_bytes` is the
    /// dispatcher's share of the uncounted memory.
    #[inline]
    pub fn report_memory(&mut self, engine: &mut Engine, batch_bytes: usize) {
        let uncounted_bytes = self.membership.uncounted_bytes(engine)
            + self.membership.aof().buffer_bytes()
            + self.replication.spilling_bytes(self.membership.log())
            + engine.debug_copies_bytes()
            + engine.cluster.held_bytes()
            + self.mode.cluster_mut().map_or(0, cluster::Driver::exempt_bytes)
            + self.relay.memory_bytes()
            + self.relay.primary.sessions.memory_bytes(&self.membership)
            + batch_bytes;
        let backlog_bytes = self.membership.log().memory_bytes().min(engine.config().repl_backlog_size.get() as usize);
        engine.core.set_server_memory(uncounted_bytes, self.facts.startup_memory, backlog_bytes);
    }

    /// What `/readyz` reports.
    pub fn readiness(&self, engine: &Engine) -> Result<(), NotReady> {
        self.obstacles(engine).next().map_or(Ok(()), Err)
    }

    /// What `/readyz?for=clients` reports: whether a new client of `primary-port` will be served, now or after the running election.
    pub fn readiness_for_clients(&self, engine: &Engine) -> Result<(), NotReady> {
        let config = engine.config();
        if !config.kind().runs_requests() {
            return self.readiness(engine);
        }
        if !config.relays_clients() {
            return Err(NotReady::NoPrimaryPort);
        }
        let reach = self.membership.quorum_report(membership::now(engine)).reach;
        let keeps_clients_out = |obstacle: &NotReady| match obstacle {
            NotReady::Stopping | NotReady::AskingSentinels | NotReady::Loading => true,
            NotReady::CutOff | NotReady::Removed | NotReady::NoPrimaryPort => true,
            NotReady::ClusterDown | NotReady::NoSlots | NotReady::Unconverted | NotReady::NoPrimary => true,
            // Every election has these for a moment.
            NotReady::NoQuorum | NotReady::StaleLink => reach == Reach::Unknown,
            // A relay needs no data and no vote, and each machine leads to the same busy primary.
            NotReady::FullSync | NotReady::BrokenStream | NotReady::NotListed | NotReady::Busy => false,
            NotReady::Election => false,
            // A relay needs no disk, but it shares the link.
            NotReady::Unfit(ailment) => ailment.is_of_link() && reach == Reach::Primary && self.membership.is_replica(),
        };
        match self.obstacles(engine).find(keeps_clients_out) {
            Some(obstacle) => Err(obstacle),
            None if self.sockets.has_primary_port() => Ok(()),
            None => Err(NotReady::NoPrimaryPort),
        }
    }

    /// All reasons why the process is not ready, the most telling first.
    pub fn obstacles(&self, engine: &Engine) -> impl Iterator<Item = NotReady> + use<> {
        let member = &self.membership;
        let status = member.status(engine.core.steady_ms());
        let core = self.membership.data_node().cluster();
        let quorum = member.quorum_report(membership::now(engine));
        let is_searching =
            matches!(self.mode, Mode::Proxy) && !self.relay.core().search(engine.core.steady_ms()).is_ready;
        let reasons = [
            (member.stop_deadline_ms().is_some(), NotReady::Stopping),
            (member.is_asking_sentinels() || status.has(Reason::Fenced), NotReady::AskingSentinels),
            (member.link().is_some_and(|link| link.breakage().reason().is_some()), NotReady::BrokenStream),
            (matches!(status.loading, Loading::FullSync(_)), NotReady::FullSync),
            (status.has(Reason::Loading), NotReady::Loading),
            (status.has(Reason::Unconverted), NotReady::Unconverted),
            (status.has(Reason::NoQuorum), NotReady::NoQuorum),
            (member.is_replica() && !member.is_linked(), NotReady::StaleLink),
            (quorum.reach == Reach::Election, NotReady::Election),
            (quorum.reach == Reach::CutOff, NotReady::CutOff),
            (status.has(Reason::Removed), NotReady::Removed),
            (!quorum.is_settled, NotReady::NotListed),
            (core.is_some_and(|core| core.is_down() && core.summary().size > 0), NotReady::ClusterDown),
            (status.quorum_group.is_some() && core.is_some_and(|core| core.summary().size == 0), NotReady::NoSlots),
            (engine.busy().is_some(), NotReady::Busy),
            (is_searching, NotReady::NoPrimary),
        ];
        let reasons = reasons.into_iter().filter_map(|(holds, reason)| holds.then_some(reason));

        // A server with a wrong clock stores and votes like any other, so it must not hold up a rolling restart.
        let ailment = quorum.ailment.filter(|ailment| *ailment != Ailment::ClockWrong);
        ailment.map(NotReady::Unfit).into_iter().chain(reasons)
    }
}

impl AsMut<Membership> for Services {
    #[inline]
    fn as_mut(&mut self) -> &mut Membership {
        &mut self.membership
    }
}
