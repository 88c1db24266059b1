//! Faults that are put into the rules of [`group`](crate::group) on purpose, to show that the archive's simulator would find them.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Every server that a survey finds counts as a member, and the leader with the highest epoch wins.
    StrangersAreMembers,
    /// Only a known replication ID or node ID makes a server a member.
    OnlyHistoryCounts,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 2] = [Self::StrangersAreMembers, Self::OnlyHistoryCounts];
}

base::mutant_switch!(Mutant);
