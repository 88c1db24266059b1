//! Requests generated from small grammars, run on the engine and on real servers; see `compare`.
//!
//! `GRAMMAR_STEPS` sets the number of requests for each grammar and protocol, `GRAMMAR_SEED` the seed.

mod bitmaps;
mod compare;
mod field_expiry;
mod field_model;
mod geo;
mod grammar;
mod hyperloglog;
mod long_strings;
mod newer;
mod redis8;
mod stream_lag;
mod stream_replies;
mod upstream;
