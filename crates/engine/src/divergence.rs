//! Errors on the link between a primary and its replica: signs that their data differs.

use crate::client::{Class, Client, ClientFlags};
use crate::config::values::PropagationError;
use crate::engine::{Engine, Order};
use crate::error::{self, Error};

/// Errors of a primary's command after which the rest of its stream must not run. The primary has a database, a type, an option or a string
/// that we lack, and what follows relies on it; or its transactions do not pair up, and our append-only file could not be loaded with them.
const BREAK_THE_STREAM: [Error; 7] = [
    error::DB_OUT_OF_RANGE,
    error::BAD_DATA,
    error::BAD_DUMP,
    error::SYNTAX,
    error::STRING_TOO_LONG,
    error::NESTED_MULTI,
    error::EXEC_WITHOUT_MULTI,
];

impl Engine {
    /// Whether the running client is our primary, and nothing more of its stream may run.
    #[inline]
    pub(crate) fn is_stream_broken(&self) -> bool {
        let flags = self.clients.get(self.current).map_or(ClientFlags::default(), |client| client.flags);
        flags.any(ClientFlags::CLOSING) && flags.any(ClientFlags::PRIMARY)
    }

    /// An error on the link between a primary and its replica reaches nobody, and may mean that their data is no longer
    /// the same: the operator is to know.
    ///
    /// # Panics
    /// On a read-only replica of whose operator `propagation-error-behavior` says that it must rather not serve such data.
    #[cold]
    pub(crate) fn tell_of_divergence(&mut self, error: &Error, command: &str) {
        let class = self.clients.get(self.current).map(Client::class);
        let (us, them) = match class {
            Some(Class::Primary) => ("replica", "master"),
            Some(Class::Replica) => ("master", "replica"),
            Some(Class::Normal | Class::PubSub) | None => return,
        };
        self.stats.unexpected_errors += 1;
        let text = String::from_utf8_lossy(error.text());
        if class == Some(Class::Primary) && BREAK_THE_STREAM.contains(error) {
            let what = format!("the command '{command}', which this server cannot carry out: {text}");
            return self.break_stream(what);
        }
        let must_end = match self.config.propagation_error_behavior {
            PropagationError::Resync | PropagationError::Ignore => false,
            PropagationError::Panic | PropagationError::PanicOnReplicas => self.config.replica_read_only,
        };
        assert!(
            !(must_end && class == Some(Class::Primary)),
            "This {us} panicked sending an error to its {them}: '-{text}' after processing the command '{command}' (propagation-error-behavior)"
        );
        self.orders.push_back(Order::Warn(format!(
            "== CRITICAL == This {us} is sending an error to its {them}: '-{text}' after processing the command '{command}'"
        )));
    }
}
