//! What a server tells a proxy of its group.
//!
//! ```text
//!   GROUP-ID  GROUP-NAME  EPOCH  primary|follower|lost  REPLICATION-ID  [HOST PORT …]  ["" standby  HOST PORT …]
//! ```
//! The answer is an array of strings.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::HostPort;
use resp::{Out, Value};

/// The most machines that a proxy asks.
pub const MACHINES_MAX: usize = 48;
/// The code of the error with which a server says that its group will never serve a proxy.
pub const NO_PROXY: &str = "NOPROXY";
/// After this pair come the machines outside the active site.
const STANDBYS: [&str; 2] = ["", "standby"];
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
    /// The members that could lead only after a switch of sites, or a disaster.
    pub standbys: Vec<HostPort>,
}

impl Whereabouts {
    /// Writes the reply.
    pub fn encode(&self, out: &mut Out) {
        let (_, part) = PARTS.into_iter().find(|(part, _)| *part == self.part).expect("each part has a word");
        let mut words: Vec<String> =
            [&self.group, &self.group_name, &self.epoch.to_string(), part, &self.history].map(String::from).into();

        for (at, (host, port)) in self.all_machines().take(MACHINES_MAX).enumerate() {
            if at == self.machines.len() {
                words.extend(STANDBYS.map(String::from));
            }
            words.extend([host.clone(), port.to_string()]);
        }

        out.array(words.len());
        for word in words {
            out.bulk(word.as_bytes());
        }
    }

    /// The members of all sites.
    pub fn all_machines(&self) -> impl Iterator<Item = &HostPort> {
        self.machines.iter().chain(&self.standbys)
    }

    pub(crate) fn parse(reply: &Value) -> Option<Self> {
        let words: Vec<&str> = reply.elements().iter().map(word_of).collect::<Option<_>>()?;
        let ([group, group_name, epoch, part, history], addresses) = words.split_first_chunk()?;

        let mut machines = Vec::new();
        let mut standbys = Vec::new();
        let mut is_standby = false;
        for pair @ [host, port] in addresses.as_chunks().0 {
            is_standby |= *pair == STANDBYS;
            if host.is_empty() || machines.len() + standbys.len() == MACHINES_MAX {
                continue;
            }

            let address = (host.to_string(), port.parse().ok()?);
            if !machines.contains(&address) && !standbys.contains(&address) {
                let list = if is_standby { &mut standbys } else { &mut machines };
                list.push(address);
            }
        }
        machines.sort();
        standbys.sort();

        Some(Self {
            group: group.to_string(),
            group_name: group_name.to_string(),
            epoch: epoch.parse().ok()?,
            part: PARTS.into_iter().find(|(_, word)| word == part)?.0,
            history: history.to_string(),
            machines,
            standbys,
        })
    }
}

fn word_of(value: &Value) -> Option<&str> {
    let bytes = value.as_bytes().filter(|bytes| is_word(bytes))?;
    core::str::from_utf8(bytes).ok()
}

/// Words end up in logs and in files, so they must be printable and have no space.
pub(crate) fn is_word(bytes: &[u8]) -> bool {
    bytes.len() <= WORD_BYTES_MAX && bytes.iter().all(u8::is_ascii_graphic)
}
