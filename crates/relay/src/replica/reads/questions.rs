//! The question link, over which a replica asks its primary for the read offset, and the link's wire format.
//!
//! ```text
//!   REPLCONF read-offset 1 [DB KEY …]    +OFFSET replication-id offset deviation committed|- unix-ms idle-ms keys|- user-removals run-id [LOCAL-USER …]
//!                                        -RELAY reason
//! ```

use crate::api::Settings;
use crate::api::reads::{History, Position, Reason};
use crate::links::greeting::{ANSWER_BYTES_MAX, greet};
use crate::replica::reads::gate::ReadOffset;
use alloc::format;
use alloc::vec::Vec;
use base::num::{format_i64, parse_i64};

/// The `REPLCONF` option of a question.
pub const QUESTION: &str = "read-offset";
/// The maximum number of key accesses that one question reports. The primary records that many within a millisecond.
pub const ACCESSES_MAX: usize = 2048;
/// The maximum total size of the key accesses in one question.
const ACCESS_BYTES_MAX: usize = 128 << 10;

/// The conditions that the primary sets for local reads. It sends them with each answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The primary closes a session that has sent nothing for this many milliseconds; 0 for never.
    pub idle_ms: i64,
    /// The primary evicts by LRU or LFU, so it needs to know which keys are read.
    pub wants_accesses: bool,
    /// A number that changes whenever one of the primary's users may have been removed.
    pub user_removals: u64,
    /// The primary's run ID, which has the form of a replication ID.
    pub run_id: Option<History>,
    /// The users that the primary does not share, and so has to vouch for. No name contains white space.
    pub local_users: Vec<(Trust, Vec<u8>)>,
}

/// For a user that is not shared: which of its sessions the primary allows to read everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Perhaps none: the user has limits, or does not exist.
    Nobody = b'-' as isize,
    /// The sessions that have logged in.
    LoggedIn = b'+' as isize,
    /// All sessions, since the user needs no password.
    Anybody = b'*' as isize,
}

/// The primary's reply to a question.
pub type Reply = Result<(ReadOffset, Terms), Reason>;

/// Encodes the primary's reply to a question.
pub fn encode_reply(reply: &Reply, out: &mut resp::Out) {
    let (answer, terms) = match reply {
        Ok(both) => both,
        Err(reason) => return out.error(format!("RELAY {}", reason.word()).as_bytes()),
    };
    let committed = if answer.is_committed { "committed" } else { "-" };
    let keys = if terms.wants_accesses { "keys" } else { "-" };
    let run_id = terms.run_id.as_ref().map_or(&b"-"[..], |run_id| run_id.as_bytes());
    let deviation = (answer.deviation != 0).then(|| format!("{:x}", answer.deviation));

    // Under light load each read has a question of its own, so this allocates nothing as a rule.
    out.buf.extend_from_slice(b"+OFFSET");
    for word in [
        answer.position.history.as_bytes(),
        format_i64(answer.position.offset as i64, &mut [0; 20]),
        deviation.as_deref().unwrap_or("0").as_bytes(),
        committed.as_bytes(),
        format_i64(answer.unix_ms, &mut [0; 20]),
        format_i64(terms.idle_ms, &mut [0; 20]),
        keys.as_bytes(),
        format_i64(terms.user_removals as i64, &mut [0; 20]),
        run_id,
    ] {
        out.buf.push(b' ');
        out.buf.extend_from_slice(word);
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
    /// Records an access to a key. Returns false if the batch is full.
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
    /// How many replies to the greeting and to `AUTH` are still to come. They are skipped: if the login fails, the questions fail too.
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

    /// Queues a question that also reports the accesses, and empties `accesses`.
    pub fn ask(&mut self, accesses: &mut Accesses) {
        let mut digits = [0; 20];
        let words = format_i64(3 + 2 * core::mem::take(&mut accesses.count) as i64, &mut digits);
        for part in [b"*", words, b"\r\n$8\r\nREPLCONF\r\n$11\r\n", QUESTION.as_bytes(), b"\r\n$1\r\n1\r\n"] {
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
    // Redis and Valkey do not know the question. Any other error closes the link, so that a new link logs in again.
    if line.starts_with(b"-ERR Unrecognized REPLCONF option") {
        return Ok(Err(Reason::Primary));
    }
    parse_answer(line).map(Ok).ok_or(Broken)
}
