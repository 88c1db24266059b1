//! The form of a decision, and the words of its waits and refusals. No I/O. Begin with `decision.rs`.
//!
//! | file | has |
//! |---|---|
//! | `decision.rs` | what a decision can be: a result, a wait, a question, an order or a refusal |
//! | `pending.rs` | what a wait waits for, and whether it makes progress |
//! | `error.rs`, `shard_error.rs` | the refusals |
//! | `words.rs` | the sentences about a machine |
//! | `silence.rs` | which silent servers could change a decision |
//! | `choice.rs` | which group and which machine the operator means |

pub mod choice;
pub mod decision;
pub mod error;
pub mod pending;
pub mod shard_error;
pub mod silence;
pub mod words;
