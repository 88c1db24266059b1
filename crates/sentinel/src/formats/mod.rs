//! What sentinels, servers and operators write, without any state of a running sentinel.

pub mod addr;
pub mod config;
pub mod dates;
pub mod hello;
pub mod info;
pub mod quorum;
pub mod replies;
