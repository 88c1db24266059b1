//! Feeds any lines as the names of files beside the data file: `.ci/fuzz 60 kept_names`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| member::fuzz::fuzz_kept_names(data));
