//! Running the writes that an import of slots brings.

use crate::clients::ClientFlags;
use crate::engine::host::{Host, HostCommand};
use crate::engine::{Engine, Flow};
use crate::error::{Error, Result};
use crate::table::request::Request;
use resp::Args;
use spec::Flags;

/// The commands of an import need no server.
struct NoServer;

impl Host for NoServer {
    fn command(&mut self, _: HostCommand, _: &mut Engine, _: &Args) -> Result {
        Err(Error::fixed("ERR not available in a slot migration"))
    }
}

impl Engine {
    /// Runs a write as a replica would, so that nothing expires under it, and propagates it as it came.
    #[cold]
    pub(super) fn run_imported(&mut self, request: &Request) -> Option<Flow> {
        if request.command.flags.has(Flags::CONTROLS_IMPORT) {
            return None;
        }
        // The keys do not exist for this node's clients yet.
        let events = std::mem::take(&mut self.core.store.event_classes);
        let reply_start = self.core.out.buf.len();
        self.core.store.from_primary = true;
        let bytes_before = self.core.memory_to_come();
        self.call(&mut NoServer, request);
        let bytes_after = self.core.memory_to_come();
        (self.core.store.from_primary, self.core.store.event_classes) = (false, events);
        if self.core.clients.client().flags.any(ClientFlags::CLOSE_AFTER_REPLY) {
            return Some(Flow::Close);
        }
        self.core.out.truncate(reply_start);
        if request.command.flags.has(Flags::WRITE) {
            self.core.store.fx.always();
            self.core.propagate(self.core.store.db, request.args.raw());
        }
        if let Some(error) = self.cluster.shortage_after_write(&mut self.core, request, bytes_before, bytes_after) {
            self.core.fail(&error);
            self.cluster.fail_import(&mut self.core, &error, request.command.spec.name);
            return Some(Flow::Close);
        }
        Some(Flow::Done)
    }
}
