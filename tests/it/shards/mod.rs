//! Groups with shards, from `rekindle init --shards` and `rekindle group convert`.

mod archives;
mod growth;
mod load;
mod page;
mod removal;
mod servers;
mod set_up;
mod tasks;
mod tools;
