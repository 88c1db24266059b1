//! How the requests of a link get their [receipts](crate::clients::receipts), and what a primary does for a doubt besides
//! searching its backlog.

use super::handlers::{Handlers, Run};
use super::host::Host;
use super::{Engine, Flow};
use crate::clients::receipts::{kind_of, may_change_data};
use crate::clients::{ClientKey, Origin};
use crate::commands::Handler;
use crate::store::effects::Mark;
use crate::table::Command;
use crate::table::request::Request;
use relay::{LostReply, Owner, RESOLUTION_BYTES_MAX, RequestKind, State, Tag};
use resp::{Args, Out, Protocol};
use spec::Unanswered;

/// What becomes of a request if its link is lost before its reply.
pub fn kind_of_unanswered(args: &Args) -> RequestKind {
    match Handlers::of_server().table.resolve(args) {
        Ok(command) => kind_of(command, args),
        // Libraries try subcommands of `CLIENT` that only some servers know.
        Err((Some(command), _)) if command.spec.unanswered == Some(Unanswered::SetsUp) => RequestKind::SetUp,
        Err(_) => RequestKind::Other,
    }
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
        let command = plain.or_else(|| self.resolve(args).ok());
        let mut kind = command.map_or(RequestKind::Other, |command| kind_of(command, args));
        if kind == RequestKind::Message && !self.clients.client().has_receipts_for_messages() {
            kind = RequestKind::Other;
        }
        if self.clients.client_mut().begin_linked_request(bytes, kind, &self.acl.users) == Err(LostReply) {
            self.close(self.clients.current);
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
        if let Some(client) = self.clients.caller_mut() {
            client.end_linked_request(&self.out);
        }
    }

    /// A client that has waited has its reply, and continues.
    pub(super) fn end_wait(&mut self, key: ClientKey) {
        self.end_linked_wait(key);
        self.blocking.unblock(&mut self.store, &mut self.clients, key);
    }

    /// Tells a link's journal of that reply.
    pub(super) fn end_linked_wait(&mut self, key: ClientKey) {
        let is_running = key == self.clients.current;
        let Some(client) = self.clients.get_mut(key).filter(|client| client.has_receipts()) else { return };

        if is_running {
            client.end_linked_wait(&self.out);
        } else {
            let out = std::mem::take(&mut client.out);
            client.end_linked_wait(&out);
            client.out = out;
        }
    }

    /// Like [`Engine::call`], for a link's request that may change data. Its receipt comes before those of the clients
    /// that it wakes.
    #[inline(never)]
    pub(super) fn call_with_receipt(&mut self, host: &mut dyn Host, request: &Request) -> bool {
        let mark = self.store.propagation.mark();
        let is_special = self.call(host, request);
        if !self.waits()
            && let Some(client) = self.clients.caller_mut()
        {
            client.write_receipt(&self.out, &mut self.store.propagation, mark);
        }
        is_special
    }

    /// Runs a blocked request again.
    pub(super) fn call_again(&mut self, host: &mut dyn Host, request: &Request) {
        if self.clients.client().has_receipts() && may_change_data(request.command) {
            self.call_with_receipt(host, request);
        } else {
            self.call(host, request);
        }
    }

    /// A client whose script was suspended has got its reply. The stream ended at `mark` before the script did.
    pub(super) fn write_late_receipt(&mut self, key: ClientKey, mark: Mark) {
        if let Some(client) = self.clients.get_mut(key).filter(|client| client.has_receipts()) {
            let out = std::mem::take(&mut client.out);
            client.write_receipt(&out, &mut self.store.propagation, mark);
            client.end_linked_wait(&out);
            client.out = out;
        }
    }

    /// Rule 1: whose receipts a link with this tag gets while it is the running client's user.
    pub fn owner_of_receipts(&self, tag: Tag) -> Owner {
        tag.owner(self.acl.users.name(self.clients.client().user))
    }

    /// Runs a read with the running client's rights, as a session with this state would. `None` for any other request.
    pub fn read_again(&mut self, state: &State, args: &Args) -> Option<Out> {
        let command = self.resolve(args).ok().filter(|command| kind_of(command, args).is_read())?;
        let request = Request::new(command, args);
        let is_allowed = self.check_rights(self.clients.current, &request).is_ok();
        let handler = self.handlers[usize::from(command.index)];
        if !is_allowed || !matches!(handler, Run::Data(Handler::Read(_) | Handler::ReadOrWait(_))) {
            return None;
        }

        // As in a transaction, the read neither blocks nor goes to a worker.
        let protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
        let outer = self.lay_down();
        self.take_up(outer.nested(Origin::Transaction, Out::with_max(protocol, RESOLUTION_BYTES_MAX)));
        self.store.db = state.db;
        let running = self.clients.running.replace(command);
        let result = self.run_handler(&mut NoHost, command, args, 0);
        self.clients.running = running;
        self.propagate_apart();

        let out = std::mem::take(&mut self.out);
        self.take_up(outer);
        (result.is_ok() && !out.is_cut()).then_some(out)
    }
}

struct NoHost;

impl Host for NoHost {
    fn command(&mut self, command: super::host::HostCommand, _: &mut Engine, _: &Args) -> crate::error::Result {
        unreachable!("{command:?} is no read")
    }
}
