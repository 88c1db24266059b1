//! How the requests of a link get their [receipts](crate::clients::receipts), and what a primary does for a doubt besides
//! searching its backlog.

use super::handlers::{Handlers, Run};
use super::host::Host;
use super::{Engine, Flow};
use crate::clients::Origin;
use crate::clients::receipts::{has_stream_end, kind_of, may_change_data};
use crate::clients::timeouts::timeout_ms;
use crate::commands::Handler;
use crate::engine::relayed::with_time_left;
use crate::table::Command;
use crate::table::request::Request;
use relay::{LostReply, RESOLUTION_BYTES_MAX, RequestKind, State};
use resp::{Args, Out, Protocol};
use spec::{Flags, Unanswered};

/// What becomes of a request if its link is lost before its reply.
pub fn kind_of_unanswered(args: &Args) -> RequestKind {
    match Handlers::of_server().table.resolve(args) {
        Ok(command) => kind_of(command, args),
        // Libraries try subcommands of `CLIENT` that only some servers know.
        Err((Some(command), _)) if command.spec.unanswered == Some(Unanswered::SetsUp) => RequestKind::SetUp,
        Err(_) => RequestKind::Other,
    }
}

/// Whether a request may run on the next primary too, if the last one was lost before its reply.
pub fn is_repeatable(args: &Args) -> bool {
    let Ok(command) = Handlers::of_server().table.resolve(args) else { return false };
    if command.flags.has(Flags::NAMES_STREAM_END) && has_stream_end(args) {
        return false;
    }

    command.flags.has(Flags::READONLY) || command.spec.unanswered == Some(Unanswered::Repeats)
}

/// The same request with its timeout shortened by the time for which it has waited. `None` if it has no timeout.
pub fn shorten_timeout(args: &Args, waited_ms: i64) -> Option<Vec<u8>> {
    let command = Handlers::of_server().table.resolve(args).ok()?;
    with_time_left(command, args, timeout_ms(command.spec.timeout?, args)? - waited_ms)
}

impl Engine {
    /// Has `execute` run a request of a link [with receipts](crate::clients::Client::has_receipts). The request ends after
    /// `bytes` of the connection. If an earlier request has lost its reply, the link is closed instead.
    #[inline]
    pub fn execute_linked(
        &mut self,
        (plain, args): (Option<&'static Command>, &Args),
        bytes: u64,
        execute: impl FnOnce(&mut Self) -> Flow,
    ) -> Flow {
        let command = plain.or_else(|| self.core.resolve(args).ok());
        let mut kind = command.map_or(RequestKind::Other, |command| kind_of(command, args));
        if kind == RequestKind::Message && !self.core.clients.client().has_receipts_for_messages() {
            kind = RequestKind::Other;
        }
        if self.core.clients.client_mut().begin_linked_request(bytes, kind, &self.core.acl.users) == Err(LostReply) {
            self.core.close(self.core.clients.current);
            return Flow::Dropped;
        }

        self.owes_receipt = kind == RequestKind::Message || command.is_some_and(may_change_data);
        let flow = execute(self);
        self.owes_receipt = false;

        if flow == Flow::Done {
            self.end_linked_request();
        }
        flow
    }

    /// The running client's request has its reply.
    #[inline]
    fn end_linked_request(&mut self) {
        if let Some(client) = self.core.clients.caller_mut() {
            client.end_linked_request(&self.core.out);
        }
    }

    /// Like [`Engine::call`], for a link's request that may change data. Its receipt comes before those of the clients
    /// that it wakes.
    #[inline(never)]
    pub(super) fn call_with_receipt(&mut self, host: &mut dyn Host, request: &Request) -> bool {
        let mark = self.core.store.propagation.mark();
        let is_special = self.call(host, request);
        if !self.core.waits()
            && let Some(client) = self.core.clients.caller_mut()
        {
            client.write_receipt(&self.core.out, &mut self.core.store.propagation, mark);
        }
        is_special
    }

    /// Runs a blocked request again.
    pub(super) fn call_again(&mut self, host: &mut dyn Host, request: &Request) {
        if self.core.clients.client().has_receipts() && may_change_data(request.command) {
            self.call_with_receipt(host, request);
        } else {
            self.call(host, request);
        }
    }

    /// Runs a read with the running client's rights, as a session with this state would. `None` for any other request.
    pub fn read_again(&mut self, state: &State, args: &Args) -> Option<Out> {
        let command = self.core.resolve(args).ok().filter(|command| kind_of(command, args).is_read())?;
        let request = Request::new(command, args);
        let is_allowed = self.core.check_rights_in(state.db, self.core.clients.current, &request).is_ok();
        let handler = self.handlers[usize::from(command.index)];
        if !is_allowed || !matches!(handler, Run::Data(Handler::Read(_) | Handler::ReadOrWait(_))) {
            return None;
        }

        // As in a transaction, the read neither blocks nor goes to a worker.
        let protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
        let outer = self.core.lay_down();
        self.core.take_up(outer.nested(Origin::Transaction, Out::with_max(protocol, RESOLUTION_BYTES_MAX)));
        self.core.store.db = state.db;
        let running = self.core.clients.running.replace(command);
        let result = self.run_handler(&mut NoHost, command, args, 0);
        self.core.clients.running = running;
        self.core.propagate_apart();

        let out = std::mem::take(&mut self.core.out);
        self.core.take_up(outer);
        (result.is_ok() && !out.is_cut()).then_some(out)
    }
}

struct NoHost;

impl Host for NoHost {
    fn command(&mut self, command: super::host::HostCommand, _: &mut Engine, _: &Args) -> crate::error::Result {
        unreachable!("{command:?} is no read")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Kept;

    #[test]
    fn only_a_stream_reader_waits_a_moment_after_a_move_that_has_outlasted_its_timeout() {
        for (request, expected) in [
            ("XREAD BLOCK 100 STREAMS log 5-1", "XREAD BLOCK 250 STREAMS log 5-1"),
            ("XREAD BLOCK 5000 STREAMS log 5-1", "XREAD BLOCK 4000 STREAMS log 5-1"),
            ("BRPOP jobs 1.1", "BRPOP jobs 0.100"),
        ] {
            let [request, expected] = [request, expected]
                .map(|line| Kept::of_words(line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter()));
            assert_eq!(shorten_timeout(&request.args(), 1000).unwrap(), expected.args().raw());
        }
    }
}
