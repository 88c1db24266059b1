//! Errors on the link between a primary and its replica: signs that their data differs.
//!
//! A write that the primary ran and the replica cannot run must never be acknowledged, so it breaks the stream and a full sync follows.
//! The replica skips a failed command only where that is expected or asked for; [`Outcome::of`] has the list.

use crate::clients::{Class, Client, ClientFlags, Origin};
use crate::engine::{Action, Engine};
use crate::error::{self, Error};
use crate::table::Command;
use options::Config;
use options::values::PropagationError;
use spec::Flags;

/// Errors after which the rest of a stream must not run, whatever the settings are. The primary has a database, a type, an option or a string
/// that we lack, and what follows relies on it; or its transactions do not pair up, and our append-only file could not be loaded with them.
const NEVER_SKIPPED: [Error; 7] = [
    error::DB_OUT_OF_RANGE,
    error::BAD_DATA,
    error::BAD_DUMP,
    error::SYNTAX,
    error::STRING_TOO_LONG,
    error::NESTED_MULTI,
    error::EXEC_WITHOUT_MULTI,
];

/// What a replica does when a command of its primary fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// It logs the error and continues: no write of the primary is lost.
    Skip,
    /// The same for a write, so its data differs from now on. Its append-only file says so.
    SkipWrite,
    /// It drops the link and asks for a full sync.
    BreakStream,
    /// It ends the process.
    Panic,
}

impl Outcome {
    fn of(flags: Flags, error: &Error, origin: Origin, config: &Config) -> Self {
        // Redis 6 and older replicate scripts as they came, with the errors that they had on the primary too.
        if origin == Origin::Script {
            return if *error == error::DB_OUT_OF_RANGE { Self::BreakStream } else { Self::Skip };
        }
        if NEVER_SKIPPED.contains(error) {
            return Self::BreakStream;
        }
        // The data of a replica that takes writes or evicts by itself differs anyhow, and a full sync would not cure that.
        if !config.replica_read_only || !config.replica_ignore_maxmemory && config.maxmemory.get() != 0 {
            return Self::SkipWrite;
        }
        let is_verbatim_script = flags.has(Flags::STREAMED_VERBATIM) && error.code() != b"NOSCRIPT";
        let changes_no_data = flags.has(Flags::HEARTBEAT);
        match config.propagation_error_behavior {
            PropagationError::Resync if is_verbatim_script || changes_no_data => Self::Skip,
            PropagationError::Resync => Self::BreakStream,
            PropagationError::Ignore => Self::SkipWrite,
            PropagationError::Panic | PropagationError::PanicOnReplicas => Self::Panic,
        }
    }
}

impl Engine {
    /// An error on the link between a primary and its replica reaches nobody, and may mean that their data is no longer the same.
    ///
    /// # Panics
    /// Where `propagation-error-behavior` asks for that.
    #[cold]
    pub(crate) fn report_divergence(&mut self, error: &Error, command: Option<&Command>) {
        let flags = command.map_or(Flags(0), |command| command.flags);
        let command = command.map_or("<unknown>", |command| command.spec.name);
        if self.core.clients.caller_has(ClientFlags::IMPORT) {
            return self.cluster.fail_import(&mut self.core, error, command);
        }
        let (us, them, outcome) = match self.core.clients.caller().map(Client::class) {
            Some(Class::Primary) => {
                ("replica", "master", Outcome::of(flags, error, self.core.clients.origin, &self.core.config))
            }
            Some(Class::Replica) => ("master", "replica", Outcome::Skip),
            Some(Class::Normal | Class::PubSub) | None => return,
        };
        self.core.stats.unexpected_errors += 1;
        let text = error.logged();
        if outcome == Outcome::SkipWrite {
            self.core.store.propagation.note_skipped_write();
            // A file that is replayed has the deviation already, and its engine has no status.
            if self.core.status.is_replica {
                self.core.store.deviate();
            }
        }
        match outcome {
            Outcome::Skip | Outcome::SkipWrite => self.core.clients.actions.push_back(Action::Warn(format!(
                "== CRITICAL == This {us} is sending an error to its {them}: '-{text}' after processing the command '{command}'"
            ))),
            Outcome::BreakStream => self.core.clients.break_stream(format!("the command '{command}' fails on this server: {text}")),
            Outcome::Panic => panic!(
                "This {us} panicked sending an error to its {them}: '-{text}' after processing the command '{command}' (propagation-error-behavior)"
            ),
        }
    }
}
