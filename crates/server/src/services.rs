//! What surrounds the engine and is not a socket: the replication log and its readers, the
//! link to a primary, saving, the configuration file. Commands reach it through [`Host`].

use crate::drivers::persistence::saving::Saving;
use crate::drivers::replication::link::Wire;
use crate::drivers::replication::replica_id;
use crate::drivers::replication::spill::Spill;
use crate::drivers::replication::transfers::Transfers;
use crate::os::log::log;
use engine::client::{ClientFlags, ClientKey};
use engine::engine::{Engine, Gates, Order};
use engine::error::{self, Error, Result};
use engine::host::{Host, HostCommand};
use engine::rdb::Position;
use repl::{Node, OldData};
use resp::Args;

/// What the server offers to commands besides the engine.
pub struct Services {
    /// Our part in replication.
    pub node: Node,
    /// The part of the log that is on the disk.
    pub spill: Spill,
    /// Full syncs to our replicas.
    pub transfers: Transfers,
    /// The socket and the threads behind the link to our primary.
    pub wire: Wire,
    /// How threads reach the event loop.
    pub teller: crate::os::worker::Teller,
    /// Saving.
    pub saving: Saving,
    /// The append-only file.
    pub appending: crate::drivers::persistence::appending::Appending,
    /// Active defragmentation.
    pub defragmenter: engine::defrag::Defragmenter,
    /// How far loading at startup is.
    pub load_progress: std::sync::Arc<crate::drivers::persistence::loading::Progress>,
    /// Facts that do not change while the server runs.
    pub facts: Facts,
    /// The data set of the start is being loaded.
    pub loading_since_ms: Option<i64>,
    /// The sentinels are asked for our role before the start is over.
    pub asking: Option<crate::drivers::discovery::ask::Asking>,
    /// The data file of the start, while it may be one that an operator has restored.
    pub start_file: Option<crate::drivers::replication::start_file::StartFile>,
    /// Where clients come in.
    pub sockets: crate::listening::sockets::Sockets,
    /// What encrypted connections need.
    pub encryption: crate::listening::encryption::Encryption,
    /// Connections that `MIGRATE` has made.
    pub targets: crate::commands::migrate::Targets,
    /// Our place in the kernel's choice of victims.
    pub oom_score: crate::os::process::OomScore,
    /// The stop that is under way, if any.
    pub shutdown: Option<crate::shutdown::Pending>,
    /// DEBUG PAUSE-CRON: nothing happens by time.
    pub cron_paused: bool,
    /// DEBUG CONFIG-REWRITE-FORCE-ALL: also options that have their defaults are written.
    pub rewrite_all: bool,
    /// Whether the engine holds writes back for a fail-over, for a stop, and for a slow replica.
    pub writes_held: [bool; 3],
    /// Whether writes are to wait for a slow replica.
    pub braked: bool,
    /// How many changes there had been when the stream ended in the middle of a transaction.
    pub changes_at_stop: Option<u64>,
    /// Replicas are to be asked how far they are as soon as writes no longer wait.
    pub ask_later: bool,
    /// This process is a sentinel.
    pub sentinel: Option<Box<crate::drivers::sentinel::Driver>>,
}

/// Facts that do not change while the server runs.
#[derive(Debug)]
pub struct Facts {
    /// When it started, milliseconds on the steady clock.
    pub started_ms: i64,
    /// Forty hexadecimal digits, new at each start.
    pub run_id: String,
    /// The I/O backend.
    pub backend: &'static str,
    /// The program's path.
    pub executable: String,
    /// The program as it was called, for the process's title.
    pub program: String,
    /// The data came from an append-only file without a position, so the replication ids do not tell how much it is.
    pub has_unplaced_start: bool,
}

