//! Where connections come in, and how they are encrypted.

pub mod encryption;
pub mod sockets;
