//! A session with one primary of the target, and the commands that a restore sends on it.

use super::batch::Write;
use client::{Endpoint, Failure, Patience, Pipeline, Refusal, Session};
use options::values::MigrationLock;
use resp::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// How much is sent before the replies are read. A server may stop reading from a client that leaves too many of them
/// unread.
const WINDOW_COMMANDS: usize = 4096;
const WINDOW_BYTES: usize = 1 << 20;

/// Identifies a connection on a server, so that `CLIENT KILL` can close it.
#[derive(Clone, Debug)]
pub struct ConnectionId {
    pub run_id: String,
    /// The reply to `CLIENT ID`, unless the user may not ask.
    pub client_id: Result<i64, Refusal>,
}

#[derive(Debug)]
pub struct TargetLink {
    pub session: Session,
    pub identity: ConnectionId,
}

impl TargetLink {
    /// `patience` is how long the server may take for a reply.
    pub fn open(endpoint: &Endpoint, patience: Duration) -> Result<Self, Failure> {
        let mut session = endpoint.open()?;
        session.set_patience(Patience::EachReply(patience))?;
        let run_id = session.info(&["server"])?.get("run_id").into();
        let number = |reply: Value| reply.as_int().ok_or_else(|| Refusal::new("client|id", b"the reply is no number"));
        let client_id = session.try_run("client|id", &[])?.and_then(number);
        // Only a locked server needs the name, and the restore checks that right before it locks one.
        _ = session.try_run("client|setname", &[MigrationLock::RESTORE_CLIENT.as_bytes()])?;
        Ok(Self { session, identity: ConnectionId { run_id, client_id } })
    }

    pub fn run_id(&self) -> &str {
        &self.identity.run_id
    }

    /// Runs commands in a transaction. If the server refuses to queue one, it runs none.
    pub fn transaction(&mut self, commands: &[(&'static str, &[&[u8]])]) -> Result<(), Failure> {
        self.session.run("multi", &[])?;
        let mut first_refusal = None;
        for &(command, args) in commands {
            first_refusal = first_refusal.or(self.session.try_run(command, args)?.err());
        }
        // `EXEC` also ends a transaction that has failed, and the user may lack `DISCARD`.
        let replies = self.session.run("exec", &[]);
        if let Some(refusal) = first_refusal {
            return Err(refusal.into());
        }
        for reply in replies?.elements() {
            Refusal::check("exec", reply.clone())?;
        }
        Ok(())
    }

    /// The memory of these keys of the selected database, in bytes.
    pub fn memory_usage(&mut self, keys: &BTreeSet<Vec<u8>>) -> Result<u64, Failure> {
        let mut bytes = 0u64;
        for reply in self.session.pipeline(&Pipeline::of(keys.iter().map(|key| [&b"MEMORY"[..], b"USAGE", key])))? {
            bytes = bytes.saturating_add(Refusal::check("memory|usage", reply)?.as_int().map_or(0, i64::unsigned_abs));
        }
        Ok(bytes)
    }

    /// Sends the writes in a pipeline. Returns the first error of each, if it had one.
    pub fn write(&mut self, writes: &[Write]) -> Result<Vec<Option<Refusal>>, Failure> {
        let mut errors = vec![None; writes.len()];
        let (mut window, mut senders) = (Pipeline::default(), Vec::new());
        let mut commands =
            writes.iter().enumerate().flat_map(|(at, write)| write.commands().map(move |bytes| (at, bytes))).peekable();
        while let Some((at, command)) = commands.next() {
            if writes[at].is_asking() {
                window.push(&["ASKING"]);
            }
            window.push_encoded(command);
            senders.resize(window.count, at);
            if window.count >= WINDOW_COMMANDS || window.bytes.len() >= WINDOW_BYTES || commands.peek().is_none() {
                for (at, reply) in senders.drain(..).zip(self.session.pipeline(&std::mem::take(&mut window))?) {
                    if let Err(refusal) = Refusal::check("restore", reply) {
                        errors[at].get_or_insert(refusal);
                    }
                }
            }
        }
        Ok(errors)
    }
}
