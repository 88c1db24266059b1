//! Groups with shards, from `rekindle init --shards` and `rekindle group convert`.

mod archives;
mod servers;
mod set_up;
mod tools;
