//! Feeds any bytes as a packet of the cluster bus: `.ci/fuzz 60 cluster_bus`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cluster::wire::fuzz::fuzz_packet(data));
