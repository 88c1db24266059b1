//! What every type must do (see `docs/adding-a-type.md`), checked against a real Redis.

mod every_type;
#[path = "../support/mod.rs"]
mod support;
