//! Feeds any bytes as the file of a server's sentinels: `.ci/fuzz 60 sentinels_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| member::fuzz::fuzz_sentinels_file(data));
