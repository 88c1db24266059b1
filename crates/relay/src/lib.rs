//! `primary-port` as a state machine: a session runs on the primary, wherever its client has connected.
//!
//! ```text
//!   client ── requests ──► Relay ── handshake, then the same bytes ──► primary
//!          ◄── replies ───       ◄── frames: replies, progress, state ─ Framer
//! ```
//! The relay forwards requests and replies without parsing them. The primary reports how many bytes of requests it has executed, and the session's state.
//! After a handover, the relay takes that state and the remaining bytes to the next primary, so no request runs twice.
//! After a crash it repeats unanswered reads. In a commit quorum, `receipts/` also tells it which writes have run,
//! and `messages/` lets a proxy's subscribers resume.
//!
//! `reads/` lets the replica answer some reads itself. `contact/` ends the links between two members of a commit quorum that lose each other.
//! `links/` opens and closes the links that [`Relay`] asks for, and `trunks/` lets them share a few connections.
//! `retries.rs` finds the handshakes whose trunks are dead.
//! `proxy/` lets `rekindle proxy` run a relay beside the application.
//!
//! Begin with [`Relay`]; `api.rs` has all that goes in and out. `docs/developers/relay-protocol.md` describes the wire format.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;

mod api;
mod backlog;
mod carried;
mod closure;
mod codes;
mod contact;
mod drain;
mod frames;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod greeting;
mod handshake;
mod impatience;
mod introduction;
mod leave;
mod links;
mod messages;
pub mod mutants;
pub mod proxy;
mod queued;
mod reads;
mod receipts;
mod refusals;
mod relay;
mod requests;
mod retries;
mod route;
mod self_checks;
mod session;
mod state;
mod table;
mod tally;
#[cfg(test)]
mod tests;
mod trunks;
mod unfit;
mod unreported;
mod view_change;

pub use api::{
    Action, Arrival, Counts, Event, HostPort, LinkId, Origin, Place, SessionId, SessionToken, Settings, Usage, View,
};
pub use backlog::Backlog;
pub use carried::{CARRIED_BYTES_MAX, ITEM_BYTES_MAX, SCRIPTS_MAX, Script, Sha, Subscription, SubscriptionKind};
pub use closure::{Closure, Refusal};
pub use codes::Code;
pub use contact::{BEAT, BEAT_MS, BUSY_OPTION, CONTACT_OPTION, Contacts, Duty, LAPSE_MS, Lapsed, Tie, Traffic};
pub use frames::{Framer, LostReply, Note, Progress, REPLAY_BYTES_MAX};
pub use introduction::{Answer, Introduction, Support};
pub use links::{Carrier, Destination, Failure, LinkAction, LinkEvent, Links, Network, Room, Woken};
pub use messages::{HELLO_CHANNEL, Heard, Horizon, Messages, Missed, NoReplay, REPLAY_OF_MESSAGES_BYTES_MAX};
pub use reads::{ACCESSES_MAX, QUESTION, Reply, Terms, Trust, encode_reply};
pub use reads::{Applied, Data, History, Kind, Position, Read, ReadCounts, Reason, UsedKey};
pub use reads::{Permit, ReadGate, ReadOffset, Step};
pub use receipts::{Grant, Index, Inquiry, Items, LinkDoubt, Owner, RequestKind, Resolution, Tag, Unproven, Written};
pub use receipts::{RESOLUTION_BYTES_MAX, is_receipt};
pub use relay::Relay;
pub use requests::KEPT_BYTES_MAX;
pub use session::BUFFER_BYTES;
pub use state::{Login, NO_EVICT_SWITCH, STATE_BYTES_MAX, State, Transaction};
pub use table::SessionTable;
pub use trunks::{Load, NO_TRUNK, TRUNK_OPTION, TRUNK_VERSION};
pub use unfit::RestoreError;
