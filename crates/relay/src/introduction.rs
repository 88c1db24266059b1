//! The request by which a relay introduces a session, and the answers to it.
//!
//! ```text
//!   REPLCONF relay ADDRESS state STATE written OFFSET [lost RUN-ID] [group GROUP] [group-name NAME]
//! ```

use crate::api::{HostPort, SessionToken};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::num::parse_i64;
use core::net::SocketAddr;

/// The request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The client's `ip:port`.
    pub address: String,
    /// The session's state.
    pub token: SessionToken,
    /// The run ID of the primary whose link ended without an `M` frame. If that process is still running, it closed the session on purpose.
    pub lost: Option<String>,
    /// The commit quorum that the primary must belong to.
    pub group: Option<String>,
    /// The relay's `group-name`.
    pub group_name: Option<String>,
}

impl Introduction {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let (address, written) = (self.address.as_bytes(), self.token.written.to_string());
        let words = [b"REPLCONF", &b"relay"[..], address, b"state", &self.token.state, b"written", written.as_bytes()];
        let lost = self.lost.iter().flat_map(|run_id| [b"lost", run_id.as_bytes()]);
        let group = self.group.iter().flat_map(|group| [&b"group"[..], group.as_bytes()]);
        let name = self.group_name.iter().flat_map(|name| [&b"group-name"[..], name.as_bytes()]);
        resp::encode_command(
            out,
            words.into_iter().chain(lost).chain(group).chain(name).collect::<Vec<_>>().into_iter(),
        );
    }

    /// Parses the arguments of `REPLCONF`. Unknown pairs are skipped.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let value = |name: &str| {
            words.chunks_exact(2).find(|pair| pair[0].eq_ignore_ascii_case(name.as_bytes())).map(|pair| pair[1])
        };
        let address = core::str::from_utf8(value("relay")?).ok()?;
        address.parse::<SocketAddr>().ok()?;
        let token =
            SessionToken { state: value("state")?.to_vec(), written: parse_i64(value("written")?)?.try_into().ok()? };
        let text = |name: &str| value(name).map(|word| String::from_utf8_lossy(word).into());
        Some(Self {
            address: address.into(),
            token,
            lost: text("lost"),
            group: text("group"),
            group_name: text("group-name"),
        })
    }
}

/// What a server answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The connection now carries the session, and frames follow.
    Relaying {
        /// The primary's run ID.
        run_id: String,
        /// The primary's replication ID.
        history: String,
        /// The primary's commit quorum, if the introduction named one. Earlier releases omit it.
        group: Option<String>,
    },
    /// The answering server is a replica of the given address.
    Follows(HostPort),
    /// The answering server does not serve clients now, for this reason.
    Later(String),
    /// The client may not connect, and is told this reason.
    Denied(String),
    /// The session cannot continue, for this reason. The client's connection is closed without an error reply, as after a crash.
    Gone(String),
}

impl Answer {
    /// Writes the reply.
    pub fn encode(&self, out: &mut resp::Out) {
        let error = match self {
            Self::Relaying { run_id, history, group: None } => {
                return out.simple(&format!("RELAYING {run_id} {history}"));
            }
            Self::Relaying { run_id, history, group: Some(group) } => {
                return out.simple(&format!("RELAYING {run_id} {history} {group}"));
            }
            Self::Follows((host, port)) => format!("FOLLOWS {host} {port}"),
            Self::Later(why) => format!("TRYAGAIN {why}"),
            Self::Denied(why) => format!("DENIED {why}"),
            Self::Gone(why) => format!("GONE {why}"),
        };
        out.error(error.as_bytes());
    }

    /// Reads the text of a status or an error.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let (code, rest) = line.split_once(' ')?;
        Some(match code {
            "RELAYING" => {
                let mut words = rest.split(' ');
                Self::Relaying {
                    run_id: words.next()?.into(),
                    history: words.next()?.into(),
                    group: words.next().map(Into::into),
                }
            }
            "FOLLOWS" => {
                let (host, port) = rest.rsplit_once(' ')?;
                Self::Follows((host.into(), port.parse().ok()?))
            }
            "TRYAGAIN" => Self::Later(rest.into()),
            "DENIED" => Self::Denied(rest.into()),
            "GONE" => Self::Gone(rest.into()),
            _ => return None,
        })
    }
}
