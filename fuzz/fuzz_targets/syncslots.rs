//! Feeds any lines as the messages of a slot migration: `.ci/fuzz 60 syncslots`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cluster::moves::fuzz::fuzz_syncslots(data));
