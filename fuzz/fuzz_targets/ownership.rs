//! Reads any bytes as the slot ownership of a shard: `.ci/fuzz 60 ownership`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cluster::fuzz_ownership(data));
