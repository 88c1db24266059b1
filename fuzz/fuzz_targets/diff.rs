//! Feeds any bytes to `diff`, as a server's replies while it reads a key: `.ci/fuzz 60 diff`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tools::diff::fuzz_diff(data));
