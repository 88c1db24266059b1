//! Long string values on their way out of the engine, without copies: a reply shares the pieces of its value.

use crate::engine::{Engine, Gates};
use crate::frame::Origin;
use keyspace::LongString;
use std::ops::Range;

/// From this length on a reply shares a value. Copying a shorter one costs less than sending it as a piece of its own.
pub(crate) const SHARED_BYTES_MIN: usize = 8 << 10;

impl Engine {
    /// Replies with a part of a long string.
    #[inline(never)]
    pub(crate) fn reply_long(&mut self, string: &LongString, range: Range<usize>) {
        // A script reads its replies from the buffer, and the statistics of slots measure them there.
        let is_shared = range.len() >= SHARED_BYTES_MIN
            && self.origin != Origin::Script
            && !self.gates.any(Gates::SLOT_STATS)
            && self.clients.get(self.current).is_some_and(|client| client.takes_shared);
        if is_shared {
            self.out.bulk_shared(range.len(), string.share(range));
        } else {
            self.out.bulk_pieces(string.view().pieces(range));
        }
    }
}
