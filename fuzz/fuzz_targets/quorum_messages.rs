//! Feeds any lines as the messages that a member of a commit quorum gets: `.ci/fuzz 60 quorum_messages`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| member::quorum::fuzz::fuzz_messages(data));
