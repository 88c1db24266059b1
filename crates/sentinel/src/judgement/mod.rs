//! Who is down, and who has lost data.

pub mod data_loss;
pub mod quorum;
pub mod stall;
pub mod successor;
