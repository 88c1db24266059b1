//! The errors for requests that the running client's user has no right to.
//!
//! A user who may not use all keys is refused a request whose keys cannot be found. Such a request is malformed, and its client
//! should learn what is wrong with it, as in Redis. So the command's handler runs on an empty store, where it can reach no key.

use crate::clients::ClientFlags;
use crate::commands::{Call, Handler};
use crate::engine::handlers::Run;
use crate::engine::{Engine, Flow};
use crate::error::Error;
use crate::store::{Reader, Store};
use crate::table::request::Request;
use acl::Denial;
use resp::Out;

impl Engine {
    /// Refuses the running client's request if its user may not run it.
    #[cold]
    pub(crate) fn refuse_without_right(&mut self, request: &Request) -> Option<Flow> {
        let denial = self.core.check_rights(self.core.clients.current, request).err()?;
        // A malformed request does not abort its transaction. It is queued, and `EXEC` checks it again.
        if denial == Denial::UnknownKeys && self.core.clients.caller_has(ClientFlags::MULTI) {
            return None;
        }

        let error = self.syntax_error(request, denial).unwrap_or_else(|| self.core.refuse_right(request, denial));
        Some(self.refuse(Some(request.command), error))
    }

    /// The error for a queued request that the running client's user may not run any more when `EXEC` comes to it.
    pub(crate) fn refuse_queued(&mut self, request: &Request) -> Option<Error> {
        self.core.clients.caller()?;
        let denial = self.core.check_rights(self.core.clients.current, request).err()?;

        Some(self.syntax_error(request, denial).unwrap_or_else(|| self.core.refuse_queued(request, denial)))
    }

    /// The command's own error for a request that is denied only because its keys cannot be found.
    #[cold]
    pub(crate) fn syntax_error(&mut self, request: &Request, denial: Denial) -> Option<Error> {
        let &Request { command, args, .. } = request;
        let (Denial::UnknownKeys, Run::Data(handler)) = (denial, self.handlers[usize::from(command.index)]) else {
            return None;
        };

        let core = &mut self.core;
        let store = &mut Store::for_snapshot(core.store.now_ms, core.store.limits);
        let out = &mut Out::new(core.out.protocol);
        let outer = core.clients.running.replace(command);
        let (config, rng, clients) = (&core.config, &mut core.rng, &mut core.clients);

        let error = match handler {
            Handler::Read(run) => run(&mut Call::new(Reader::new(store), out, config, rng, clients), args).err(),
            Handler::ReadOrWait(run) => run(&mut Call::new(Reader::new(store), out, config, rng, clients), args).err(),
            Handler::Write(run) => run(&mut Call::new(store, out, config, rng, clients), args).err(),
            Handler::WriteOrWait(run) => run(&mut Call::new(store, out, config, rng, clients), args).err(),
        };
        core.clients.running = outer;
        error
    }
}
