//! The data files.

pub mod appending;
pub mod loading;
pub mod saving;
