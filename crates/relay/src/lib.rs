//! `primary-port` as a state machine: a session runs on the primary, wherever its client has connected.
//!
//! ```text
//!   client ── requests ──► Relay ── handshake, then the same bytes ──► primary
//!          ◄── replies ───       ◄── frames: replies, progress, state ─ Framer
//! ```
//! The relay forwards requests and replies without parsing them. The primary reports how many bytes of requests it has
//! run, and the session's state. After a handover, the relay takes that state and the remaining bytes to the next
//! primary, so no request runs twice. After a crash it repeats the unanswered reads. In a commit quorum the next primary
//! also tells it which writes have run, and replays the messages that a proxy's subscribers have missed.
//!
//! Begin with `api/`, and then `relay/`. Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `mutants.rs` | the planted faults |
//! | `wire/` | the formats: states, introductions, frames, doubts, refusals and questions; the shared timings |
//! | `primary/` | the primary's end: the framer, receipts, replays, and the contacts with its relays |
//! | `api/` | values only: settings, views, events, actions, and what local reads know of the replica |
//! | `links/` | connections: sockets, trunks, greetings, handshakes, and the route to the primary |
//! | `session/` | everything of one client, and the table of sessions |
//! | `replica/` | a server's contact with its primary, and its local reads |
//! | `proxy/` | a proxy's search for the primary, its silent links and its fences |
//! | `relay/` | [`Relay`]: which part gets an event, and when a session connects, moves or ends |
//! | `tests/` | tests that need several parts |
//!
//! `fuzz.rs` drives all parts from outside. Comments cite the rules of `docs/developers/relay-protocol.md` by number.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;

mod api;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod links;
pub mod mutants;
mod primary;
pub mod proxy;
mod relay;
mod replica;
mod session;
#[cfg(test)]
mod tests;
mod wire;

pub use api::reads::{Applied, Data, History, Kind, Position, Read, ReadCounts, Reason, UsedKey};
pub use api::{Action, Arrival, Counts, Event, HostPort, LinkId, Origin, Place, SessionId, Settings, Usage, View};
pub use links::Links;
pub use links::api::{Carrier, Destination, Failure, LinkAction, LinkEvent, Network, Room, Woken};
pub use links::trunks::Load;
pub use links::trunks::opening::{NO_TRUNK, TRUNK_OPTION, TRUNK_VERSION};
pub use primary::backlog::Backlog;
pub use primary::contacts::{Contacts, Duty, Lapsed, Traffic};
pub use primary::framer::{Framer, LostReply, Note};
pub use primary::receipts::format::is_receipt;
pub use primary::receipts::index::{Index, Inquiry};
pub use primary::receipts::journal::Written;
pub use primary::replay::{Horizon, Messages, Missed, NoReplay, REPLAY_OF_MESSAGES_BYTES_MAX};
pub use primary::touches::Touches;
pub use relay::Relay;
pub use replica::reads::gate::{Permit, ReadGate, ReadOffset, Step};
pub use replica::reads::questions::{ACCESSES_MAX, QUESTION, Reply, Terms, Trust, encode_reply};
pub use session::INVALIDATE_ALL;
pub use session::client::BUFFER_BYTES;
pub use session::requests::KEPT_BYTES_MAX;
pub use session::table::SessionTable;
pub use wire::closure::{Closure, Refusal};
pub use wire::codes::Code;
pub use wire::contact::{BEAT, BEAT_MS, BUSY_OPTION, CONTACT_OPTION, LAPSE_MS, Tie};
pub use wire::doubt::{Items, LinkDoubt, RESOLUTION_BYTES_MAX, RequestKind, Resolution, Unproven};
pub use wire::frames::{Progress, REPLAY_BYTES_MAX};
pub use wire::introduction::{Answer, BadIntroduction, Introduction, Supervision};
pub use wire::restore_error::RestoreError;
pub use wire::scripts::{CARRIED_BYTES_MAX, ITEM_BYTES_MAX, SCRIPTS_MAX, Script, Sha};
pub use wire::state::{Login, NO_EVICT_SWITCH, STATE_BYTES_MAX, State, Transaction};
pub use wire::stream_ends::StreamEnds;
pub use wire::subscriptions::{HELLO_CHANNEL, Heard, Subscription, SubscriptionKind};
pub use wire::tag::{Grant, Owner, Tag};
pub use wire::token::SessionToken;
pub use wire::watches::{WatchedKey, Watches};
