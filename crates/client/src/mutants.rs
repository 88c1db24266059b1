//! Faults that are put into the rules of [`group`](crate::group) on purpose, and into the tools that use them, to show that a
//! simulator would find them.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Every server that a survey finds counts as a member, and the leader with the highest epoch wins.
    StrangersAreMembers,
    /// Only a known replication ID or node ID makes a server a member.
    OnlyHistoryCounts,
    /// A promoted standby counts for no more than a server at an unknown address.
    StandbysAreUnlisted,
    /// A forced server wins although the group's record has never listed it.
    UnlistedCopyWins,
    /// The old site is followed again while the promoted one has no leader.
    AbandonedSiteWins,
    /// The remembered addresses are not asked while no primary answers.
    PlacesAreForgotten,
    /// `add-shard` and `remove-shard` store no intent in the shard.
    StoresNoIntent,
    /// A command has the cluster forget a shard whose removal can still be called off.
    ForgetsLeavingShard,
    /// `remove-shard` has the cluster forget nodes that are newer than its last look.
    ForgetsByOldLook,
    /// A command refuses to resume the addition of a shard while one on other machines has the same number.
    TwinsAreAmbiguous,
}

impl Mutant {
    /// The mutants that many of the archive's worlds find. The test of any other names its world.
    pub const COMMON: [Self; 5] = [
        Self::StrangersAreMembers,
        Self::OnlyHistoryCounts,
        Self::StandbysAreUnlisted,
        Self::UnlistedCopyWins,
        Self::AbandonedSiteWins,
    ];
}

base::mutant_switch!(Mutant);
