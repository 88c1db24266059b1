//! The fields `quorum_…` of `INFO`: a server's place in a commit quorum.

use alloc::string::String;

/// `quorum_state`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QuorumState {
    /// The server is in no group, or does not say.
    #[default]
    Off,
    /// It waits to found a group.
    Founding,
    /// It knows of a group and has none of its data.
    Joining,
    /// It follows the group's primary.
    Following,
    /// It stands for election.
    Candidate,
    /// It is a primary that cannot commit, or a former one that follows nobody.
    NoQuorum,
    /// It is a primary that commits.
    Leading,
    /// It is a primary that ends its group.
    Closing,
}

/// What `INFO` says about a server's commit quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumReport {
    /// `quorum_state`.
    pub state: QuorumState,
    /// `quorum_group`.
    pub group: Option<String>,
    /// `quorum_epoch`: that of the last record in its data.
    pub epoch: u64,
    /// `quorum_can_stand`.
    pub can_stand: bool,
}

impl QuorumReport {
    /// Takes a field of `INFO`, without its prefix `quorum_`.
    pub(crate) fn take(&mut self, name: &str, value: &str) {
        match name {
            "state" => {
                self.state = match value {
                    "founding" => QuorumState::Founding,
                    "joining" => QuorumState::Joining,
                    "following" => QuorumState::Following,
                    "candidate" => QuorumState::Candidate,
                    "no-quorum" => QuorumState::NoQuorum,
                    "leading" => QuorumState::Leading,
                    "closing" => QuorumState::Closing,
                    _ => QuorumState::Off,
                }
            }
            "group" => self.group = (!matches!(value, "" | "-") && value.len() <= 128).then(|| value.into()),
            "epoch" => self.epoch = value.parse().unwrap_or(0),
            "can_stand" => self.can_stand = value == "1",
            _ => {}
        }
    }

    pub(crate) fn is_member(&self) -> bool {
        !matches!(self.state, QuorumState::Off | QuorumState::Founding)
    }
}
