//! `add-shard` and `remove-shard`. Begin with `state_machine.rs`.
//!
//! | file | has |
//! |---|---|
//! | `api.rs` | the tasks, the looks that the state machine asks for, and its actions |
//! | `state_machine.rs` | `Resharding`: the choice of the shard, the checks, and the order of all steps |
//! | `addition_steps.rs`, `removal_steps.rs` | the steps that add a shard, and those that remove one |
//! | `mover.rs`, `intent.rs`, `reached.rs` | what both share: moving slots, the shard's intent, a step's results |
//! | `memory.rs` | the lower `maxmemory` of machines that gain a server |
//! | `file_change.rs` | the changes of the admin folder's file |
//! | `driver.rs`, `dialogue.rs` | the I/O: looks, orders and files; what the operator is told and asked |
//! | `add_shard.rs`, `remove_shard.rs` | the options of the two subcommands |

pub mod add_shard;
pub mod addition_steps;
pub mod api;
mod dialogue;
mod driver;
mod file_change;
mod intent;
mod memory;
mod mover;
mod reached;
pub mod removal_steps;
pub mod remove_shard;
pub mod state_machine;
