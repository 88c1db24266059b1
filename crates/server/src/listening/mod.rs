//! Where connections come in, and how they are encrypted.

pub mod encryption;
mod handshakes;
pub mod reserve;
pub mod sockets;
