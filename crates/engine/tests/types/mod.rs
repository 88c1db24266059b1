//! What every type must do (see `docs/adding-a-type.md`), checked against a real Redis.

mod every_type;
mod streams;
mod streams_differential;
