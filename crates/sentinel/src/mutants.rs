//! Faults that are put into the rules on purpose, one at a time, to show that the simulator would find them.
//!
//! Each rule that can be broken asks [`breaks`]. That is the constant `false` without debug assertions, so it costs
//! a released server nothing.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A connection is used without a comparison of `group-name`.
    WatchesAnyGroup,
    /// The hellos of a sentinel with another `group-name` count.
    HearsAnyGroup,
    /// A hello from a server's channel counts like one that a sentinel has sent directly.
    TrustsChannel,
    /// A restarted primary has lost data even if no replica has more.
    EveryRestartLoses,
    /// A restarted primary is confirmed by a sentinel that has missed its replacement.
    ConfirmsAnyPrimary,
    /// A sentinel that cannot save its file does not vote.
    VotesNeedDisk,
    /// A stranded primary that has restarted yields to any replica, even to one with older data.
    RestartedPrimaryIsUnfit,
    /// A stranded primary that refuses its role is still preferred to the replicas.
    InsistsOnPrimary,
}

base::mutant_switch!(Mutant);
