//! Faults that are put into the rules on purpose, one at a time, to show that the simulator would find them.
//!
//! Each rule that can be broken asks [`breaks`]. That is the constant `false` unless the feature `mutants` is on, which nothing but the tests
//! of `crates/sim` asks for, so that it costs the server nothing.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A connection is used without a comparison of `group-name`.
    WatchesAnyGroup,
    /// The hellos of a sentinel with another `group-name` count.
    HearsAnyGroup,
}

/// Whether this rule is broken now.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn breaks(_rule: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use chosen::breaks;
#[cfg(feature = "mutants")]
pub use chosen::with;

#[cfg(feature = "mutants")]
mod chosen {
    extern crate std;

    use super::Mutant;
    use core::cell::Cell;

    std::thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether this rule is broken now.
    #[inline]
    pub fn breaks(rule: Mutant) -> bool {
        CHOSEN.get() == Some(rule)
    }

    /// Runs something on this thread with a rule broken.
    pub fn with<T>(rule: Mutant, run: impl FnOnce() -> T) -> T {
        CHOSEN.set(Some(rule));
        let result = run();
        CHOSEN.set(None);
        result
    }
}
