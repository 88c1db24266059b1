//! The relay's side of opening a trunk.
//!
//! ```text
//!   PING rekindle-relay, AUTH, REPLCONF relay-trunk 1 login password|none ─► +OK, and then frames
//! ```
//! The login only lets the relay open the trunk. Each channel begins as a new connection does, and logs in itself.

use crate::api::Settings;
use crate::handshake::{ANSWER_BYTES_MAX, greet, shown};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use resp::Value;

/// The option of `REPLCONF` that asks for a trunk.
pub const TRUNK_OPTION: &str = "relay-trunk";
/// The version of the frames.
pub const TRUNK_VERSION: &str = "1";
/// The code of the error with which a server asks for a socket for each link.
pub const NO_TRUNK: &str = "NOTRUNK";

/// How a server has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrunkAnswer {
    /// Frames follow.
    Accepted,
    /// It is another product or an earlier release, or it wants a socket for each link.
    Unsupported,
    /// It has reached `maxclients`.
    Full,
    /// It would refuse a link too, for this reason.
    Refused(String),
}

/// The requests whose replies are awaited, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Greeting,
    Auth,
    Trunk,
}

#[derive(Debug)]
pub struct Opening {
    step: Step,
    logs_in: bool,
    input: Vec<u8>,
    pub output: Vec<u8>,
}

impl Opening {
    pub fn new(settings: &Settings) -> Self {
        let mut output = Vec::new();
        let logs_in = greet(settings, &mut output);
        let words = ["REPLCONF", TRUNK_OPTION, TRUNK_VERSION, "login", if logs_in { "password" } else { "none" }];
        resp::encode_command(&mut output, words.into_iter().map(str::as_bytes));
        Self { step: Step::Greeting, logs_in, input: Vec::new(), output }
    }

    pub fn receive(&mut self, bytes: &[u8]) -> Option<TrunkAnswer> {
        self.input.extend_from_slice(bytes);
        loop {
            let (reply, len) = match resp::parse_value(&self.input) {
                Ok(Some(whole)) => whole,
                Ok(None) if self.input.len() <= ANSWER_BYTES_MAX => return None,
                Ok(None) | Err(_) => return Some(TrunkAnswer::Refused("its answer is not RESP".into())),
            };
            self.input.drain(..len);
            if let Some(answer) = self.take(&reply) {
                return Some(answer);
            }
        }
    }

    fn take(&mut self, reply: &Value) -> Option<TrunkAnswer> {
        let line = if let Value::Simple(line) | Value::Error(line) = reply { &line[..] } else { &[] };
        let text = String::from_utf8_lossy(line);
        let refused = |what: &str| Some(TrunkAnswer::Refused(format!("{what} gets {}", shown(line))));
        self.step = match self.step {
            Step::Greeting | Step::Trunk if text.starts_with("ERR max") => return Some(TrunkAnswer::Full),
            Step::Greeting if text.starts_with("DENIED") || text.contains("primary-port") => {
                return refused("the connection");
            }
            Step::Greeting if self.logs_in => Step::Auth,
            Step::Auth if text.starts_with("WRONGPASS") => return refused("AUTH with masteruser and masterauth"),
            Step::Greeting | Step::Auth => Step::Trunk,
            Step::Trunk if text.starts_with("ERR Unrecognized REPLCONF option") || text.starts_with(NO_TRUNK) => {
                return Some(TrunkAnswer::Unsupported);
            }
            // No frame can have come yet, since no channel is open.
            Step::Trunk if *reply == Value::Simple(b"OK".to_vec()) && self.input.is_empty() => {
                return Some(TrunkAnswer::Accepted);
            }
            Step::Trunk => return refused("REPLCONF"),
        };
        None
    }
}
