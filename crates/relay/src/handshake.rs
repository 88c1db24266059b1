//! The relay's side of opening a link.
//!
//! ```text
//!   PING rekindle-relay, AUTH, HELLO 2, REPLCONF relay … ─┬─► the answer of a Rekindle server
//!                                                         ├─► it lacks scripts ─► REPLCONF relay … with their texts
//!                                                         └─► an unknown option ─► RESET, PING ─► a plain relay
//! ```
//! The link has the rights of the replication user until the primary confirms that it has dropped them. So no byte of the client leaves
//! before the handshake has ended.

use crate::api::{Settings, View};
use crate::introduction::{Answer, Introduction};
use crate::mutants::{Mutant, breaks};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use resp::Value;

/// Every session's link begins with these bytes. A `primary-port` refuses a connection that begins with them, which prevents relay loops.
pub const GREETING: &[u8] = b"*2\r\n$4\r\nPING\r\n$14\r\nrekindle-relay\r\n";
/// The maximum length of an incomplete reply during a handshake or on the question link.
pub const ANSWER_BYTES_MAX: usize = 16 << 10;

/// How a handshake ends.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server has answered the introduction.
    Answered(Answer),
    /// The remote server or the relay's own server has reached `maxclients`.
    Full,
    /// The server is a primary without relay support. `RESET` has put the link into the state of a new connection.
    Plain {
        /// Its default user needs no password.
        is_open: bool,
    },
}

impl Outcome {
    /// Whether a server that would take a session is outside this server's commit quorum.
    pub fn is_stranger(&self, view: &View) -> bool {
        if breaks(Mutant::TrustsAddress) {
            return false;
        }
        let Some(own) = &view.group else { return false };
        match self {
            Self::Answered(Answer::Relaying { group: Some(group), .. }) => group != own,
            // A primary of an earlier release names no quorum. Compare its replication ID, which the replication link has checked.
            Self::Answered(Answer::Relaying { group: None, history, .. }) => *history != view.history,
            Self::Plain { .. } => true,
            Self::Full
            | Self::Answered(Answer::Follows(_) | Answer::Later(_) | Answer::Denied(_) | Answer::Gone(_))
            | Self::Answered(Answer::NeedsScripts(_) | Answer::Lapsed) => false,
        }
    }
}

/// The requests whose replies are awaited, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Greeting,
    Auth,
    Hello,
    Introduction,
    Reset,
    Ping,
}

/// The relay's progress in opening a link to a server.
#[derive(Debug)]
pub struct Handshake {
    step: Step,
    logs_in: bool,
    is_replica: bool,
    introduction: Introduction,
    /// For each script of the session, whether the server has asked for its text.
    needed: Vec<bool>,
    /// Received bytes that are not parsed yet. Once the handshake has ended, they are the beginning of the frames.
    pub input: Vec<u8>,
    /// What is to be sent.
    pub output: Vec<u8>,
}

impl Handshake {
    pub fn new(settings: &Settings, introduction: Introduction) -> Self {
        let mut output = Vec::new();
        let logs_in = greet(settings, &mut output);
        resp::encode_command(&mut output, [&b"HELLO"[..], b"2"].into_iter());
        introduction.encode(|_| false, &mut output);
        let needed = alloc::vec![false; introduction.token.scripts.len()];
        Self { step: Step::Greeting, logs_in, is_replica: false, introduction, needed, input: Vec::new(), output }
    }

    /// The term of the contact that the link was introduced with.
    pub fn term(&self) -> Option<u64> {
        self.introduction.tie.as_ref().map(|tie| tie.term)
    }

    /// Repeats the introduction with the texts that the server has asked for. Returns false if it has asked for no further one.
    fn send_scripts(&mut self, asked: &[bool]) -> bool {
        let mut has_more = false;
        for (is_needed, is_asked) in self.needed.iter_mut().zip(asked) {
            has_more |= *is_asked && !*is_needed;
            *is_needed |= is_asked;
        }
        if has_more {
            self.introduction.encode(|index| self.needed[index], &mut self.output);
        }
        has_more
    }

    pub fn receive(&mut self, bytes: &[u8]) -> Option<Outcome> {
        self.input.extend_from_slice(bytes);
        loop {
            let (reply, len) = match resp::parse_value(&self.input) {
                Ok(Some(whole)) => whole,
                Ok(None) if self.input.len() <= ANSWER_BYTES_MAX => return None,
                Ok(None) | Err(_) => return Some(later("its answer is not RESP".into())),
            };
            self.input.drain(..len);
            if let Some(outcome) = self.take(&reply) {
                return Some(outcome);
            }
        }
    }

    fn take(&mut self, reply: &Value) -> Option<Outcome> {
        let line = if let Value::Simple(line) | Value::Error(line) = reply { &line[..] } else { &[] };
        let text = String::from_utf8_lossy(line);
        let unexpected = |what: &str| Some(later(format!("{what} gets {}", shown(line))));
        self.step = match self.step {
            // Without a password NOAUTH is to be expected. After other errors the server closes the connection.
            Step::Greeting | Step::Introduction if text.starts_with("ERR max") => return Some(Outcome::Full),
            Step::Greeting if text.starts_with("DENIED") || text.contains("primary-port") => {
                return unexpected("the connection");
            }
            Step::Greeting if self.logs_in => Step::Auth,
            Step::Auth if text.starts_with("WRONGPASS") => return unexpected("AUTH with masteruser and masterauth"),
            Step::Greeting | Step::Auth => Step::Hello,
            Step::Hello => {
                let is = |value: &Value, word: &[u8]| value.as_bytes() == Some(word);
                self.is_replica = reply.pairs().iter().any(|(name, value)| is(name, b"role") && !is(value, b"master"));
                Step::Introduction
            }
            Step::Introduction if text.starts_with("ERR Unrecognized REPLCONF option") => {
                if self.is_replica {
                    return Some(later("it is a replica, and cannot name its primary to a relay".into()));
                }
                for name in ["RESET", "PING"] {
                    resp::encode_command(&mut self.output, [name.as_bytes()].into_iter());
                }
                Step::Reset
            }
            Step::Introduction => match Answer::parse(&text) {
                Some(Answer::NeedsScripts(asked)) if self.send_scripts(&asked) => Step::Introduction,
                Some(answer) => return Some(Outcome::Answered(answer)),
                None => return unexpected("REPLCONF"),
            },
            Step::Reset if *reply == Value::Simple(b"RESET".to_vec()) => Step::Ping,
            Step::Reset => return unexpected("RESET"),
            Step::Ping => return Some(Outcome::Plain { is_open: !text.starts_with("NOAUTH") }),
        };
        None
    }
}

/// Writes the requests with which a link begins. Returns whether `AUTH` is among them.
pub fn greet(settings: &Settings, output: &mut Vec<u8>) -> bool {
    output.extend_from_slice(GREETING);
    log_in(settings, output)
}

/// Writes `AUTH` if the server has a password for its primary, and returns whether it has.
pub fn log_in(settings: &Settings, output: &mut Vec<u8>) -> bool {
    if !settings.password.is_empty() {
        let words = ["AUTH", &settings.user, &settings.password];
        let words: Vec<&[u8]> = words.iter().filter(|word| !word.is_empty()).map(|word| word.as_bytes()).collect();
        resp::encode_command(output, words.into_iter());
    }
    !settings.password.is_empty()
}

fn later(why: String) -> Outcome {
    Outcome::Answered(Answer::Later(why))
}

/// A peer's error, for the log.
pub fn shown(line: &[u8]) -> String {
    format!("{:?}", base::private::reply_of_peer(&line[..line.len().min(200)]))
}
