//! Which requests wait while the [budget](crate::clients::budget) of all clients is full.

use super::{Conditions, Core};
use crate::clients::budget::Pressure;
use crate::table::Command;
use crate::table::request::RequestFlags;
use spec::Flags;

/// `EXEC` frees its queue. From this length on that is likely to be more than its reply takes.
const LONG_QUEUE_BYTES: usize = 64 << 10;

impl Core {
    /// How full the budget of all clients is.
    #[inline]
    pub fn pressure(&self) -> Pressure {
        self.clients.budget().pressure(|| self.store.meter.only_lent())
    }

    /// Begins to postpone requests if the budget is full. Call this after buffers have grown.
    #[inline]
    pub(crate) fn review_budget(&mut self) {
        if self.pressure() >= Pressure::Full {
            self.conditions.set(Conditions::FULL_BUFFERS, true);
        }
    }

    /// Whether requests may have been postponed for the budget.
    #[inline]
    pub fn postpones_for_budget(&self) -> bool {
        self.conditions.any(Conditions::FULL_BUFFERS)
    }

    /// Stops postponing if the budget has room again. Returns whether it did: the caller must then resume the postponed requests.
    pub fn end_postponing_for_budget(&mut self) -> bool {
        let has_ended = self.postpones_for_budget() && self.pressure() < Pressure::Full;
        if has_ended {
            self.conditions.set(Conditions::FULL_BUFFERS, false);
        }
        has_ended
    }

    /// Whether the running client's request must wait for room in the budget. Requests without data never wait, so health checks and
    /// operators still get their answers.
    pub(crate) fn waits_for_budget(&self, command: &Command, request_flags: RequestFlags) -> bool {
        let client = self.clients.client();
        if !self.postpones_for_budget()
            || !client.is_in_budget()
            || !request_flags.any.any(Flags::USES_DATA | Flags::MAY_REPLICATE)
        {
            return false;
        }

        let frees_buffer = if command.flags.has(Flags::RUNS_QUEUED) {
            client.queued.memory_bytes() >= LONG_QUEUE_BYTES
        } else {
            command.flags.has(Flags::WRITE) && !client.flags.any(crate::clients::ClientFlags::MULTI)
        };
        !frees_buffer || self.pressure() == Pressure::Over
    }
}
