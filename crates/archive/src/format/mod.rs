//! What is stored: the names and the bytes of objects, the commands in a stream, and the interface of a store.

pub mod cut;
pub(crate) mod framer;
pub mod name;
pub mod object;
pub mod store;
