//! What a server knows before it has loaded its data: its options, its voter file and its commit note.

use super::known_commit::parse_note;
use crate::api::HostPort;
use crate::quorum::formats::record::Position;
use crate::quorum::formats::voter_file::{Durability, VoterFile};
use aof::{Claim, ClaimedEnd};

/// What a server knows before it has loaded its data.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// `quorum-voters`.
    pub voters: u8,
    /// `quorum-group`, or nothing.
    pub group: String,
    /// `site`, or nothing for the default.
    pub site: String,
    /// The machines of the option `group`.
    pub seeds: Vec<HostPort>,
    /// The content of the voter file, if there is one. An unreadable file counts as empty.
    pub voter_file: Option<Vec<u8>>,
    /// The commit note, or nothing.
    pub commit_note: Vec<u8>,
    /// One word that tells this server's voter file from that of another server in the same folder.
    pub owner: String,
    /// Values of `owner` that earlier releases may have written.
    pub former_owners: Vec<String>,
    /// One word that changes whenever the kernel restarts. `None` if the system has no boot ID, or if another server can write this
    /// server's append-only file.
    pub boot_id: Option<String>,
}

impl Start {
    /// What the last run has said about its data files, if it was a member. Only a voter that ended without a clean stop has acknowledged
    /// nothing after the last position mark. After any other run, the bytes after that mark may be another server's writes.
    pub fn claim(&self) -> Option<Claim> {
        let Some(file) = self.own_voter_file() else {
            // A damaged voter file still shows that the server was a member.
            let is_damaged = |bytes: &Vec<u8>| !bytes.is_empty() && VoterFile::parse(bytes).is_none();
            let claim = Claim { end: ClaimedEnd::Forgotten, ..Claim::default() };
            return self.voter_file.as_ref().is_some_and(is_damaged).then_some(claim);
        };
        let noted = parse_note(&self.commit_note).filter(|(group, _)| *group == file.group).map(|(_, at)| at);
        let Position { epoch: noted_epoch, offset: stored_offset } = noted.unwrap_or_default();
        let (end, epoch) = match file.durability {
            Durability::Nothing => (ClaimedEnd::Unknown, 0),
            // The voter file of an earlier release can lack an epoch that the server has followed without promising it.
            Durability::Boot(_) | Durability::Synced => (ClaimedEnd::LastMark, file.promised.max(noted_epoch)),
            Durability::Stopped(at) => (ClaimedEnd::Offset(at.offset), at.epoch),
        };
        Some(Claim { end, epoch, stored_offset })
    }

    /// The voter file, if it is whole and this server's.
    pub(super) fn own_voter_file(&self) -> Option<VoterFile> {
        let file = VoterFile::parse(self.voter_file.as_deref()?)?;
        (file.owner == self.owner || self.former_owners.contains(&file.owner)).then_some(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_names_an_address_as_its_owner_stays_the_file_of_the_server_that_binds_it() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/released/97bc470/stopped.voter");
        let start = |former_owners: &[&str]| Start {
            voter_file: Some(std::fs::read(path).unwrap()),
            owner: "appendonlydir/appendonly.aof".into(),
            former_owners: former_owners.iter().map(|owner| owner.to_string()).collect(),
            ..Default::default()
        };
        assert!(start(&["::1:7701", "*:7701"]).own_voter_file().is_some());
        assert!(start(&["127.0.0.2:7701"]).own_voter_file().is_none());
    }
}
