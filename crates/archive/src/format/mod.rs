//! What is stored: the names and the bytes of objects, the commands in a stream, and the interface of a store.

pub mod cut;
pub mod error;
pub(crate) mod framer;
pub mod name;
pub mod object;
pub(crate) mod skips;
pub mod store;

/// The version in the header of each object.
const VERSION: u16 = 1;

/// Takes numbers and bytes from the front of a payload.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }
}
