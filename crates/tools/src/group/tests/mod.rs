//! The decisions of the commands, as tables from the state of a group to the next step.

mod advice;
mod commands;
mod progress;
mod shards;
mod shop;
mod silence;
mod slots;
mod tend;
