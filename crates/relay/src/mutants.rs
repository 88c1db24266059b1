//! Planted faults: rules that the simulator breaks on purpose, one at a time, to show that its checker notices.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A session goes to whichever primary answers at the address.
    TrustsAddress,
}

base::mutant_switch!(Mutant);
