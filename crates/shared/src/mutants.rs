//! Faults that are put into the rules of sharing on purpose, one at a time, to show that the simulator would find them.
//!
//! [`breaks`] is the constant `false` without debug assertions.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// `ACL LOAD` of a file without a `default` line makes the shared default user from this server's `requirepass`.
    LoadUsesOwnRequirepass,
    /// A snapshot wins over the users that were saved after it.
    OldSnapshotWins,
    /// After a start without data, another shard's older entries win over the saved users.
    OldShardWins,
    /// A shard's record does not say how old the users are that its changes are based on.
    EditHidesAge,
    /// The entries from before sharing was turned off win when it is turned on again.
    LeftoverEntriesWin,
    /// Of two concurrent changes of a user the later one wins as a whole.
    LaterEditWins,
    /// A primary forgets deletions without waiting for the other shards.
    ForgetsUnconfirmed,
    /// Forgetting a deletion does not set the horizon.
    ForgetsWithoutHorizon,
    /// A shard takes any entry as new as the horizon for proof that it has confirmed the forgotten deletions.
    VersionConfirms,
}

base::mutant_switch!(Mutant);
