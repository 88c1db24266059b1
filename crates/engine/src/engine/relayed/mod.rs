//! The sessions that a relay or a proxy brings.

pub(crate) mod local_reads;
pub(crate) mod messages;
pub(crate) mod proxies;
pub(crate) mod sessions;
