//! Both backends on real sockets, with and without TLS.

mod long;
mod net;
mod secure;
mod support;
mod threads;
#[path = "../../../tests/support/watchdog.rs"]
mod watchdog;
