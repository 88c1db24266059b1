//! Rule 33: the requests that a session has queued after `MULTI`, which the next primary has to queue again.

use crate::session::requests::Requests;
use crate::wire::frames::REPLAY_BYTES_MAX;
use alloc::vec::Vec;

/// The bytes of a link from [`Transaction::queued_from`](crate::Transaction::queued_from) up to those that have run.
#[derive(Debug, Default)]
pub struct Queued {
    /// Their position. `None` outside a transaction.
    from: Option<u64>,
    bytes: Vec<u8>,
}

impl Queued {
    /// A frame has said that the `requests` have run up to `executed`, and where the open transaction begins. The caller
    /// forgets those requests next.
    #[inline]
    pub fn follow(&mut self, from: Option<u64>, executed: u64, requests: &mut Requests) {
        if self.from != from {
            *self = Self { from, bytes: Vec::new() };
        }

        let Some(end) = from.map(|from| from.saturating_add(self.bytes.len() as u64)) else { return };
        let Some(len) = executed.checked_sub(end).map(|len| len as usize) else { return };
        if let Some(bytes) = requests.in_flight(end)
            && self.bytes.len() + len <= REPLAY_BYTES_MAX
        {
            self.bytes.extend_from_slice(&bytes[..len]);
        }
    }

    /// The queued requests before the position `executed`. `None` if some of them are missing.
    pub fn before(&self, executed: u64) -> Option<&[u8]> {
        let is_whole = self.from.is_none_or(|from| from.checked_add(self.bytes.len() as u64) == Some(executed));
        is_whole.then_some(&self.bytes)
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}
