//! The primary's end of the links. `framer.rs` wraps one link's replies, and `contacts.rs` watches the relays.
//!
//! Three parts let a session continue on the next primary. All read that server's backlog (`backlog.rs`).
//! `receipts/` finds the writes that have run, and `touches.rs` the changes of watched keys.
//! `reporter.rs` and `replay.rs` give a proxy's subscriber each message once:
//!
//! ```text
//!   old primary   Reporter ─► with each frame: the changes of the subscriptions, and the offset of the last message
//!   proxy         Listening keeps both ─► the link is lost ─► the subscriptions and Heard, in the next introduction
//!   next primary  Messages finds the later messages in its backlog ─► the replay
//! ```
//! The replay works only while the primaries commit each message, so that the stream has all that were delivered.

pub mod backlog;
pub mod contacts;
pub mod framer;
pub mod receipts;
pub mod replay;
pub mod reporter;
pub mod touches;
