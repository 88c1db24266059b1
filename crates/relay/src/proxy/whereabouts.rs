//! What a server tells a proxy of its group.
//!
//! ```text
//!   GROUP-ID  GROUP-NAME  EPOCH  primary|follower|lost  REPLICATION-ID  [HOST PORT …]          an array of strings
//! ```

use crate::api::HostPort;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use resp::{Out, Value};

/// The most machines that a proxy asks.
pub const MACHINES_MAX: usize = 48;
/// The code of the error with which a server says that its group will never serve a proxy.
pub const NO_PROXY: &str = "NOPROXY";
/// The longest word. A host name has at most this many bytes.
const WORD_BYTES_MAX: usize = 255;

/// What a server is to its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// It takes sessions.
    Primary,
    /// It hears the primary of its epoch.
    Follower,
    /// It knows of no primary.
    Lost,
}

const PARTS: [(Part, &str); 3] = [(Part::Primary, "primary"), (Part::Follower, "follower"), (Part::Lost, "lost")];

/// The answer to `CLIENT RELAY where`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Whereabouts {
    /// The commit quorum, or the empty text while the server is in none.
    pub group: String,
    /// `group-name`.
    pub group_name: String,
    /// The epoch of the server's last record.
    pub epoch: u64,
    /// What the server is.
    pub part: Part,
    /// The server's replication ID.
    pub history: String,
    /// The members that could become the primary.
    pub machines: Vec<HostPort>,
}

impl Whereabouts {
    /// Writes the reply.
    pub fn encode(&self, out: &mut Out) {
        let (_, part) = PARTS.into_iter().find(|(part, _)| *part == self.part).expect("each part has a word");
        let machines = &self.machines[..self.machines.len().min(MACHINES_MAX)];

        out.array(5 + 2 * machines.len());
        for word in [&self.group, &self.group_name, &self.epoch.to_string(), part, &self.history] {
            out.bulk(word.as_bytes());
        }
        for (host, port) in machines {
            out.bulk(host.as_bytes());
            out.bulk(port.to_string().as_bytes());
        }
    }

    pub(crate) fn parse(reply: &Value) -> Option<Self> {
        let words: Vec<&str> = reply.elements().iter().map(word_of).collect::<Option<_>>()?;
        let ([group, group_name, epoch, part, history], addresses) = words.split_first_chunk()?;

        let mut machines = Vec::new();
        for [host, port] in addresses.as_chunks().0.iter().take(MACHINES_MAX) {
            if !host.is_empty() {
                machines.push((host.to_string(), port.parse().ok()?));
            }
        }
        machines.sort();
        machines.dedup();

        Some(Self {
            group: group.to_string(),
            group_name: group_name.to_string(),
            epoch: epoch.parse().ok()?,
            part: PARTS.into_iter().find(|(_, word)| word == part)?.0,
            history: history.to_string(),
            machines,
        })
    }
}

/// These words end up in logs and in a file, so they must be printable and have no space.
fn word_of(value: &Value) -> Option<&str> {
    let bytes = value.as_bytes()?;
    if bytes.len() > WORD_BYTES_MAX || !bytes.iter().all(u8::is_ascii_graphic) {
        return None;
    }
    core::str::from_utf8(bytes).ok()
}
