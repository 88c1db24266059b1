//! What a relay and a server send each other, and the timings that both ends share. Nothing here has a session's state.

pub mod closure;
pub mod codes;
pub mod contact;
pub mod doubt;
pub mod frames;
pub mod introduction;
pub mod parser;
pub mod question;
pub mod restore_error;
pub mod scripts;
pub mod state;
pub mod stream_ends;
pub mod subscriptions;
pub mod tag;
pub mod token;
pub mod watches;
pub mod whereabouts;
