//! A connection to one primary of the target.

use super::batch::Write;
use super::error::refusal;
use client::listing::Address;
use client::topology::Discovery;
use client::uri::Target;
use client::{Connection, Failure, Info, Refusal, Session};
use resp::{Value, encode_command};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// So much is sent before the replies are read. A server may stop reading from a client that leaves too many of them unread.
const WINDOW_COMMANDS: usize = 4096;
const WINDOW_BYTES: usize = 1 << 20;
/// The longest reply: a page of `SCAN` with one of the longest keys that a server takes.
const REPLY_BYTES_MAX: usize = 640 << 20;

/// What a server knows a connection by.
#[derive(Clone, Debug)]
pub struct Identity {
    pub run_id: String,
    /// The reply to `CLIENT ID`, unless the user may not ask.
    pub client_id: Result<i64, Refusal>,
}

#[derive(Debug)]
pub struct Link {
    connection: Connection,
    run_id: String,
    client_id: Result<i64, Refusal>,
    db: usize,
    /// How long the server may take for a reply.
    patience: Duration,
    /// Requests have been sent whose replies have not come.
    is_waiting: bool,
}

impl Link {
    pub fn open(address: &Address, access: &Discovery, patience: Duration) -> Result<Self, Failure> {
        let Address { host, port } = address.clone();
        let (is_secure, tls) = (access.tls.is_some(), access.tls.clone().unwrap_or_default());
        let target = Target { host, port, is_secure, tls, ..Target::default() };
        let connection =
            Session::open(&target, access.login.as_slice(), Instant::now() + access.timeout)?.into_connection();
        connection.set_timeout(patience)?;
        let mut link = Self { connection, run_id: String::new(), client_id: Ok(0), db: 0, patience, is_waiting: false };
        link.run_id = link.info(&[b"server"])?.get("run_id").into();
        link.client_id = match link.call("client|id", &[]) {
            Ok(reply) => reply.as_int().ok_or_else(|| refusal("client|id", b"the reply is no number")),
            Err(Failure::Refused(refusal)) => Err(refusal),
            Err(failure) => return Err(failure),
        };
        Ok(link)
    }

    pub fn run_id(&self) -> &str {
        &self.run_id
    }

    /// Closes it. Returns its identity if the server may still run requests of it.
    pub fn abandon(self) -> Option<Identity> {
        self.is_waiting.then_some(Identity { run_id: self.run_id, client_id: self.client_id })
    }

    /// Whether it can take another request.
    pub fn is_usable(&self) -> bool {
        !self.is_waiting
    }

    fn exchange(&mut self, requests: &[u8], count: usize, take: &mut dyn FnMut(Value)) -> Result<(), Failure> {
        assert!(self.is_usable(), "no reply is taken for that of another request");
        self.is_waiting = true;
        self.connection.write_while_it_moves(requests, self.patience)?;
        for _ in 0..count {
            take(self.connection.reply_by(Instant::now() + self.patience, REPLY_BYTES_MAX)?);
        }
        self.is_waiting = false;
        Ok(())
    }

    /// Runs one command. `command` is its name in ACL rules.
    pub fn call(&mut self, command: &'static str, args: &[&[u8]]) -> Result<Value, Failure> {
        let words: Vec<&[u8]> = command.split('|').map(str::as_bytes).chain(args.iter().copied()).collect();
        let (mut request, mut reply) = (Vec::new(), Value::Null);
        encode_command(&mut request, words.into_iter());
        self.exchange(&request, 1, &mut |value| reply = value)?;
        if let Value::Error(error) = &reply { Err(refusal(command, error).into()) } else { Ok(reply) }
    }

    /// Runs commands in a transaction. If the server refuses to queue one, it runs none.
    pub fn transaction(&mut self, commands: &[(&'static str, &[&[u8]])]) -> Result<(), Failure> {
        self.call("multi", &[])?;
        let mut first_refusal = None;
        for &(command, args) in commands {
            match self.call(command, args) {
                Ok(_) => {}
                Err(Failure::Refused(refusal)) => first_refusal = first_refusal.or(Some(refusal)),
                Err(failure) => return Err(failure),
            }
        }
        // `EXEC` also ends a transaction that has failed, and the user may lack `DISCARD`.
        let replies = self.call("exec", &[]);
        if let Some(refusal) = first_refusal {
            return Err(refusal.into());
        }
        for reply in replies?.elements() {
            if let Value::Error(error) = reply {
                return Err(refusal("exec", error).into());
            }
        }
        Ok(())
    }

    pub fn info(&mut self, sections: &[&[u8]]) -> Result<Info, Failure> {
        let reply = self.call("info", sections)?;
        Ok(Info::parse(&String::from_utf8_lossy(reply.as_bytes().unwrap_or_default())))
    }

    /// It waits for the reply: after a `SELECT` that fails in a pipeline, keys would go to another database.
    pub fn select(&mut self, db: usize) -> Result<(), Failure> {
        if self.db != db {
            self.call("select", &[db.to_string().as_bytes()])?;
            self.db = db;
        }
        Ok(())
    }

    /// The memory of these keys of the selected database, in bytes.
    pub fn memory_usage(&mut self, keys: &BTreeSet<Vec<u8>>) -> Result<u64, Failure> {
        let (mut requests, mut outcome) = (Vec::new(), Ok(0));
        for key in keys {
            encode_command(&mut requests, [&b"MEMORY"[..], b"USAGE", key].into_iter());
        }
        self.exchange(&requests, keys.len(), &mut |reply| match (&mut outcome, reply) {
            (Ok(bytes), Value::Int(more)) => *bytes = more.unsigned_abs().saturating_add(*bytes),
            (Ok(_), Value::Error(error)) => outcome = Err(refusal("memory|usage", &error).into()),
            _ => {}
        })?;
        outcome
    }

    /// Sends the writes in a pipeline. Returns the first error of each, if it had one.
    pub fn write(&mut self, writes: &[Write]) -> Result<Vec<Option<Refusal>>, Failure> {
        let mut errors = vec![None; writes.len()];
        let (mut requests, mut senders) = (Vec::new(), Vec::new());
        let mut commands =
            writes.iter().enumerate().flat_map(|(at, write)| write.commands().map(move |bytes| (at, bytes))).peekable();
        while let Some((at, command)) = commands.next() {
            if writes[at].is_asking() {
                encode_command(&mut requests, [&b"ASKING"[..]].into_iter());
                senders.push(at);
            }
            requests.extend_from_slice(command);
            senders.push(at);
            if senders.len() >= WINDOW_COMMANDS || requests.len() >= WINDOW_BYTES || commands.peek().is_none() {
                let (count, mut waiting) = (senders.len(), senders.drain(..));
                self.exchange(&requests, count, &mut |reply| {
                    if let (Some(at), Value::Error(error)) = (waiting.next(), reply) {
                        errors[at].get_or_insert_with(|| refusal("restore", &error));
                    }
                })?;
                requests.clear();
            }
        }
        Ok(errors)
    }
}
