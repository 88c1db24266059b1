//! Feeds any bytes to the parsers of an admin folder's `group.conf` and secrets: `.ci/fuzz 60 admin_folder`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| client::admin_folder::fuzz_admin_folder(data));
