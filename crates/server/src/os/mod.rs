//! The operating system: clocks, the log, threads, signals and the process.

pub mod clock;
pub mod crash;
pub mod descriptors;
pub mod freer;
pub mod log;
pub mod process;
pub mod signals;
pub mod worker;
