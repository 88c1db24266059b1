//! A session that stands for a whole group with shards. What would reach one shard either covers all, or says so.

use super::options::{Mode, Options};
use super::session::Session;
use base::slots::SlotSet;
use client::Refusal;
use client::group::SlotOwners;
use client::listing::Address;
use client::reply::text;
use resp::Value;

/// The commands that go to every shard.
const FOR_ALL: [&str; 6] = ["dbsize", "flushall", "flushdb", "keys", "script flush", "script load"];
/// The commands that a group's primary answers for the whole group, and a shard's primary only for its shard.
const FOR_ONE: [&str; 22] = [
    "acl log",
    "bgrewriteaof",
    "bgsave",
    "client kill",
    "client list",
    "client pause",
    "client unpause",
    "config resetstat",
    "function kill",
    "info",
    "lastsave",
    "latency",
    "memory stats",
    "monitor",
    "pubsub",
    "randomkey",
    "save",
    "scan",
    "script exists",
    "script kill",
    "slowlog",
    "swapdb",
];

/// Why a request has not covered all shards.
#[derive(Debug, thiserror::Error)]
pub enum Incomplete {
    /// The shards cannot be listed, for this reason.
    #[error("the group's shards cannot be listed: {0}")]
    Unlisted(String),
    /// Some slots have no owner.
    #[error("some slots have no shard. Run rekindle group")]
    Uncovered,
    /// This primary cannot be used, so no shard has got the request.
    #[error("this needs all shards, so nothing was done. The shard of {0} fails: {1}")]
    Unready(Address, String),
    /// This primary has failed after so many others had run the command.
    #[error("only {2} of the shards have run the command. The shard of {0} fails: {1}")]
    Failed(Address, String, usize),
    /// The slots have other owners than before the request.
    #[error("slots have moved meanwhile, so keys may have been missed. Repeat the command")]
    Moved,
    /// The mode with this option works on one server. The second field is the advice.
    #[error("the group has shards, and {0} would reach only one. {1}-h and -p choose one server")]
    Mode(&'static str, &'static str),
}

/// The client only prints its errors.
impl From<Incomplete> for String {
    fn from(error: Incomplete) -> Self {
        format!("Error: {}", base::text::as_line(&error.to_string()))
    }
}

/// The primaries and their slots.
#[derive(PartialEq, Eq)]
pub struct Owners(Vec<(Address, SlotSet)>);

impl Owners {
    pub fn ask(session: &mut Session) -> Result<Self, Incomplete> {
        let reply = text(&session.call(&[b"CLUSTER", b"NODES"]).map_err(Incomplete::Unlisted)?);
        let owners = SlotOwners::parse(&reply).ok_or(Incomplete::Unlisted(reply))?;
        if !owners.is_complete() {
            return Err(Incomplete::Uncovered);
        }
        Ok(Self(owners.into_lines().into_iter().map(|line| (line.address, line.slots)).collect()))
    }

    /// A session with each primary, once all have shown that they serve.
    pub fn connect(&self, model: &Session) -> Result<Vec<Session>, Incomplete> {
        let mut sessions = Vec::new();
        for (address, _) in &self.0 {
            let unready = |why| Incomplete::Unready(address.clone(), why);
            let target = model.options.target.at(address);
            let mut session = Session::new(Options { target, has_address: true, ..model.options.clone() });

            let reply = session.call(&[b"DBSIZE"]).map_err(unready)?;
            if let Err(refusal) = Refusal::check("dbsize", reply)
                && !refusal.denies_command()
            {
                return Err(unready(refusal.text));
            }
            if session.db != model.options.target.db {
                return Err(unready("the database cannot be selected".into()));
            }
            sessions.push(session);
        }
        Ok(sessions)
    }

    /// A key whose slot has moved may have been on neither shard when that was visited.
    pub fn confirm(&self, session: &mut Session) -> Result<(), Incomplete> {
        if Self::ask(session)? == *self { Ok(()) } else { Err(Incomplete::Moved) }
    }
}

/// `lower` has the first two words of a request, in lower case.
fn is_among(names: &[&str], lower: &[String]) -> bool {
    names.contains(&lower[0].as_str()) || names.contains(&lower.join(" ").as_str())
}

/// Runs a command on all shards if it concerns them all, and returns the joined reply.
pub fn run(session: &mut Session, lower: &[String], words: &[Vec<u8>]) -> Result<Option<Value>, Incomplete> {
    if !session.spans_shards || session.subscribed > 0 {
        return Ok(None);
    }

    let is_for_all = is_among(&FOR_ALL, lower);
    if is_for_all && !session.in_multi {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        return call_all(session, &words).map(Some);
    }

    let is_script = lower[0].starts_with("eval") || lower[0].starts_with("fcall");
    let is_keyless_script = is_script && words.get(2).is_some_and(|count| count == b"0");
    if is_for_all || is_keyless_script || is_among(&FOR_ONE, lower) {
        note(session);
    }
    Ok(None)
}

/// Sends a command to each shard. Counts are added, and lists are joined.
pub fn call_all(session: &mut Session, words: &[&[u8]]) -> Result<Value, Incomplete> {
    let owners = Owners::ask(session)?;
    let mut joined = Value::Null;

    for (done, mut shard) in owners.connect(session)?.into_iter().enumerate() {
        let address = shard.options.target.address();
        let failed = |why| Incomplete::Failed(address.clone(), why, done);
        joined = match (joined, shard.call(words).map_err(failed)?) {
            (_, error @ Value::Error(_)) if done == 0 => return Ok(error),
            (_, error @ Value::Error(_)) => return Err(failed(text(&error))),
            (Value::Int(sum), Value::Int(count)) => Value::Int(sum.saturating_add(count)),
            (Value::Array(mut all), Value::Array(more)) => {
                all.extend(more);
                Value::Array(all)
            }
            (_, reply) => reply,
        };
    }

    owners.confirm(session)?;
    Ok(joined)
}

fn note(session: &Session) {
    eprintln!(
        "Note: this reaches only the shard of {}. --scan and --cluster call COMMAND reach all shards.",
        session.options.target.shown()
    );
}

/// Refuses a mode whose result would be a part of the data, and notes one that watches a single server.
pub fn check_mode(session: &mut Session, mode: &Mode) -> Result<(), Incomplete> {
    if !session.spans_shards {
        return Ok(());
    }

    let (option, advice) = match mode {
        Mode::Rdb(_) => ("--rdb", "--cluster backup DIR saves all. "),
        Mode::Pipe => ("--pipe", "Without it, each line of the input goes to the shard of its key. "),
        Mode::Replica => ("--replica", ""),
        Mode::LruTest(_) => ("--lru-test", ""),
        Mode::Stat | Mode::Latency | Mode::LatencyHistory | Mode::LatencyDist => {
            note(session);
            return Ok(());
        }
        Mode::Commands
        | Mode::Intrinsic(_)
        | Mode::Scan
        | Mode::BigKeys
        | Mode::MemKeys(_)
        | Mode::HotKeys
        | Mode::FunctionsRdb(_)
        | Mode::TestHints(_) => return Ok(()),
    };
    if Owners::ask(session)?.0.len() == 1 { Ok(()) } else { Err(Incomplete::Mode(option, advice)) }
}
