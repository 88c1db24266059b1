//! Asking the instances, and taking their answers.

pub mod hellos;
pub mod polls;
pub mod reports;
