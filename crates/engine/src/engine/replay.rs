//! Runs the commands of an append-only file on a private engine, so that loading needs no part of the server's.
//!
//! The commands run as a primary's stream does on a replica: nothing expires, nothing is evicted, and no limit for clients applies.
//! A command that fails ends the replay where it would break that stream.

use crate::clients::{ClientFlags, ClientKey};
use crate::engine::host::{Host, HostCommand};
use crate::engine::{Action, Engine};
use crate::error::{Error, Result};
use crate::rdb::Loaded;
use crate::scripts::LoadedLibraries;
use keyspace::Keyspace;
use options::values::PropagationError;
use options::{Config, databases_option};
use resp::Args;

/// How many warnings a replay keeps.
const WARNINGS_MAX: usize = 10;

/// Why a replay cannot continue.
#[derive(Debug, PartialEq, Eq)]
pub enum ReplayError {
    /// No command has this name.
    UnknownCommand,
    /// The command cannot run here. The text is for the operator.
    Failed(String),
}

/// The only commands in a stream that need a server are `REPLCONF` and `CLUSTER SETSLOT`. Neither changes data.
struct NoServer;

impl Host for NoServer {
    fn command(&mut self, command: HostCommand, _: &mut Engine, _: &Args) -> Result {
        if matches!(command, HostCommand::ReplConf | HostCommand::Cluster) {
            Ok(())
        } else {
            Err(Error::fixed("ERR not available while a file is replayed"))
        }
    }
}

/// An engine with one client: the file.
pub struct Replayer {
    engine: Engine,
    client: ClientKey,
    /// `propagation-error-behavior panic`: any error ends the replay.
    is_strict: bool,
    hashes: Vec<u64>,
    /// The first few errors of commands that were skipped.
    pub warnings: Vec<String>,
}

impl Replayer {
    /// An empty data set with the encodings and command names of `config`. `now_ms` is the Unix time.
    pub fn new(config: &Config, now_ms: i64) -> Self {
        let mut config = config.clone();
        let is_strict = config.propagation_error_behavior == PropagationError::Panic;
        if config.propagation_error_behavior != PropagationError::Ignore {
            config.propagation_error_behavior = PropagationError::Resync;
        }
        (config.replica_read_only, config.replica_ignore_maxmemory) = (true, true);
        // The table is only collected here. The server follows it when it gets the data.
        config.replicate_acl = false;
        config.replicate_config = false;
        config.notify_keyspace_events = Config::default().notify_keyspace_events;
        // With a clock that stands still no script is put aside.
        let mut engine = Engine::new(config, now_ms as u64, || 0);
        engine.core.set_time(now_ms);
        engine.core.store.is_replica = true;
        let client = engine.core.clients.add(String::new(), String::new(), -1, now_ms);
        engine.core.clients[client].flags.set(ClientFlags::PRIMARY, true);
        (engine.core.clients[client].logged_in, engine.core.clients[client].authenticated) = (true, true);
        Self { engine, client, is_strict, hashes: Vec::new(), warnings: Vec::new() }
    }

    /// From here on a command that fails is skipped with a warning: the server that wrote the file has skipped it too.
    pub fn skip_failures(&mut self) {
        self.engine.core.config.propagation_error_behavior = PropagationError::Ignore;
    }

    /// The engine that holds the data so far.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The last record of a commit quorum so far.
    pub fn record(&self) -> Option<&str> {
        self.engine.quorum_record.as_deref()
    }

    /// The last ancestry of a commit quorum so far.
    pub fn ancestry(&self) -> Option<&str> {
        self.engine.quorum_ancestry.as_deref()
    }

