//! How a relay begins a connection to a server: `PING rekindle-relay`, and `AUTH` if it has a password.

use crate::api::Settings;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use resp::Value;

/// Every session's link begins with these bytes. A `primary-port` refuses a connection that begins with them, which prevents relay loops.
pub const GREETING: &[u8] = b"*2\r\n$4\r\nPING\r\n$14\r\nrekindle-relay\r\n";
/// The maximum length of an incomplete reply during a handshake or on the question link.
pub const ANSWER_BYTES_MAX: usize = 16 << 10;

/// Why a server takes no request on a new connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Rejection {
    /// It has reached `maxclients`.
    Full,
    Refused(String),
}

/// The reply of the greeting that is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    Ping { logs_in: bool },
    Auth,
    Done,
}

impl Greeting {
    /// Takes replies off the front of `input`, and returns the next one that answers a request after the greeting.
    pub fn next_reply(&mut self, input: &mut Vec<u8>) -> Result<Option<Value>, Rejection> {
        loop {
            let (reply, len) = match resp::parse_value(input) {
                Ok(Some(whole)) => whole,
                Ok(None) if input.len() <= ANSWER_BYTES_MAX => return Ok(None),
                Ok(None) | Err(_) => return Err(Rejection::Refused("its answer is not RESP".into())),
            };
            input.drain(..len);

            let line = line_of(&reply);
            let text = String::from_utf8_lossy(line);
            let refused = |what: &str| Err(Rejection::Refused(format!("{what} gets {}", shown(line))));
            *self = match *self {
                // Without a password NOAUTH is to be expected. After other errors the server closes the connection.
                Self::Ping { .. } if text.starts_with("ERR max") => return Err(Rejection::Full),
                Self::Ping { .. } if text.starts_with("DENIED") || text.contains("primary-port") => {
                    return refused("the connection");
                }
                Self::Ping { logs_in: true } => Self::Auth,
                Self::Auth if text.starts_with("WRONGPASS") => return refused("AUTH with masteruser and masterauth"),
                Self::Ping { logs_in: false } | Self::Auth => Self::Done,
                Self::Done => return Ok(Some(reply)),
            };
        }
    }
}

/// The text of a status or an error. Other replies have none.
pub fn line_of(reply: &Value) -> &[u8] {
    if let Value::Simple(line) | Value::Error(line) = reply { line } else { &[] }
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

/// A peer's error, for the log.
pub fn shown(line: &[u8]) -> String {
    format!("{:?}", base::private::reply_of_peer(&line[..line.len().min(200)]))
}
