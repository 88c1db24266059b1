//! Feeds any bytes as a compressed stream and snapshot: `.ci/fuzz 60 compression`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| compression::fuzz::fuzz_compression(data));
