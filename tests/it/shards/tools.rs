//! The verdict and the tools on a group with shards.
