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
use crate::links::greeting::{Greeting, Rejection, greet, line_of, shown};
use crate::mutants::{Mutant, breaks};
use crate::wire::frames::{Frame, FrameReader};
use crate::wire::introduction::{Answer, Introduction, Supervision};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use resp::Value;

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
            Self::Answered(Answer::Relaying { group, .. }) => group.as_ref() != Some(own),
            Self::Plain { .. } => true,
            Self::Full
            | Self::Answered(Answer::Follows(_) | Answer::Later(_) | Answer::Denied(_) | Answer::Gone(_))
            | Self::Answered(Answer::NeedsScripts(_) | Answer::Lapsed) => false,
        }
    }

    /// Whether a primary has taken the session, but will send no heartbeats for its link.
    pub fn lacks_heartbeats(&self) -> bool {
        matches!(self, Self::Answered(Answer::Relaying { supervision, .. }) if *supervision != Supervision::Heard)
    }
}

/// The requests whose replies are awaited after the greeting, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Hello,
    Introduction,
    Reset,
    Ping,
}

/// The relay's progress in opening a link to a server.
#[derive(Debug)]
pub struct Handshake {
    step: Step,
    greeting: Greeting,
    is_replica: bool,
    introduction: Introduction,
    /// For each script of the session, whether the server has asked for its text.
    needed: Vec<bool>,
    /// The answer of a primary that has taken a session in doubt, while the resolution is arriving.
    resolving: Option<(Answer, FrameReader)>,
    /// Received bytes that are not parsed yet. Once the handshake has ended, they are the beginning of the frames.
    pub input: Vec<u8>,
    /// What is to be sent.
    pub output: Vec<u8>,
}

impl Handshake {
    pub fn new(settings: &Settings, introduction: Introduction) -> Self {
        let mut output = Vec::new();
        let greeting = Greeting::Ping { logs_in: greet(settings, &mut output) };
        resp::encode_command(&mut output, [&b"HELLO"[..], b"2"].into_iter());
        introduction.encode(|_| false, &mut output);
        let needed = alloc::vec![false; introduction.token.scripts.len()];
        Self {
            step: Step::Hello,
            greeting,
            is_replica: false,
            introduction,
            needed,
            resolving: None,
            input: Vec::new(),
            output,
        }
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
        while self.resolving.is_none() {
            let reply = match self.greeting.next_reply(&mut self.input) {
                Ok(reply) => reply?,
                Err(Rejection::Full) => return Some(Outcome::Full),
                Err(Rejection::Refused(why)) => return Some(later(why)),
            };
            if let Some(outcome) = self.take(&reply) {
                return Some(outcome);
            }
        }
        self.read_resolution()
    }

    /// Rule 13: the link opens only with the whole resolution, so at most one link of a session is in doubt.
    fn read_resolution(&mut self) -> Option<Outcome> {
        let (_, reader) = self.resolving.as_mut()?;
        let mut rest = &self.input[..];
        let mut replies = Vec::new();
        let frame = reader.read(&mut rest, &mut replies);
        self.input.drain(..self.input.len() - rest.len());

        match frame {
            Ok(None) if replies.is_empty() => None,
            Ok(Some(Frame::Resolution(found))) => {
                let (mut answer, _) = self.resolving.take()?;
                if let Answer::Relaying { resolution, .. } = &mut answer {
                    *resolution = Some(Box::new(found));
                }
                Some(Outcome::Answered(answer))
            }
            Ok(_) | Err(_) => Some(later("it has not answered the session's doubt".into())),
        }
    }

    fn take(&mut self, reply: &Value) -> Option<Outcome> {
        let line = line_of(reply);
        let text = String::from_utf8_lossy(line);
        let unexpected = |what: &str| Some(later(format!("{what} gets {}", shown(line))));
        self.step = match self.step {
            Step::Introduction if text.starts_with("ERR max") => return Some(Outcome::Full),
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
                Some(answer @ Answer::Relaying { grant: Some(_), .. }) if self.introduction.doubt.is_some() => {
                    self.resolving = Some((answer, FrameReader::default()));
                    Step::Introduction
                }
                Some(answer) => return Some(Outcome::Answered(answer)),
                None if self.introduction.is_of_proxy() => return unexpected("CLIENT RELAY"),
                None => return unexpected("REPLCONF"),
            },
            Step::Reset if *reply == Value::Simple(b"RESET".to_vec()) => Step::Ping,
            Step::Reset => return unexpected("RESET"),
            Step::Ping => return Some(Outcome::Plain { is_open: !text.starts_with("NOAUTH") }),
        };
        None
    }
}

fn later(why: String) -> Outcome {
    Outcome::Answered(Answer::Later(why))
}
