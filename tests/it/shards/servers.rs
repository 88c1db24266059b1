//! Servers with the option `group-shard`.
