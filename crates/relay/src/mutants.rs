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
}

base::mutant_switch!(Mutant);
