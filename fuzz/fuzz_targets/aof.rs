//! Manifests, commands and annotations of the append-only file.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| aof::fuzz::fuzz_aof(data));
