//! The link over which a replica asks its primary for the offset, and what is said on it.
//!
//! ```text
//!   REPLCONF read-offset 1 [DB KEY …]    +OFFSET replication-id offset deviation committed|- unix-ms idle-ms keys|- user-removals run-id [LOCAL-USER …]
//!                                        -RELAY reason
//! ```

use super::api::{History, Position, Reason};
use super::gate::ReadOffset;
use crate::api::Settings;
use crate::handshake::{ANSWER_BYTES_MAX, greet};
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use base::num::parse_i64;

/// The option of `REPLCONF` that asks.
pub const QUESTION: &str = "read-offset";
/// One question tells of at most so many accesses, which the primary notes within a millisecond.
pub const ACCESSES_MAX: usize = 2048;
/// Their keys have at most so many bytes together.
const ACCESS_BYTES_MAX: usize = 128 << 10;

/// What the primary demands of local reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// It closes a session that has sent it nothing for so many milliseconds; 0 for never.
    pub idle_ms: i64,
    /// It evicts by LRU or LFU, and so wants to know which keys are read.
    pub wants_accesses: bool,
    /// A number that changes whenever one of its users may have been removed.
    pub user_removals: u64,
    /// Its run ID, which has the form of a replication ID.
    pub run_id: Option<History>,
    /// The users that it does not share, and so has to vouch for. No name has white space.
    pub local_users: Vec<(Trust, Vec<u8>)>,
}

/// Which sessions of a user that is not shared may read anything on the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Perhaps none: the user has limits, or does not exist.
    Nobody = b'-' as isize,
    /// Those that have logged in.
    LoggedIn = b'+' as isize,
    /// All, since the user needs no password.
    Anybody = b'*' as isize,
}

/// The primary's reply to a question.
pub type Reply = Result<(ReadOffset, Terms), Reason>;

/// Writes that reply.
pub fn encode_reply(reply: &Reply, out: &mut resp::Out) {
    let (answer, terms) = match reply {
        Ok(both) => both,
        Err(reason) => return out.error(format!("RELAY {}", reason.word()).as_bytes()),
    };
    let committed = if answer.is_committed { "committed" } else { "-" };
    let keys = if terms.wants_accesses { "keys" } else { "-" };
    let numbers = format!(
        " {} {:x} {committed} {} {} {keys} {}",
        answer.position.offset, answer.deviation, answer.unix_ms, terms.idle_ms, terms.user_removals
    );
    let run_id = terms.run_id.as_ref().map_or(&b"-"[..], |run_id| run_id.as_bytes());
    for part in [b"+OFFSET ", answer.position.history.as_bytes(), numbers.as_bytes(), b" ", run_id] {
        out.buf.extend_from_slice(part);
    }
    for (trust, user) in &terms.local_users {
        assert!(!user.iter().any(u8::is_ascii_whitespace), "the name of a user is one word");
        out.buf.extend([b' ', *trust as u8]);
        out.buf.extend_from_slice(user);
    }
    out.buf.extend_from_slice(b"\r\n");
}

fn parse_answer(line: &[u8]) -> Option<(ReadOffset, Terms)> {
    let mut words = line.strip_prefix(b"+OFFSET ")?.split(|byte| *byte == b' ');
    let history = History::parse(words.next()?)?;
    let position = Position { history, offset: parse_i64(words.next()?)?.try_into().ok()? };
    let deviation = u64::from_str_radix(str::from_utf8(words.next()?).ok()?, 16).ok()?;
    let is_committed = parse_switch(words.next()?, b"committed")?;
    let (unix_ms, idle_ms) = (parse_i64(words.next()?)?, parse_i64(words.next()?)?);
    let wants_accesses = parse_switch(words.next()?, b"keys")?;
    let user_removals = parse_i64(words.next()?)?.try_into().ok()?;
    let run_id = match words.next()? {
        b"-" => None,
        word => Some(History::parse(word)?),
    };
    let terms = Terms {
        idle_ms,
        wants_accesses,
        user_removals,
        run_id,
        local_users: words.map(parse_user).collect::<Option<_>>()?,
    };
    Some((ReadOffset { position, is_committed, deviation, unix_ms }, terms))
}

