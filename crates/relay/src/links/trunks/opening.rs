//! The relay's side of opening a trunk.
//!
//! ```text
//!   PING rekindle-relay, AUTH, REPLCONF relay-trunk 1 login password|none ─► +OK, and then frames
//! ```
//! The login only lets the relay open the trunk. Each channel begins as a new connection does, and logs in itself.

use crate::api::Settings;
use crate::links::greeting::{Greeting, Rejection, greet, line_of, shown};
use crate::wire::question::TRUNK;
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
    /// It is another product, or it wants a socket for each link.
    Unsupported,
    /// It has reached `maxclients`.
    Full,
    /// It would refuse a link too, for this reason.
    Refused(String),
}

#[derive(Debug)]
pub struct Opening {
    greeting: Greeting,
    input: Vec<u8>,
    pub output: Vec<u8>,
}

impl Opening {
    pub fn new(settings: &Settings) -> Self {
        let mut output = Vec::new();
        let logs_in = greet(settings, &mut output);
        let command: &[&str] =
            if settings.is_proxy { &["CLIENT", "RELAY", TRUNK] } else { &["REPLCONF", TRUNK_OPTION] };
        let words = [command, &[TRUNK_VERSION, "login", if logs_in { "password" } else { "none" }]].concat();
        resp::encode_command(&mut output, words.into_iter().map(str::as_bytes));
        Self { greeting: Greeting::Ping { logs_in }, input: Vec::new(), output }
    }

    pub fn receive(&mut self, bytes: &[u8]) -> Option<TrunkAnswer> {
        self.input.extend_from_slice(bytes);
        Some(match self.greeting.next_reply(&mut self.input) {
            Ok(reply) => self.answer(&reply?),
            Err(Rejection::Full) => TrunkAnswer::Full,
            Err(Rejection::Refused(why)) => TrunkAnswer::Refused(why),
        })
    }

    fn answer(&self, reply: &Value) -> TrunkAnswer {
        let line = line_of(reply);
        if line.starts_with(b"ERR max") {
            TrunkAnswer::Full
        } else if line.starts_with(b"ERR Unrecognized REPLCONF option") || line.starts_with(NO_TRUNK.as_bytes()) {
            TrunkAnswer::Unsupported
        } else if *reply == Value::Simple(b"OK".to_vec()) && self.input.is_empty() {
            // No frame can have come yet, since no channel is open.
            TrunkAnswer::Accepted
        } else {
            TrunkAnswer::Refused(format!("the request for a trunk gets {}", shown(line)))
        }
    }
}