impl Services {
    /// What kind of process this is, as INFO names it.
    pub fn mode(&self) -> &'static str {
        if self.sentinel.is_some() { "sentinel" } else { "standalone" }
    }

    /// Takes our place in the kernel's choice of victims, which depends on the role.
    pub fn apply_oom_score(&mut self, engine: &Engine) {
        let is_replica = self.node.is_replica();
        if let Err(error) = self.oom_score.apply(&engine.config, is_replica) {
            log!(Warning, "Unable to write oom_score_adj: {error}");
        }
    }

    /// Moves the engine's effects into the log.
    pub fn take_effects(&mut self, engine: &mut Engine) {
        if let Some(changes) = self.changes_at_stop.take_if(|_| !engine.stream.is_in_transaction())
            && engine.stats.dirty != changes
        {
            // What a transaction changed after it had given up the role is in no log.
            self.node.data_differs(engine.steady_ms);
        }
        if !engine.stream.bytes.is_empty() {
            self.node.record(&engine.stream.bytes);
            // The log is trimmed, and measured, at the end of the round.
            engine.uncounted_bytes += engine.stream.bytes.len();
            debug_assert_eq!(self.node.offset(), engine.stream.end_offset);
            engine.stream.clear_bytes();
        }
    }

    /// Bytes that the log takes beyond the backlog's size: what slow replicas have still to read.
    pub fn log_beyond_backlog(&self, engine: &Engine) -> usize {
        let size = engine.config.repl_backlog_size.get() as usize;
        self.node.log().memory_bytes().saturating_sub(size)
    }

    /// Memory that `maxmemory` does not count: what slow replicas have still to read, here and in their send buffers, and copies of the
    /// data on which scripts are debugged.
    pub fn uncounted_bytes(&self, engine: &Engine) -> usize {
        let replicas = self.node.replicas().iter();
        let buffers = replicas.filter_map(|(id, _)| engine.clients.get(ClientKey(id.slot)));
        let buffers = buffers.map(|client| client.send_buffers()).sum::<usize>();
        self.log_beyond_backlog(engine) + buffers + engine.debug_copies_bytes()
    }

    /// A command of our primary has been run: its bytes go on to our own replicas as they came. Those of
    /// a transaction wait for its end: the log's end is always a place where a snapshot or a new link may begin.
    pub fn applied(&mut self, engine: &mut Engine, key: ClientKey, raw: &[u8]) {
        let flags = engine.clients.get(key).map(|client| client.flags).unwrap_or_default();
        if flags.any(ClientFlags::CLOSING) {
            // The command broke the stream. In the append-only file it would stop the next start.
            return;
        }
        let queueing = flags.any(ClientFlags::MULTI);
        self.node.receive(raw, queueing);
        engine.uncounted_bytes += raw.len();
        if !queueing {
            engine.stream.end_offset = self.node.offset();
            engine.stream.followed_db = engine.store.db;
        }
    }

    /// Where in the replication stream the data stands, if that is known.
    pub fn position(&self, engine: &Engine) -> Option<Position> {
        // The node has not heard yet that the data may hold half of a transaction.
        if engine.orders.iter().any(|order| matches!(order, Order::StreamBroken(..))) {
            return None;
        }
        let (id, offset) = self.node.lineage().position()?;
        let db =
            if self.node.is_replica() { self.wire.stream_db(engine) } else { engine.stream.selected().unwrap_or(0) };
        Some(Position { id: id.to_string(), offset, db })
    }

    /// A client's connection is gone.
    pub fn forget_replica(&mut self, engine: &Engine, key: ClientKey) {
        if let Some(id) = replica_id(engine, key) {
            self.node.forget_client(id);
            self.transfers.cancel(id);
        }
    }

    /// Whether a replica's socket belongs to a transfer thread now.
    pub fn is_transferring(&self, engine: &Engine, key: ClientKey) -> bool {
        let replica = replica_id(engine, key).and_then(|id| self.node.replicas().get(id));
        replica.is_some_and(repl::Progress::is_transferring)
    }

    /// What becomes of the old data while everything is received from our primary; nothing at other times.
    pub fn receiving(&self) -> Option<OldData> {
        self.node.link().and_then(repl::Link::receiving)
    }

    /// Whether the databases are empty because their data is still to come: they must not be saved.
    pub fn awaits_data(&self) -> bool {
        self.loading_since_ms.is_some()
            || self.receiving() == Some(OldData::Dropped)
            || self.node.lineage().is_missing()
    }

    /// Whether data is being loaded and there is nothing to serve meanwhile.
    pub fn is_loading(&self) -> bool {
        self.awaits_data() || self.receiving() == Some(OldData::Hidden)
    }

    /// What writers get when the append-only file cannot take their writes.
    pub fn aof_error(&self) -> Error {
        let reason = self
            .appending
            .aof
            .failure()
            .map_or("the file was replaced before it was synced".into(), ToString::to_string);
        Error::new(format!("MISCONF Errors writing to the AOF file: {}", reason.replace(['\r', '\n'], " ")))
    }

    /// Sets the conditions under which the engine refuses commands.
    pub fn set_gates(&self, engine: &mut Engine) {
        if self.sentinel.is_some() {
            return;
        }
        let following = self.node.is_replica();
        let config = &engine.config;
        let read_only = following && config.replica_read_only;
        let stale = following && !self.node.is_linked() && !config.replica_serve_stale_data;
        let aof_fails = self.appending.aof.failure().is_some();
        let misconf = aof_fails || self.saving.blocks_writes(engine);
        let wanted = config.min_replicas_to_write.get();
        let good = || self.node.replicas().good(engine.steady_ms, config.min_replicas_max_lag.get());
        let few = !following && (self.node.doubts_data() || wanted > 0 && good() < wanted as usize);
        engine.gates.set(Gates::READ_ONLY, read_only);
        engine.gates.set(Gates::STALE, stale);
        engine.disk_error = if aof_fails { self.aof_error() } else { error::MISCONF };
        engine.gates.set(Gates::MISCONF, misconf);
        engine.gates.set(Gates::FEW_REPLICAS, few);
        engine.gates.set(Gates::LOADING, self.is_loading());
        engine.gates.set(Gates::ASKING, self.asking.as_ref().is_some_and(|asking| asking.is_last()));
        let receiving = self.receiving();
        engine.gates.set(Gates::RECEIVING, receiving.is_some() || self.node.lineage().is_missing());
        engine.gates.set(Gates::ASYNC_LOADING, receiving == Some(OldData::Served));
        engine.stats.promotions += u64::from(engine.store.is_replica && !following);
        engine.store.is_replica = following;
        crate::os::log::set_role(if following { b'S' } else { b'M' });
    }
}

