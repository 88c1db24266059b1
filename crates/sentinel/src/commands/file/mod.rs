//! The meaning of the configuration file: its lines become the view at the start, and the view becomes its lines.

pub mod loading;
pub mod saving;
