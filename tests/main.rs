//! All tests of the program, in one binary: it is linked once, and tests that wait do so side by side.

mod compat;
mod containers;
mod deadlines;
mod ecosystem;
mod failovers;
mod faults;
mod it;
mod links;
mod released;
mod support;
mod tidy;
