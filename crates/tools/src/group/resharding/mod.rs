//! `add-shard` and `remove-shard`.
//!
//! | file | has |
//! |---|---|
//! | `add_shard.rs`, `remove_shard.rs` | the two subcommands |
//! | `driver.rs`, `scripted.rs` | the loops that take the steps: on real servers, and in the simulator |
//! | `addition_steps.rs`, `removal_steps.rs` | the steps that add a shard, and those that remove one |
//! | `mover.rs` | the steps of a move of slots |
//! | `intent.rs` | what a shard stores of the command |

pub mod add_shard;
pub mod addition_steps;
pub mod driver;
pub mod intent;
pub mod mover;
pub mod removal_steps;
pub mod remove_shard;
pub mod scripted;
