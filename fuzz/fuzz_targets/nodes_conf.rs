//! Feeds any bytes as `nodes.conf`: `.ci/fuzz 60 nodes_conf`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| cluster::wire::fuzz::fuzz_file(data));
