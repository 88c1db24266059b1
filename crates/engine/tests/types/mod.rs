//! What every type must do (see `docs/developers/adding.md`), checked against a real Redis.

pub mod every_type;
mod newer_streams;
mod streams;
mod streams_differential;
