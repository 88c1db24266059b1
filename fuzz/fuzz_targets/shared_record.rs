//! Feeds any bytes as a record of shared users and options: `.ci/fuzz 60 shared_record`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| shared::fuzz_record(data));
