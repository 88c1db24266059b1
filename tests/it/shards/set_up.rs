//! `init --shards` and `group found`.
