//! Feeds any bytes as what the command line reads: `.ci/fuzz 60 cli`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tools::cli::fuzz_cli(data));
