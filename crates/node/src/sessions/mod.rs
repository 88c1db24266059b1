//! A primary's side of relayed sessions.

mod doubts;

pub use doubts::Receipts;
