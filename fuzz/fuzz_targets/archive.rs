//! Feeds any bytes as the names and objects of an archive, and as a stream: `.ci/fuzz 60 archive`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| archive::fuzz::fuzz_archive(data));
