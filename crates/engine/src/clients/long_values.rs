//! Long string values on their way into and out of the engine, without copies.
//!
//! ```text
//!   SET k ▲ EX 60 ─► the key ─► replies         ▲ the value is received apart from its request
//!                     └─► the stream of effects
//! ```
//! A request whose value is left out runs as it is only where nothing else reads its bytes. Elsewhere the value is copied into it first.

use crate::table::Command;
use keyspace::LongString;
use resp::{Args, Span};

/// From this length on a reply shares a value. Copying a shorter one costs less than sending it as a piece of its own.
pub(crate) const SHARED_BYTES_MIN: usize = 8 << 10;

/// A value that was received apart from its request, where an empty argument stands for it.
#[derive(Debug)]
pub struct LeftOut {
    /// The index of that argument.
    pub index: usize,
    /// The value.
    pub value: LongString,
    /// How much memory it takes, which has counted as its client's input so far.
    pub allocated: usize,
}

impl LeftOut {
    /// Whether the handler of this command looks for it.
    pub(crate) fn is_taken_by(&self, command: &Command) -> bool {
        command.spec.long_value_at == Some(self.index)
    }

    /// The bytes and the spans of the whole request.
    pub(crate) fn put_back(&self, args: &Args) -> (Vec<u8>, Vec<Span>) {
        let (mut spans, value) = (args.spans().to_vec(), self.value.view());
        let (head, tail) = args.raw().split_at(spans[self.index].start as usize);
        let mut bytes = Vec::with_capacity(args.raw().len() + value.len());
        [head].into_iter().chain(value.all()).chain([tail]).for_each(|piece| bytes.extend_from_slice(piece));
        spans[self.index].len = value.len() as u32;
        spans[self.index + 1..].iter_mut().for_each(|span| span.start += value.len() as u32);
        (bytes, spans)
    }
}
