//! The operating system: clocks, the log, threads, signals and the process. Nothing here knows of clients or replication.

pub mod clock;
pub mod crash;
pub mod descriptors;
pub mod dialer;
pub mod file_thread;
pub mod freer;
pub mod hangs;
pub mod hash_key;
pub mod launch;
pub mod log;
pub mod memory;
pub mod process;
pub mod purger;
pub mod signals;
pub mod worker;

/// Fills `bytes` with random data from the operating system. All of the server's randomness enters here.
pub fn fill_random(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the operating system gives random bytes");
}