fn parse_user(word: &[u8]) -> Option<(Trust, Vec<u8>)> {
    let (sign, name) = word.split_first()?;
    let trust = [Trust::Nobody, Trust::LoggedIn, Trust::Anybody].into_iter().find(|trust| *trust as u8 == *sign)?;
    Some((trust, name.to_vec()))
}

fn parse_switch(word: &[u8], on: &[u8]) -> Option<bool> {
    (word == on || word == b"-").then_some(word == on)
}

/// The keys that were read since the last question, as that question's arguments.
#[derive(Debug, Default)]
pub struct Accesses {
    arguments: resp::Out,
    count: usize,
}

impl Accesses {
    /// Returns whether there was room.
    pub fn add(&mut self, db: usize, key: &[u8]) -> bool {
        let has_room = self.count < ACCESSES_MAX && self.arguments.buf.len() + key.len() <= ACCESS_BYTES_MAX;
        if has_room {
            self.arguments.bulk_int(db as i64);
            self.arguments.bulk(key);
            self.count += 1;
        }
        has_room
    }
}

/// The link cannot be used further.
#[derive(Debug, PartialEq, Eq)]
pub struct Broken;

/// The replica's end of the link.
#[derive(Debug)]
pub struct QuestionLink {
    pub is_connected: bool,
    /// The replies to the greeting and to `AUTH` that are still to come. If those fail, so do the questions.
    greetings: usize,
    input: Vec<u8>,
    pub output: Vec<u8>,
}

impl QuestionLink {
    pub fn new(settings: &Settings) -> Self {
        let mut output = Vec::new();
        let greetings = 1 + usize::from(greet(settings, &mut output));
        Self { is_connected: false, greetings, input: Vec::new(), output }
    }

    /// Adds a question, which takes the accesses along.
    pub fn ask(&mut self, accesses: &mut Accesses) {
        let words = (3 + 2 * core::mem::take(&mut accesses.count)).to_string();
        for part in [b"*", words.as_bytes(), b"\r\n$8\r\nREPLCONF\r\n$11\r\n", QUESTION.as_bytes(), b"\r\n$1\r\n1\r\n"]
        {
            self.output.extend_from_slice(part);
        }
        self.output.append(&mut accesses.arguments.buf);
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// The next reply to a question, if it has arrived.
    pub fn next_reply(&mut self) -> Result<Option<Reply>, Broken> {
        loop {
            let Some(end) = self.input.iter().position(|byte| *byte == b'\n') else {
                return if self.input.len() <= ANSWER_BYTES_MAX { Ok(None) } else { Err(Broken) };
            };
            let line = self.input[..end].strip_suffix(b"\r").ok_or(Broken)?;
            let reply = if self.greetings > 0 { None } else { Some(parse_reply(line)?) };
            // The greeting is a `PING` with an argument, so its reply has two lines.
            self.greetings -= usize::from(reply.is_none() && !line.starts_with(b"$"));
            self.input.drain(..=end);
            if reply.is_some() {
                return Ok(reply);
            }
        }
    }
}

fn parse_reply(line: &[u8]) -> Result<Reply, Broken> {
    if let Some(word) = line.strip_prefix(b"-RELAY ") {
        return Ok(Err(Reason::ALL
            .into_iter()
            .find(|known| known.word().as_bytes() == word)
            .unwrap_or(Reason::Primary)));
    }
    // An earlier release does not know the question. After other errors a new link logs in again.
    if line.starts_with(b"-ERR Unrecognized REPLCONF option") {
        return Ok(Err(Reason::Primary));
    }
    parse_answer(line).map(Ok).ok_or(Broken)
}
