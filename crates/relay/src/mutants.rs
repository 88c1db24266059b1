//! Planted faults: rules that the simulator breaks on purpose, one at a time, to show that its checker notices.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A session goes to whichever primary answers at the address.
    TrustsAddress,
    /// A local read runs before the replica has applied the stream up to the offset in the primary's answer.
    ReadsWithoutWait,
    /// A local read uses the answer to a question that was sent before the read arrived.
    ReadsReuseAnswer,
    /// A local read shows a change that is not known to be committed.
    ReadsShowUncommitted,
    /// The primary keeps the links of a relay that it no longer hears.
    PrimaryKeepsLapsedLinks,
    /// A relay keeps its links to a primary that it no longer hears.
    RelayKeepsLapsedLinks,
    /// A primary that was frozen for longer than its relays wait runs the requests that they have left behind.
    FrozenPrimaryRunsOldRequests,
    /// Busy notices do not keep a contact up.
    BusyCountsAsLapse,
    /// A new replication link keeps the contact with an earlier process at the same address up.
    NewStreamKeepsContact,
    /// A relay drops a dead trunk without telling the primary.
    DeadTrunkKeepsContact,
    /// After the loss of a primary, all unanswered requests run again.
    RepeatsWrites,
}

base::mutant_switch!(Mutant);
