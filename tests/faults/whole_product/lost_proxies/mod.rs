//! What becomes of the clients of a proxy whose machine dies, is cut off, or loses its connections to the group.

mod cuts;
mod firewalls;
mod workers;

use crate::support::hosts::site::CLIENT_HOSTS;

/// The host of the proxy and its clients.
const HOST: usize = CLIENT_HOSTS[0];
