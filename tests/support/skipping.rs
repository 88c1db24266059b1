//! The only way in which a test may skip. The tests of several crates include this file.

/// What a machine may lack even under `REQUIRE_PEERS=1`. No script can install any of these.
const EXCUSED: [&str; 6] = [
    // The kernel or the container's network decides these four.
    "Linux 6.15",
    "IPv6",
    "transparent huge pages",
    "a network interface besides the loopback",
    // The system's OpenSSL may be built or configured without them.
    "DHE ciphers",
    // A Redis of the machine's owner may be running.
    "a free /var/run/redis.pid",
];

/// Says that a test skips for want of `what`.
///
/// # Panics
/// Under `REQUIRE_PEERS=1`, unless `what` is excused.
#[track_caller]
pub fn missing(what: &str) {
    let is_required = std::env::var("REQUIRE_PEERS").as_deref() == Ok("1") && !EXCUSED.contains(&what);
    assert!(!is_required, "this test needs {what}, and REQUIRE_PEERS is 1");
    // With its path, because `persist` has no prelude of `std`.
    std::println!("skipped: this test needs {what}");
}
