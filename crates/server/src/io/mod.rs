//! Connections and their input.

pub mod batch;
pub mod conn;
pub mod input;
