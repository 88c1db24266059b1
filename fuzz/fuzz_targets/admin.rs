//! Feeds any bytes as the path and the headers of a request to the admin port: `.ci/fuzz 60 admin`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    server::fuzz_route(data);
});
