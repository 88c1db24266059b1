//! Feeds any bytes as a voter file: `.ci/fuzz 60 voter_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| member::quorum::fuzz::fuzz_voter_file(data));
