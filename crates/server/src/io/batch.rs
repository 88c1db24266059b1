//! The requests of all ready connections, parsed together: the keys of many are prefetched before the first one runs.

use engine::table::Command;
use engine::transit::allocated;
use keyspace::End;
use net::{ConnId, DataSlot, Net};
use resp::{Args, Span};

/// Room for arguments that is kept from one batch to the next; one request may need much more.
const SPANS_KEPT: usize = 1 << 18;

/// So much of a batch's memory counts for `maxmemory`: all of it under light load.
const COUNTED_BYTES: usize = 64 << 10;

/// One request of a batch.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// Its part of the batch.
    pub part: usize,
    /// Where in `Batch::owned` it is, if it is not in the connection's bytes: an inline request in multibulk form.
    pub owned: Option<u32>,
    /// Its place in these bytes.
    pub start: usize,
    pub end: usize,
    /// Where the next request begins in the connection's bytes.
    pub next: usize,
    pub spans: (u32, u32),
    /// What it names, where that is plain.
    pub command: Option<&'static Command>,
}

/// The bytes of one connection in a batch.
#[derive(Debug)]
pub struct Part {
    pub conn: ConnId,
    pub slot: Option<DataSlot>,
    /// Bytes that were run or refused: what follows is kept.
    pub consumed: usize,
    /// Requests not run, because the client waits: the parser starts anew.
    pub cut: bool,
    /// Further requests were left in the connection's bytes.
    pub more: bool,
    /// Its requests in the batch.
    pub requests: std::ops::Range<usize>,
    pub error: Option<resp::ProtocolError>,
}

/// Requests that are parsed and run together. Its vectors are kept from one to the next.
#[derive(Debug, Default)]
pub struct Batch {
    pub requests: Vec<Request>,
    pub spans: Vec<Span>,
    pub parts: Vec<Part>,
    pub owned: Vec<Vec<u8>>,
    /// Of each request the hash of its first key.
    pub hashes: Vec<u64>,
    /// Its replies have been checked for whether they must wait for the append-only file.
    pub is_judged: bool,
    /// What `maxmemory` leaves out of its vectors, as last measured.
    exempt_bytes: usize,
}

impl Batch {
    pub fn clear(&mut self) {
        self.requests.clear();
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT);
        self.parts.clear();
        self.owned.clear();
        self.hashes.clear();
        self.is_judged = false;
    }

    /// Measures its memory with that of the TLS buffers, and returns by how many bytes [`Batch::exempt_bytes`] has grown.
    pub fn measure(&mut self, net: &Net) -> usize {
        fn bytes<T>(vector: &Vec<T>) -> usize {
            allocated(vector.capacity() * size_of::<T>())
        }
        let vectors = bytes(&self.requests) + bytes(&self.spans) + bytes(&self.parts) + bytes(&self.hashes);
        let all = vectors + bytes(&self.owned) + self.owned.iter().map(bytes).sum::<usize>() + net.tls_buffer_bytes();
        let before = std::mem::replace(&mut self.exempt_bytes, all.saturating_sub(COUNTED_BYTES));
        self.exempt_bytes.saturating_sub(before)
    }

    /// The memory that `maxmemory` does not count.
    pub fn exempt_bytes(&self) -> usize {
        self.exempt_bytes
    }

    /// The words of a request, given its connection's bytes.
    #[inline(always)]
    pub fn args<'a>(&'a self, bytes: &'a [u8], request: &Request) -> Args<'a> {
        let whole = request.owned.map_or(bytes, |i| &self.owned[i as usize]);
        Args::new(&whole[request.start..request.end], &self.spans[request.spans.0 as usize..request.spans.1 as usize])
    }
}

impl Request {
    /// Its first key; nothing where it has none, or only its options tell.
    #[inline]
    pub fn first_key<'a>(&self, args: &Args<'a>) -> Option<&'a [u8]> {
        args.get(usize::from(self.command?.first_key))
    }

    /// At which end of a list or sorted set it begins.
    #[inline]
    pub fn end(&self) -> End {
        self.command.map_or(End::Front, |command| command.end)
    }
}
