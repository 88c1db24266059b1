//! Running a request whose [long value](crate::clients::long_values) was received apart from it.

use super::{Conditions, Engine, Flow, server_commands};
use crate::clients::long_values::LeftOut;
use crate::engine::ClientFlags;
use crate::engine::host::Host;
use crate::table::Command;
use resp::Args;

/// Whether the argument that follows these may be received apart from its request.
pub fn may_leave_out(before: &Args) -> bool {
    let command = before.get(0).and_then(|name| server_commands().find(name));
    command.is_some_and(|command| command.spec.long_value_at == Some(before.len()))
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
            self.core.clients.long_value = Some(long);
            (self.execute(host, plain, args), self.core.clients.long_value.take())
        } else {
            let (bytes, spans) = long.put_back(args);
            let copy_bytes = crate::store::effects::allocated(bytes.len());
            self.core.memory.uncounted_bytes += copy_bytes;
            let flow = self.execute(host, plain, &Args::new(&bytes, &spans));
            self.core.memory.uncounted_bytes = self.core.memory.uncounted_bytes.saturating_sub(copy_bytes);
            (flow, Some(long))
        };
        if flow == Flow::Postponed {
            *left_out = long;
        } else if let Some(client) = self.core.clients.caller_mut() {
            // The next request of the batch must find the value counted as data.
            client.traffic.forget_value(len, allocated);
            self.core.clients.note_buffers(self.core.clients.current);
        }
        flow
    }

    /// Whether only the handler, the slow log and the stream of effects will ask for the value of this request.
    fn runs_without_value(&self, plain: Option<&Command>, long: &LeftOut) -> bool {
        let keeps_requests = ClientFlags::MULTI | ClientFlags::IMPORT | ClientFlags::DEBUGS | ClientFlags::DEBUGGING;
        plain.is_some_and(|command| long.is_taken_by(command))
            && !self.core.conditions.any(Conditions::MONITORED | Conditions::SLOT_STATS)
            && !self.core.store.is_replica
            && !self.core.clients.client().flags.any(keeps_requests)
    }
}
