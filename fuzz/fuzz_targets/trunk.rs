//! Feeds any bytes as the frames of a trunk, which carries the links of many relayed clients: `.ci/fuzz 60 trunk`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| net::fuzz::fuzz_trunk(data));
