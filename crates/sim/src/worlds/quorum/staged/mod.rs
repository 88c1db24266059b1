//! Runs that drive a group step by step, in place of a plan's list of faults. The directed scenarios use the same
//! stage.

pub mod addresses;
pub mod procedures;
pub mod stage;
