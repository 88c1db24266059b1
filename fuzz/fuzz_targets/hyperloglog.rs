//! Feeds any bytes as a HyperLogLog, and adds to it: `.ci/fuzz 60 hyperloglog`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| keyspace::hyperloglog::check::fuzz(data));
