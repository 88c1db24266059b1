//! The switch for planted faults: rules that the simulators break on purpose, one at a time, to show that their checkers notice.

/// Defines `breaks`, `is_any_broken` and `with` for an enum of planted faults.
///
/// The feature `mutants` of the *calling* crate selects the implementation. Without it the first two are the constant `false`, so a
/// planted fault costs the server nothing, and `with` does not exist.
#[macro_export]
macro_rules! mutant_switch {
    ($mutant:ident) => {
        /// Whether this rule is broken now.
        #[cfg(not(feature = "mutants"))]
        #[inline(always)]
        pub const fn breaks(_rule: $mutant) -> bool {
            false
        }

        /// Whether any rule is broken now.
        #[cfg(not(feature = "mutants"))]
        #[inline(always)]
        pub const fn is_any_broken() -> bool {
            false
        }

        #[cfg(feature = "mutants")]
        pub use chosen::{breaks, is_any_broken, with};

        #[cfg(feature = "mutants")]
        mod chosen {
            extern crate std;

            use super::$mutant;
            use core::cell::Cell;

            std::thread_local! {
                static CHOSEN: Cell<Option<$mutant>> = const { Cell::new(None) };
            }

            /// Whether this rule is broken now.
            #[inline]
            pub fn breaks(rule: $mutant) -> bool {
                CHOSEN.get() == Some(rule)
            }

            /// Whether any rule is broken now.
            #[inline]
            pub fn is_any_broken() -> bool {
                CHOSEN.get().is_some()
            }

            /// Calls `run` on this thread with a rule broken.
            pub fn with<T>(rule: $mutant, run: impl FnOnce() -> T) -> T {
                CHOSEN.set(Some(rule));
                let result = run();
                CHOSEN.set(None);
                result
            }
        }
    };
}
