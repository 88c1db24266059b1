//! Reads long arguments of requests straight from the socket. Only the connection whose `Part` ends the batch is read in this way.

use super::{Batch, Conn, Connections, Part};
use net::{ConnId, DataSlot, Net};
use resp::{Args, Limits};

/// The minimum length of a value that is received apart. Shorter values arrive in two or three slots, and are copied while those slots are
/// in the CPU cache.
const VALUE_BYTES_MIN: usize = 32 << 10;
/// The input that must have arrived before a value gets its first chunk, so that an announced length alone allocates nothing.
const SENT_BYTES_MIN: usize = 8 << 10;
/// The most bytes that move from the input to a value while earlier requests have still to run. Each earlier request that has to wait would
/// move these bytes back and forth again.
const MOVED_BYTES_MAX: usize = 64 << 10;
/// Roughly the most bytes read from one connection in a round, so that other connections need not wait long.
const ROUND_BYTES_MAX: usize = 1 << 20;

/// The limits and rules for [`Connections::gather`].
pub struct Rules {
    /// The parser's limits.
    pub limits: Limits,
    /// An unfinished request of more bytes is not parsed further.
    pub input_bytes_max: usize,
    /// Given a request's arguments so far, says whether the next argument may be received apart.
    pub may_leave_out: fn(&Args) -> bool,
}

impl Connections {
    /// Whether [`Connections::gather`] may have work after a parse.
    #[inline]
    pub fn awaits_long_value(&self, id: ConnId) -> bool {
        self.table.get(id).is_some_and(|conn| conn.parser.awaited_len() >= VALUE_BYTES_MIN || conn.input.is_arriving())
    }

    /// Continues with the connection that was parsed last: receives its long values, and adds their requests to its part. `newest` is the
    /// slot that led to the parse. Returns how many bytes were read from the socket.
    #[inline(never)]
    pub fn gather<C>(
        &mut self,
        newest: Option<DataSlot>,
        rules: &Rules,
        batch: &mut Batch<C>,
        resolve: impl Fn(&Args) -> (C, u64) + Copy,
    ) -> usize {
        let mut total = 0;
        while let Some(part) = batch.parts.last_mut().filter(|part| !part.more && part.error.is_none())
            && let Some(conn) = self.table.get_mut(part.conn)
            && (conn.input.is_arriving() || leave_out(conn, part, &self.net, rules))
            && let Some(newest) = newest.filter(|_| total < ROUND_BYTES_MAX)
        {
            let (id, from, parsed) = (part.conn, part.consumed, conn.input.len());
            total += conn.input.receive(ROUND_BYTES_MAX - total, &mut |rooms| self.net.read_more(id, newest, rooms));
            if conn.input.len() == parsed || conn.input.len_from(from) > rules.input_bytes_max {
                break;
            }
            batch.parts.pop();
            batch.add_part(id, None, (&conn.input, from), (&mut conn.parser, conn.requests_max), rules.limits, resolve);
        }
        total
    }
}

/// Begins to receive the parser's awaited argument apart from the input, if that is allowed and worthwhile. Returns whether it began.
fn leave_out(conn: &mut Conn, part: &mut Part, net: &Net, rules: &Rules) -> bool {
    let slot = part.slot.map(|slot| net.data(slot));
    let bytes = slot.unwrap_or(&conn.input);
    let Some(awaited) = conn.parser.awaited(&bytes[part.consumed..]) else { return false };
    let (index, len) = (awaited.before.len(), awaited.span.len as usize);
    let (place, sent) = (part.consumed + awaited.span.start as usize, bytes.len().max(conn.input.len_from(0)));
    if len < VALUE_BYTES_MIN
        || sent < SENT_BYTES_MIN
        || (bytes.len() - place > MOVED_BYTES_MAX && !part.requests.is_empty())
        || !(rules.may_leave_out)(&awaited.before)
    {
        return false;
    }
    let arriving = keyspace::Arriving::new(len, sent);
    match slot {
        // The kept input is empty, so the part's requests keep their offsets when the slot is copied into it.
        Some(bytes) => {
            conn.input.extend_from_slice(&bytes[..place]);
            conn.input.leave_out(place, index, arriving);
            conn.input.extend_from_slice(&bytes[place..]);
            part.slot = None;
        }
        None => conn.input.leave_out(place, index, arriving),
    }
    conn.parser.leave_out();
    true
}
