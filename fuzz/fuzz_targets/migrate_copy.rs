//! Feeds any bytes to `migrate --by-copy`, as notifications and replies of its servers: `.ci/fuzz 60 migrate_copy`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tools::migrate::fuzz_copy(data));
