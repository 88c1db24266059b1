//! Feeds any bytes to `restore`, as the list of a cluster's backup, a time, and replies of its target: `.ci/fuzz 60 restore`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| backup::restore::fuzz::fuzz_restore(data));
