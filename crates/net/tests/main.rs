//! Both backends on real sockets, with and without TLS.

mod net;
mod secure;
mod support;
mod threads;
