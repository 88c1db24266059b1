//! The voter file: a server's identity in its group, and the durability of its data files (rule 3).
//!
//! ```text
//!   rekindle-voter 1
//!   owner appendonlydir/appendonly.aof
//!   id 5f0c…e1
//!   promised 7
//!   claim synced | boot <id> | stopped <epoch> <offset> | nothing
//!   group 3a9d…c4 <host>:<port> …        where to ask for the primary if the data is gone
//!   abandoned <host>:<port> …            only while FORCE has left members behind
//!   forgotten <host>:<port> …            only after QUORUM FORGET: the members that are called no more
//!   removed                              only while the group refuses this server as removed
//!   checksum <CRC-64 of all before this line>
//! ```

use super::record::{Id, Position, VOTERS_MAX, parse_address, parse_number};
use super::wire::PeerState;
use crate::api::HostPort;
use crc_fast::{CrcAlgorithm, checksum};
use std::fmt::Write;

const HEADER: &str = "rekindle-voter 1";
/// The most abandoned addresses: enough for a list of voters and the other members that `FORCE` knows of.
pub const ABANDONED_MAX: usize = 3 * VOTERS_MAX;

/// The condition under which the data files hold all that the server has acknowledged. The variants are ordered by strength: the stronger
/// the durability, the less may be acknowledged under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// The files guarantee nothing.
    Nothing,
    /// Until the kernel with this boot id restarts: the append-only file is complete.
    Boot(Id),
    /// Always: the append-only file is complete, and synced before each acknowledgement.
    Synced,
    /// The files hold everything if they load to this position, at which the server has stopped.
    Stopped(Position),
}

/// The kernel's boot id, shortened.
pub fn boot_id(text: &str) -> Id {
    Id(checksum(CrcAlgorithm::Crc64Redis, text.as_bytes()))
}

/// The content of the voter file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterFile {
    pub owner: String,
    pub id: Id,
    pub promised: u64,
    pub durability: Durability,
    pub group: Id,
    pub peers: Vec<HostPort>,
    pub abandoned: Vec<HostPort>,
    pub forgotten: Vec<HostPort>,
    pub is_removed: bool,
}

/// The voter that a voter file describes. A starting server uses it to check whether this voter already runs elsewhere.
#[derive(Clone, Debug)]
pub struct StoredVoter(VoterFile);

impl StoredVoter {
    /// Reads a whole voter file.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        VoterFile::parse(bytes).map(Self)
    }

    /// The addresses of the group's voters, including this voter's own.
    pub fn addresses(&self) -> &[HostPort] {
        &self.0.peers
    }

    /// Whether this reply to `QUORUM STATUS` comes from the voter that the file describes.
    pub fn has_sent(&self, status: &[u8]) -> bool {
        PeerState::parse(status).is_some_and(|state| state.id == self.0.id)
    }
}

fn checksum_line(body: &str) -> String {
    format!("checksum {:016x}\n", checksum(CrcAlgorithm::Crc64Redis, body.as_bytes()))
}

impl VoterFile {
    pub fn write(&self) -> String {
        let Self { owner, id, promised, group, .. } = self;
        let durability = match self.durability {
            Durability::Nothing => "nothing".into(),
            Durability::Boot(boot_id) => format!("boot {boot_id}"),
            Durability::Synced => "synced".into(),
            Durability::Stopped(Position { epoch, offset }) => format!("stopped {epoch} {offset}"),
        };
        let mut body =
            format!("{HEADER}\nowner {owner}\nid {id}\npromised {promised}\nclaim {durability}\ngroup {group}");
        for (host, port) in &self.peers {
            let _ = write!(body, " {host}:{port}");
        }
        for (name, addresses) in [("abandoned", &self.abandoned), ("forgotten", &self.forgotten)] {
            if !addresses.is_empty() {
                let _ = write!(body, "\n{name}");
            }
            for (host, port) in addresses {
                let _ = write!(body, " {host}:{port}");
            }
        }
        if self.is_removed {
            body.push_str("\nremoved");
        }
        body.push('\n');
        let checksum = checksum_line(&body);
        body + &checksum
    }

    /// Parses a voter file, and verifies its checksum.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?;
        let (body, checksum) = text.split_at(text.rfind("checksum ")?);
        Self::parse_body(body).filter(|_| checksum == checksum_line(body))
    }

    /// Reads the lines before the checksum.
    pub fn parse_body(body: &str) -> Option<Self> {
        let mut lines = body.strip_prefix(HEADER)?.strip_prefix('\n')?.split_terminator('\n');
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let (owner, id) = (field("owner")?.to_owned(), Id::parse(field("id")?)?);
        let promised = parse_number(field("promised")?)?;
        let durability = match field("claim")?.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["nothing"] => Durability::Nothing,
            ["boot", boot_id] => Durability::Boot(Id::parse(boot_id)?),
            ["synced"] => Durability::Synced,
            ["stopped", epoch, offset] => {
                Durability::Stopped(Position { epoch: parse_number(epoch)?, offset: parse_number(offset)? })
            }
            _ => return None,
        };
        let mut words = field("group")?.split(' ');
        let group = Id::parse(words.next()?)?;
        let peers = words.by_ref().take(VOTERS_MAX).map(parse_address).collect::<Option<_>>()?;

        let mut lines = lines.peekable();
        let mut addresses = |prefix: &str| {
            let Some(line) = lines.next_if(|line| line.starts_with(prefix)) else { return Some(Vec::new()) };
            let words = line[prefix.len()..].split(' ').take(ABANDONED_MAX + 1);
            words.map(parse_address).collect::<Option<Vec<_>>>().filter(|all| all.len() <= ABANDONED_MAX)
        };
        let abandoned = addresses("abandoned ")?;
        let forgotten = addresses("forgotten ")?;
        let is_removed = lines.next_if_eq(&"removed").is_some();

        let is_whole = words.next().is_none() && lines.next().is_none();
        is_whole.then_some(Self { owner, id, promised, durability, group, peers, abandoned, forgotten, is_removed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checksum of the oldest files covers their owner's port, so no test server can start on them.
    #[test]
    fn the_files_of_released_builds_are_read_whole() {
        let releases =
            std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/released")).unwrap();
        let mut durabilities = Vec::new();
        for release in releases.map(|entry| entry.unwrap().path()) {
            for name in ["nothing", "boot", "synced", "stopped", "forgotten", "removed"] {
                let Ok(text) = std::fs::read_to_string(release.join(format!("{name}.voter"))) else { continue };
                let file = VoterFile::parse(text.as_bytes()).expect(&text);
                assert_eq!(file.write(), text);
                durabilities.push(file.durability);
            }
        }
        assert!(durabilities.windows(4).any(|durabilities| matches!(
            durabilities,
            [Durability::Nothing, Durability::Boot(_), Durability::Synced, Durability::Stopped(_)]
        )));
    }
}
