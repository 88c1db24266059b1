//! What the server asks of the operating system that safe Rust has no words for: handlers of the signals of a crash
//! with the stacks of all threads ([`stacks`]), the name under which `ps` shows the process ([`title`]), processes that end
//! with the one that starts them ([`child`]), threads that compute beside others ([`scheduling`]), the processor's counter ([`counter`]),
//! locks on files ([`lock`]), the process's sockets ([`sockets`]), the calls that a seccomp filter allows ([`call_filter`]),
//! transparent huge pages ([`huge_pages`]), and a hook for failed allocations ([`allocator`]).
//!
//! Linux only, like the server. Nothing here knows what the server does.

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod allocator;
pub mod call_filter;
pub mod child;
pub mod counter;
pub mod huge_pages;
pub mod lock;
pub mod scheduling;
pub mod sockets;
pub mod stacks;
pub mod title;
