//! Each write once: a session continues although its primary is lost with unanswered writes.
//!
//! ```text
//!   old primary   a request changes data ─► Journal ─► a receipt with the reply, in the stream before the effects
//!   relay         the link is lost ─► LinkDoubt: what it has received, and what it has forwarded
//!   next primary  Index finds the receipts in its backlog ─► Resolution: the missing replies, and where to continue
//! ```
//! No server keeps a table of sessions. A request without a receipt has changed nothing, and runs again. Whatever cannot
//! be proven closes the session. `docs/developers/relay-protocol.md` has the rules, which comments cite by number.

pub mod format;
pub mod hash;
pub mod index;
pub mod journal;
#[cfg(test)]
mod tests;
