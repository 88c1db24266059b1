//! Feeds any lines as the stream of an atomic slot migration to its target's engine: `.ci/fuzz 60 import_stream`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| engine::fuzz::fuzz_import(data));
