//! The decisions in a move of slots between shards. No I/O. Begin with `moving.rs`.
//!
//! | file | has |
//! |---|---|
//! | `moving.rs` | when a move may begin, its next job, and the order for that job |
//! | `balance.rs` | which slots move where |
//! | `weights.rs` | the size of each slot |
//! | `room.rs` | whether the slots fit their targets |

pub mod balance;
pub mod moving;
pub mod room;
pub mod weights;
