//! How much of the stream has arrived at a replica, including the part that it cannot run yet.
//!
//! The offset moves only when a whole command or transaction has run. A big command takes long to arrive on a slow
//! link, and the primary of a commit quorum would take that for a standstill. So a member reports the bytes that arrive
//! meanwhile.

/// The bytes that have arrived on one link.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ArrivedBytes {
    /// The stream has arrived at least up to this offset.
    end: u64,
    /// The replica's offset and `end` at the last tick.
    at_last_tick: (u64, u64),
}

impl ArrivedBytes {
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// More bytes have arrived at a replica that has run the stream up to `offset`.
    #[inline]
    pub(crate) fn add(&mut self, offset: u64, bytes: u64) {
        // The bytes that came with the handshake were not counted, so the offset can be ahead.
        self.end = self.end.max(offset) + bytes;
    }

    /// Called with each tick. Returns the end of what has arrived, if that has moved since the last tick and the offset
    /// has not.
    pub(crate) fn take_report(&mut self, offset: u64) -> Option<u64> {
        let (last_offset, last_end) = core::mem::replace(&mut self.at_last_tick, (offset, self.end));
        (offset == last_offset && self.end > last_end.max(offset)).then_some(self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_move_no_offset_are_reported() {
        let mut arrival = ArrivedBytes::default();
        arrival.add(100, 30);
        assert_eq!(arrival.take_report(120), None, "a command has run");
        arrival.add(120, 50);
        assert_eq!(arrival.take_report(120), Some(180));
        assert_eq!(arrival.take_report(120), None, "nothing has arrived");
        arrival.add(120, 20);
        assert_eq!(arrival.take_report(200), None, "the big command has run");
    }
}
