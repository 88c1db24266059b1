//! Feeds any bytes as the path and the headers of a request to the admin port: `.ci/fuzz 60 admin`.
#![no_main]

#[path = "../../src/server/admin/route.rs"]
mod route;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    route::fuzz_route(data);
});
