//! Feeds any bytes as what a primary and the relay of `primary-port` send each other: `.ci/fuzz 60 relay`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| relay::fuzz::fuzz_relay(data));
