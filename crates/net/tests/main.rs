//! Both backends on real sockets, with and without TLS.

mod long;
mod net;
mod secure;
#[path = "../../../tests/support/skipping.rs"]
mod skipping;
mod support;
mod threads;
#[path = "../../../tests/support/time_bounds.rs"]
mod time_bounds;
mod trunks;
#[path = "../../../tests/support/watchdog.rs"]
mod watchdog;
