//! Real faults under a commit quorum. No acknowledged write may be lost, and the clients' history must be linearizable.
//!
//! Each round starts a new group. The rounds alternate between no sentinels, our sentinels and Redis's sentinels.
//! `QUORUM_ROUNDS` sets the number of rounds and `QUORUM_FIRST` the first one, counted from 0; the default is round 0 alone.

mod checker;
mod local_reads;
mod round;
mod tests;
