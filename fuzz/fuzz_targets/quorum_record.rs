//! Feeds any bytes as the record of a commit quorum: `.ci/fuzz 60 quorum_record`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| member::quorum::fuzz::fuzz_record(data));
