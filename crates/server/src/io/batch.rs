//! The requests of all ready connections, parsed together, so that the keys of many can be prefetched before the first one runs.

use net::{ConnId, DataSlot};
use resp::{Args, Span};

/// Room for arguments that is kept from one batch to the next; one request may need much more.
const SPANS_KEPT: usize = 1 << 18;

/// One request of a batch. `C` is what the caller has resolved its name to.
#[derive(Clone, Copy, Debug)]
pub struct Request<C> {
    /// Its part of the batch.
    pub part: usize,
    /// Its index in `Batch::owned` if it is an inline request, which is rewritten in multibulk form.
    pub(super) owned: Option<u32>,
    /// Its range in the connection's bytes, or in the owned ones.
    pub(super) start: usize,
    pub(super) end: usize,
    /// Where the next request begins in the connection's bytes.
    pub next: usize,
    pub(super) spans: (u32, u32),
    /// Its command.
    pub command: C,
}

/// The bytes of one connection in a batch.
#[derive(Debug)]
pub struct Part {
    /// The connection.
    pub conn: ConnId,
    pub(super) slot: Option<DataSlot>,
    /// The bytes that were run or refused. What follows them is kept.
    pub(super) consumed: usize,
    /// How many requests were answered, if the others were not run because the connection waits.
    pub(super) cut: Option<usize>,
    /// Further requests were left in the connection's bytes.
    pub(super) more: bool,
    /// Its requests in the batch.
    pub requests: std::ops::Range<usize>,
    /// What follows its requests is not RESP.
    pub error: Option<resp::ProtocolError>,
}

impl Part {
    /// No further request of the part runs. The connection's bytes are kept from `consumed` on, and parsed again.
    pub fn cut(&mut self, consumed: usize, answered: usize) {
        (self.consumed, self.cut) = (consumed, Some(answered));
    }

    /// Whether some of its requests did not run.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.cut.is_some()
    }

    /// How many of its requests were answered.
    pub fn answered(&self) -> usize {
        self.cut.unwrap_or(self.requests.len())
    }
}

/// Requests that are parsed and run together. Its vectors are kept from one batch to the next.
#[derive(Debug)]
pub struct Batch<C> {
    /// The requests, connection by connection.
    pub requests: Vec<Request<C>>,
    pub(super) spans: Vec<Span>,
    /// The connections.
    pub parts: Vec<Part>,
    pub(super) owned: Vec<Vec<u8>>,
    /// The hash of each request's first key.
    pub hashes: Vec<u64>,
}

impl<C> Default for Batch<C> {
    fn default() -> Self {
        Self { requests: Vec::new(), spans: Vec::new(), parts: Vec::new(), owned: Vec::new(), hashes: Vec::new() }
    }
}

impl<C> Batch<C> {
    /// Empties it for the next round.
    pub fn clear(&mut self) {
        self.requests.clear();
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT);
        self.parts.clear();
        self.owned.clear();
        self.hashes.clear();
    }

    /// The size of each of its allocations in bytes.
    pub fn allocations(&self) -> impl Iterator<Item = usize> {
        fn bytes<T>(vector: &Vec<T>) -> usize {
            vector.capacity() * size_of::<T>()
        }
        let Self { requests, spans, parts, owned, hashes } = self;
        [bytes(requests), bytes(spans), bytes(parts), bytes(hashes), bytes(owned)]
            .into_iter()
            .chain(owned.iter().map(bytes))
    }

    /// The words of a request, given its connection's bytes.
    #[inline(always)]
    pub fn args<'a>(&'a self, bytes: &'a [u8], request: &Request<C>) -> Args<'a> {
        let whole = request.owned.map_or(bytes, |i| &self.owned[i as usize]);
        Args::new(&whole[request.start..request.end], &self.spans[request.spans.0 as usize..request.spans.1 as usize])
    }
}
