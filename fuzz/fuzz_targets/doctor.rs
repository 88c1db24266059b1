//! Feeds any bytes to the discovery of a topology and to the doctor, as the replies of nodes: `.ci/fuzz 60 doctor`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tools::doctor::fuzz_doctor(data));
