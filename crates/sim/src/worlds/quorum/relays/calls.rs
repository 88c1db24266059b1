//! The calls of relayed clients on the wire, and the checks that each runs once and in its order.
//!
//! ```text
//!   GET|PUT|SAY|POP|COMMIT n PADDING DB QUEUED               n is the call's number in the history
//!   USE DB | WATCH KEY | BEGIN 0|1 | QUEUE                   these get +OK
//!   TAIL n KEY $|VERSION                                     it blocks like `XREAD`, and then gets +OK
//!   n TRY ANSWER|- [PADDING]\n                               TRY is the number of the run, or - for a read
//! ```
//! `SAY` publishes. `POP` is a write that first blocks for a while. `COMMIT` is a write that needs the `BEGIN` before it, and so many
//! `QUEUE` in between. After `BEGIN 0` the transaction cannot move. Each call names the database that its client has chosen.

use super::{
    ANSWERS_LOST_WRITE, CALL_IS_OUT_OF_ORDER, Surroundings, WATCH_MISSES_CHANGE, WRITE_IS_DENIED, WRITE_RUNS_TWICE,
};
use crate::quorum::store::{Command, Value, Version};
use relay::{Code, LinkDoubt, RequestKind, Resolution, State};
use resp::{Args, Out};
use std::collections::BTreeMap;

/// One of this many reads has a reply of which a receipt keeps only the hash.
const LONG_READ_ONE_IN: u32 = 4;
const LONG_READ_BYTES: usize = 1100;

/// What a link's request makes its server do.
#[derive(Clone, Copy, Debug)]
pub enum Request {
    /// It only gets `+OK`.
    Plain,
    /// The same for a change of subscriptions on a link whose subscriber can resume.
    Confirmation,
    /// It runs this try of a call, whose effects get so many more bytes.
    Call { number: u32, padding: usize },
}

pub fn kind_of(args: &Args) -> RequestKind {
    match &args[0] {
        b"GET" | b"READ" | b"TAIL" if is_repeatable(args) => RequestKind::Read,
        b"POP" => RequestKind::Blocking,
        b"PUT" | b"BEGIN" | b"QUEUE" | b"COMMIT" | b"PING" | b"AUTH" => RequestKind::Data,
        b"SAY" => RequestKind::Message,
        b"USE" | b"WATCH" | b"LISTEN" | b"IGNORE" => RequestKind::SetUp,
        _ => RequestKind::Other,
    }
}

pub fn is_repeatable(args: &Args) -> bool {
    matches!(&args[0], b"READ" | b"GET") || &args[0] == b"TAIL" && &args[3] != b"$"
}

/// A version of the data as a word of a request or of a state.
pub fn word_of(version: Version) -> Vec<u8> {
    u32::from_le_bytes(version.to_bytes()).to_string().into_bytes()
}

pub fn version_in(word: &[u8]) -> Version {
    Version::from_bytes(number_in::<u32>(word).expect("it is a version").to_le_bytes())
}

pub fn number_in<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// A reply to a call.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    pub call: u32,
    /// The try that has given the answer. A read has none, since it must give the same reply when it runs again.
    pub run: Option<u32>,
    pub answer: Option<Value>,
}

impl Reply {
    pub fn encode(self, out: &mut Out) {
        let answer = self.answer.map_or("-".into(), |answer| answer.to_string());
        let padding =
            if self.run.is_none() && self.call.is_multiple_of(LONG_READ_ONE_IN) { LONG_READ_BYTES } else { 0 };
        let run = self.run.map_or("-".into(), |run| run.to_string());
        out.raw(format!("{} {run} {answer} {}\n", self.call, "x".repeat(padding)).as_bytes());
    }

    pub fn parse(line: &[u8]) -> Option<Self> {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [call, run, answer, _] = words[..] else { return None };
        Some(Self { call: number_in(call)?, run: number_in(run), answer: number_in(answer) })
    }
}

#[derive(Debug)]
struct Call {
    /// The first call of its client.
    client: u32,
    tries: Vec<u32>,
    /// A group that `FORCE` has founded has restored its reply. The group in which it ran may never have committed it.
    is_inherited: bool,
}

/// All relayed calls.
#[derive(Debug, Default)]
pub struct Calls {
    all: BTreeMap<u32, Call>,
    /// The call of each try that has changed data, and the version that it has made.
    writes: BTreeMap<u32, (u32, Version)>,
}