impl Host for Services {
    fn command(&mut self, command: HostCommand, engine: &mut Engine, args: &Args) -> Result {
        use crate::commands::{acl, config, debug, info, memory, migrate, persistence, replication};
        match command {
            HostCommand::AclGenPass => acl::genpass(engine, args),
            HostCommand::AclLoad => acl::load(engine),
            HostCommand::AclSave => acl::save(engine),
            HostCommand::BgRewriteAof => persistence::bgrewriteaof(self, engine),
            HostCommand::BgSave => persistence::bgsave(self, engine, args),
            HostCommand::ConfigGet => config::get(engine, args),
            HostCommand::ConfigHelp => config::help(engine),
            HostCommand::ConfigSet => config::set(self, engine, args),
            HostCommand::ConfigRewrite => config::rewrite(self, engine),
            HostCommand::ConfigResetStat => config::reset_stat(self, engine),
            HostCommand::Debug => debug::debug(self, engine, args),
            HostCommand::Failover => replication::failover(self, engine, args),
            HostCommand::Info => info::info(self, engine, args),
            HostCommand::LastSave => persistence::lastsave(self, engine),
            HostCommand::MemoryDoctor => memory::doctor(self, engine),
            HostCommand::MemoryMallocStats => memory::malloc_stats(engine),
            HostCommand::MemoryPurge => memory::purge(engine),
            HostCommand::MemoryStats => memory::stats(self, engine),
            HostCommand::Migrate => migrate::migrate(self, engine, args),
            HostCommand::Psync => replication::psync(self, engine, args),
            HostCommand::ReplConf => replication::replconf(self, engine, args),
            HostCommand::ReplicaOf => replication::replicaof(self, engine, args),
            HostCommand::Role => replication::role(self, engine),
            HostCommand::Save => persistence::save(self, engine),
            HostCommand::Sentinel => crate::drivers::sentinel::command(self, engine, args),
            HostCommand::Shutdown => persistence::shutdown(self, engine, args),
            HostCommand::Sync => replication::sync(self, engine),
            HostCommand::Wait => replication::wait(self, engine, args),
            HostCommand::WaitAof => replication::waitaof(self, engine, args),
        }
    }
}
