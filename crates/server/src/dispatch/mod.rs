//! From requests to replies.

pub mod dataset;
pub mod gate;
pub mod housekeeping;
pub mod limits;
pub mod output;