impl Surroundings<'_> {
    /// A client makes a call. `client` is the number of its first one.
    pub(super) fn begin_call(&mut self, command: Command, client: &mut Option<u32>) -> u32 {
        let number = self.check.history.begin(command);
        let call = Call { client: *client.get_or_insert(number), tries: Vec::new(), is_inherited: false };
        self.check.relays.calls.all.insert(number, call);
        number
    }

    pub(super) fn command_of(&self, call: u32) -> Command {
        self.check.history.calls[call as usize].command
    }

    /// This server is about to run a call. Returns the number of the try.
    pub(super) fn try_call(&mut self, call: u32) -> u32 {
        let is_first = self.check.relays.calls.all[&call].tries.is_empty();
        let number = if is_first { call } else { self.check.history.repeat(call) };
        self.judge_turn(call);

        // The reply to a read does not tell which try has made it.
        if is_first || !matches!(self.command_of(call), Command::Get(_)) {
            self.check.history.postpone(number);
        }

        self.check.relays.calls.all.get_mut(&call).expect("the call has begun").tries.push(number);
        self.wire.tell(|| format!("server {}: runs the relayed call {call} as {number}", self.s));
        number
    }

    /// This server's data must have neither this call nor a later one of its client.
    pub(super) fn judge_turn(&mut self, call: u32) {
        let Calls { all, writes } = &self.check.relays.calls;
        let Call { client, tries, .. } = &all[&call];
        if tries.is_empty() {
            return;
        }

        let version = self.server().store.version;
        let own = writes
            .range(call..)
            .map(|(_, write)| *write)
            .filter(|(other, _)| *other >= call && all[other].client == *client);
        let held = own.filter(|(_, made)| self.check.tree.includes(version, *made)).map(|(other, _)| other).min();
        match held {
            Some(other) if other == call => self.find(WRITE_RUNS_TWICE),
            Some(_) => self.find(CALL_IS_OUT_OF_ORDER),
            None => {}
        }
    }

    /// This try of a call has changed this server's data.
    pub(super) fn note_write(&mut self, call: u32, run: u32) {
        self.check.relays.calls.writes.insert(run, (call, self.server().store.version));
    }

    /// This server has resolved a doubt, or has refused it with this text.
    pub(super) fn judge_verdict(&mut self, doubt: &LinkDoubt, verdict: Result<&Resolution, String>) {
        self.wire.tell(|| format!("server {}: {doubt:?}: {:?}", self.s, verdict.as_ref().map(|found| found.executed)));
        if let Ok(resolution) = verdict {
            self.check.counts.resolutions += 1;
            self.judge_restored(&resolution.replies);
        } else if verdict.is_err_and(|why| why == Code::Backlog.text()) {
            self.judge_short_backlog(doubt);
        }
    }

    /// This server has taken these replies from its receipts, so it answers for their writes.
    fn judge_restored(&mut self, replies: &[u8]) {
        let store = self.server().store;
        let group = self.check.group_of(store);

        for reply in replies.split(|byte| *byte == b'\n').filter_map(Reply::parse) {
            let call = self.check.relays.calls.all.get_mut(&reply.call).expect("the call has begun");
            let Some(run) = reply.run.or(call.tries.last().copied()) else { continue };
            call.is_inherited |= self.check.history.calls[run as usize].group != group;

            let Some(&(_, version)) = self.check.relays.calls.writes.get(&run) else { continue };
            self.check.counts.restored_writes += 1;

            if self.check.tree.includes(store.version, version) {
                self.check.reply_leaves(self.s, store.record.expect("only a group has receipts"), version);
            } else {
                self.find(ANSWERS_LOST_WRITE);
            }
        }
    }

    /// This server takes a session that has watched a key. The session's name is the version of the data in which a
    /// primary has last found that key unchanged.
    pub(super) fn judge_watches(&mut self, state: &State) {
        let Some(watches) = &state.watches else {
            self.check.counts.failed_watches += 1;
            return;
        };

        self.check.counts.kept_watches += 1;
        let key = usize::from(watches.keys()[0].name[0]);
        let changed = self.server().store.changed[key];
        if !self.check.tree.includes(version_in(&state.name), changed) || self.server().script_key == Some(key) {
            self.find(WATCH_MISSES_CHANGE);
        }
    }

    /// A client gets a reply.
    pub(super) fn end_call(&mut self, reply: Reply) {
        self.check.counts.relayed_calls += 1;
        self.check.counts.proxied_calls += u64::from(self.server.is_none());

        // The tries of a read differ only in their groups, and the checker judges each group by itself.
        let Call { tries, is_inherited, .. } = &self.check.relays.calls.all[&reply.call];
        let group_of = |run: &u32| self.check.history.calls[*run as usize].group;
        let of_read = tries.last().filter(|last| tries.iter().all(|run| group_of(run) == group_of(last)));
        if let Some(run) = reply.run.or(of_read.copied())
            && !is_inherited
        {
            self.check.answered(run, reply.answer);
        }
    }

    /// A relay has told a client that this call has not run. Only a try that an election has discarded counts as none.
    pub(super) fn deny_call(&mut self, call: u32) {
        let Calls { all, writes } = &self.check.relays.calls;
        let made = Vec::from_iter(all[&call].tries.iter().filter_map(|run| Some((*run, writes.get(run)?.1))));

        for (run, version) in made {
            if self.check.is_discarded(version) {
                // The history proves at the end that the try has not returned.
                self.check.answered(run, None);
            } else {
                self.find(WRITE_IS_DENIED);
            }
        }
    }
}
