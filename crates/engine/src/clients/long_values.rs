//! Long string values on their way into and out of the engine, without copies.
//!
//! ```text
//!   SET k ▲ EX 60 ─► the key ─► replies         ▲ the value is received apart from its request
//!                     └─► the stream of effects
//! ```
//! A request whose value is left out runs as it is only where nothing else reads its bytes. Elsewhere the value is copied into it first.

use crate::clients::ClientFlags;
use crate::engine::frame::Origin;
use crate::engine::host::Host;
use crate::engine::{Conditions, Engine, Flow};
use crate::table::{Command, CommandTable};
use keyspace::LongString;
use resp::{Args, Inserts, Out, Span};
use std::ops::Range;

/// From this length on a reply shares a value. Copying a shorter one costs less than sending it as a piece of its own.
pub(crate) const SHARED_BYTES_MIN: usize = 8 << 10;

/// Whether the argument that follows these may be received apart from its request.
pub fn may_leave_out(before: &Args) -> bool {
    let command = before.get(0).and_then(|name| CommandTable::get().find(name));
    command.is_some_and(|command| command.spec.long_value_at == Some(before.len()))
}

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
    fn put_back(&self, args: &Args) -> (Vec<u8>, Vec<Span>) {
        let (mut spans, value) = (args.spans().to_vec(), self.value.view());
        let (head, tail) = args.raw().split_at(spans[self.index].start as usize);
        let mut bytes = Vec::with_capacity(args.raw().len() + value.len());
        [head].into_iter().chain(value.all()).chain([tail]).for_each(|piece| bytes.extend_from_slice(piece));
        spans[self.index].len = value.len() as u32;
        spans[self.index + 1..].iter_mut().for_each(|span| span.start += value.len() as u32);
        (bytes, spans)
    }
}

impl Engine {
    /// As [`Engine::execute`], for a request whose value is `left_out`. That is taken, unless the request is postponed.
    pub fn execute_long(
        &mut self,
        host: &mut dyn Host,
        plain: Option<&'static Command>,
        args: &Args,
        left_out: &mut Option<LeftOut>,
    ) -> Flow {
        let long = left_out.take().expect("a request runs once");
        let (len, allocated) = (long.value.view().len(), long.allocated);
        let (flow, long) = if self.runs_without_value(plain, &long) {
            self.long_value = Some(long);
            (self.execute(host, plain, args), self.long_value.take())
        } else {
            let (bytes, spans) = long.put_back(args);
            let copy_bytes = crate::clients::transit::allocated(bytes.len());
            self.uncounted_bytes += copy_bytes;
            let flow = self.execute(host, plain, &Args::new(&bytes, &spans));
            self.uncounted_bytes = self.uncounted_bytes.saturating_sub(copy_bytes);
            (flow, Some(long))
        };
        if flow == Flow::Postponed {
            *left_out = long;
        } else if let Some(client) = self.clients.get_mut(self.current) {
            // The next request of the batch must find the value counted as data.
            client.traffic.forget_value(len, allocated);
            self.client_memory.note_buffers(self.current, client);
        }
        flow
    }

    /// Whether only the handler, the slow log and the stream of effects will ask for the value of this request.
    fn runs_without_value(&self, plain: Option<&Command>, long: &LeftOut) -> bool {
        let keeps_requests = ClientFlags::MULTI | ClientFlags::IMPORT | ClientFlags::DEBUGS | ClientFlags::DEBUGGING;
        plain.is_some_and(|command| long.is_taken_by(command))
            && !self.conditions.any(Conditions::MONITORED | Conditions::SLOT_STATS)
            && !self.store.is_replica
            && !self.clients[self.current].flags.any(keeps_requests)
    }

    /// Propagates the running request, whose value is left out, as `SET key value` with these options, or without them as it came.
    pub(crate) fn propagate_long(&mut self, args: &Args, options: Option<&[&[u8]]>) {
        let Some(long) = self.long_value.as_ref().filter(|_| self.propagation.is_read()) else { return };
        let len = long.value.view().len();
        let pieces = long.value.share(0..len);
        let (bytes, inserts) = match options {
            None => {
                let mut inserts = Inserts::default();
                pieces.for_each(|piece| inserts.push(args.spans()[long.index].start as usize, piece));
                (args.raw().to_vec(), inserts)
            }
            Some(options) => {
                let mut command = Out::default();
                command.array(3 + options.len());
                command.bulk(b"SET");
                command.bulk(&args[1]);
                command.bulk_shared(len, pieces);
                options.iter().for_each(|option| command.bulk(option));
                command.take_front(None, Vec::new())
            }
        };
        self.store.fx.rewrite_shared(self.store.db, &bytes, inserts);
    }

    /// Replies with a part of a long string.
    #[inline(never)]
    pub(crate) fn reply_long(&mut self, string: &LongString, range: Range<usize>) {
        // A script reads its replies from the buffer, and the statistics of slots measure them there.
        let is_shared = range.len() >= SHARED_BYTES_MIN
            && self.origin != Origin::Script
            && !self.conditions.any(Conditions::SLOT_STATS)
            && self.clients.get(self.current).is_some_and(|client| client.takes_shared);
        if is_shared {
            self.out.bulk_shared(range.len(), string.share(range));
        } else {
            self.out.bulk_pieces(string.view().pieces(range));
        }
    }
}