    /// Starts from the data of an RDB file.
    pub fn start_from(&mut self, loaded: Loaded) {
        self.engine.quorum_ancestry = loaded.replication.as_ref().and_then(|position| position.ancestry.clone());
        self.engine.quorum_record = loaded.replication.and_then(|position| position.quorum);
        self.engine.core.store.replace_data(loaded.keyspace);
        self.engine.core.store.has_met_blessing = loaded.has_blessed_keys;
        self.engine.core.store.deviation = crate::store::deviation::Deviation::adopted(loaded.deviation);
        self.engine.sharing.replace_shared(&mut self.engine.core, &loaded.shared);
        self.engine.core.replace_notes(loaded.notes);
        self.engine.core.scripts.replace_functions(loaded.functions);
    }

    /// Runs commands in database `db`, after prefetching their keys.
    ///
    /// # Errors
    /// The index of the first command that cannot run, and why.
    pub fn run(&mut self, db: usize, commands: &[Args]) -> std::result::Result<(), (usize, ReplayError)> {
        let databases = self.engine.core.store.keyspace.databases();
        if db >= databases {
            let option = databases_option(self.engine.core.store.keyspace.order());
            let text = format!("database {db} is beyond the {databases} that there are: raise the option `{option}`");
            return Err((0, ReplayError::Failed(text)));
        }
        // Nearly every write has its key first. A wrong guess only costs the prefetch.
        self.hashes.clear();
        let data = self.engine.core.store.keyspace.db(db);
        self.hashes.extend(commands.iter().map(|args| args.get(1).map_or(0, |key| data.hash(key))));
        data.prefetch(&self.hashes, &());
        self.engine.core.clients[self.client].db = db;
        self.engine.core.begin(self.client);
        let result = commands
            .iter()
            .enumerate()
            .try_for_each(|(index, args)| self.run_one(args, self.hashes[index]).map_err(|error| (index, error)));
        self.engine.core.end();
        drop(self.engine.core.store.keyspace.take_trash());
        self.engine.core.scripts.discarded.clear();
        result
    }

    fn run_one(&mut self, args: &Args, hash: u64) -> std::result::Result<(), ReplayError> {
        let engine = &mut self.engine;
        let command = engine.core.find_plain(args).map_or_else(|| engine.core.resolve(args), Ok).map_err(
            |(command, error)| match command {
                None => ReplayError::UnknownCommand,
                Some(_) => ReplayError::Failed(error.logged()),
            },
        )?;
        if let Some(key) = args.get(1) {
            engine.core.store.hint(key, hash);
        }
        engine.execute(&mut NoServer, Some(command), args);
        engine.core.store.clear_hint();
        assert!(!engine.core.script_suspended(), "a script runs to its end while the clock stands still");
        while let Some(order) = engine.core.clients.actions.pop_front() {
            if let Action::StreamBroken(_, what) = order {
                return Err(ReplayError::Failed(what));
            } else if let Action::Warn(text) = order {
                if self.is_strict {
                    return Err(ReplayError::Failed(format!("{text} (propagation-error-behavior)")));
                }
                self.warnings.extend((self.warnings.len() < WARNINGS_MAX).then_some(text));
            }
        }
        Ok(())
    }

    /// The data. The caller fills in its position and how long loading took.
    pub fn finish(mut self) -> Loaded {
        let functions = LoadedLibraries::take_from(&mut self.engine.core.scripts);
        let keyspace = std::mem::replace(&mut self.engine.core.store.keyspace, Keyspace::new(1));
        Loaded {
            keys: keyspace.iter().map(|db| db.len() as u64).sum(),
            keyspace,
            functions,
            shared: self.engine.sharing.table().clone(),
            deviation: self.engine.core.store.deviation.number(),
            notes: std::mem::take(&mut self.engine.core.notes),
            expired: 0,
            expired_names: Vec::new(),
            empty: 0,
            empty_names: Vec::new(),
            has_blessed_keys: self.engine.core.store.has_met_blessing,
            replication: None,
            stream_db: 0,
            aux: Vec::new(),
            took_ms: 0,
            form: crate::rdb::Form::default(),
        }
    }
}
