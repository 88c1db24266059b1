//! Replacing a primary.

pub mod election;
pub mod handover;
pub mod leader;
pub mod selection;
