//! The switch for planted faults: rules that the simulators break on purpose, one at a time, to show that their checkers notice.

/// Defines `breaks`, `is_any_broken` and `with` for an enum of planted faults.
///
/// Only a build with debug assertions has the switch, and only tests call `with`. In `release` the first two are the constant
/// `false`, so no planted fault is compiled, and `with` does not exist. A feature would make `cargo test` compile the program again.
#[macro_export]
macro_rules! mutant_switch {
    ($mutant:ident) => {
        /// Whether this rule is broken now.
        #[cfg(not(debug_assertions))]
        #[inline(always)]
        pub const fn breaks(_rule: $mutant) -> bool {
            false
        }

        /// Whether any rule is broken now.
        #[cfg(not(debug_assertions))]
        #[inline(always)]
        pub const fn is_any_broken() -> bool {
            false
        }

        #[cfg(debug_assertions)]
        pub use chosen::{breaks, is_any_broken, with};

        #[cfg(debug_assertions)]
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
