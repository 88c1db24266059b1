//! What the commands on each slot have cost, for `CLUSTER SLOT-STATS`. Nothing here runs unless [`Conditions::SLOT_STATS`] is set.
//!
//! A transaction or script counts as one command, for the slot that its commands use. One that uses several slots counts for none.

use super::{Conditions, Core};
use crate::clients::{ClientFlags, ClientKey, Origin};
use crate::routing::Routes;
use crate::table::Command;
use crate::table::names::RoutedBy;
use crate::table::request::Request;
use base::slots::{SLOTS, Slot, slot_of};
use resp::Args;

/// The length of the request `MULTI`, which has run before anybody knows the transaction's slot.
const MULTI_BYTES: u64 = 15;

/// The cost of a slot, or of a command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub cpu_us: u64,
    /// Requests.
    pub bytes_in: u64,
    /// Replies, messages to subscribers, and the stream to each replica.
    pub bytes_out: u64,
}

impl Usage {
    fn add(&mut self, more: Self) {
        self.cpu_us += more.cpu_us;
        self.bytes_in += more.bytes_in;
        self.bytes_out += more.bytes_out;
    }
}

/// The slots that a command has used so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Used {
    #[default]
    Nothing,
    One(Slot),
    Several,
}

/// The usage of all slots.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// Empty until something is counted.
    slots: Vec<Usage>,
    /// The command of a client that has not ended yet, with the commands that it has run.
    running: (Used, Usage),
    replicas: u64,
}

impl Meter {
    pub(crate) fn of(&self, slot: Slot) -> Usage {
        self.slots.get(usize::from(slot)).copied().unwrap_or_default()
    }

    fn add(&mut self, slot: Slot, more: Usage) {
        self.slots.resize(SLOTS, Usage::default());
        self.slots[usize::from(slot)].add(more);
    }

    fn note(&mut self, slot: Option<Slot>, more: Usage) {
        let (used, usage) = &mut self.running;
        usage.add(more);
        if let Some(slot) = slot {
            *used = if [Used::Nothing, Used::One(slot)].contains(used) { Used::One(slot) } else { Used::Several };
        }
    }

    fn end_command(&mut self) {
        if let (Used::One(slot), usage) = std::mem::take(&mut self.running) {
            self.add(slot, usage);
        }
    }

    /// A slot that comes back starts at 0.
    pub(crate) fn forget_lost(&mut self, routes: &Routes) {
        for (_, usage) in (0..).zip(&mut self.slots).filter(|(slot, _)| !routes.is_here(*slot)) {
            *usage = Usage::default();
        }
    }
}

impl Core {
    /// Follows `cluster-slot-stats-enabled`.
    pub(crate) fn apply_slot_stats(&mut self) {
        self.conditions.set(Conditions::SLOT_STATS, self.config.counts_slot_usage());
        if !self.conditions.any(Conditions::SLOT_STATS) {
            self.slot_usage.running = Default::default();
        }
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_slot_stats(&mut self) {
        self.slot_usage.slots = Vec::new();
    }

    /// So many replicas get each propagated byte.
    pub fn set_replica_count(&mut self, replicas: usize) {
        self.slot_usage.replicas = replicas as u64;
    }

    /// Counts a command that has returned and has not been propagated yet. Its reply begins at `reply_start`.
    pub(crate) fn count_for_slot(
        &mut self,
        request: &Request,
        took_ns: u64,
        reply_start: usize,
        script_client: Option<ClientKey>,
    ) {
        let &Request { command, args, .. } = request;
        let (is_suspended, is_exec) = (self.script_suspended(), command.routed_by == RoutedBy::Transaction);
        // A blocked command counts when it is served. What runs beside a suspended script uses no slot.
        let is_left_out = if is_suspended { script_client != Some(self.clients.current) } else { self.waits() };
        if is_left_out && !self.clients.origin.is_nested() {
            return;
        }
        let slot = if is_exec { None } else { self.router().slot_of_request(command, args).ok().flatten() };
        let request_bytes = args.raw().len() as u64;
        let mut usage = Usage {
            cpu_us: 0,
            bytes_in: if self.clients.origin == Origin::Script {
                0
            } else {
                request_bytes + u64::from(is_exec) * MULTI_BYTES
            },
            bytes_out: self.store.fx.propagated_bytes(args.raw()) as u64 * self.slot_usage.replicas,
        };
        let has_ended = !self.clients.origin.is_nested() && !is_suspended;
        if has_ended {
            // Most commands take less than a microsecond, so each gets the ones that it has completed in its command's total.
            let total_ns = self.stats.commands[usize::from(command.index)].nanos;
            usage.cpu_us = total_ns / 1000 - total_ns.saturating_sub(took_ns) / 1000;
            let unwanted = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::PRIMARY;
            if self.clients.caller().is_some_and(|client| !client.flags.any(unwanted)) {
                usage.bytes_out += self.out.buf.len().saturating_sub(reply_start) as u64;
            }
        }
        self.slot_usage.note(slot, usage);
        if has_ended {
            self.slot_usage.end_command();
        }
    }

    /// Counts the end of a script or transaction that was suspended.
    pub(crate) fn count_resumed_for_slot(&mut self, began_ns: u64, reply_start: usize) {
        if self.conditions.any(Conditions::SLOT_STATS) {
            let cpu_us = self.clock.now_ns().saturating_sub(began_ns) / 1000;
            let bytes_out = self.out.buf.len().saturating_sub(reply_start) as u64;
            self.slot_usage.note(None, Usage { cpu_us, bytes_in: 0, bytes_out });
            self.slot_usage.end_command();
        }
    }

    /// Counts the request of a blocked client that gets its reply without running it again.
    pub(crate) fn count_unblocked_for_slot(&mut self, client: ClientKey, reply_bytes: usize) {
        if self.conditions.any(Conditions::SLOT_STATS)
            && let Some(request) = self.blocking.request_of(client).cloned()
            && let Ok(command) = self.resolve(&request.args())
        {
            self.count_late_reply_for_slot(command, &request.args(), 0, reply_bytes);
        }
    }

    /// Counts a request that is answered after its client has waited.
    pub(crate) fn count_late_reply_for_slot(
        &mut self,
        command: &Command,
        args: &Args,
        took_ns: u64,
        reply_bytes: usize,
    ) {
        if self.conditions.any(Conditions::SLOT_STATS)
            && command.routed_by.names_keys()
            && let Ok(Some(slot)) = self.router().slot_of_request(command, args)
            && self.routing.routes().is_here(slot)
        {
            let usage =
                Usage { cpu_us: took_ns / 1000, bytes_in: args.raw().len() as u64, bytes_out: reply_bytes as u64 };
            self.slot_usage.add(slot, usage);
        }
    }

    /// Counts what the subscribers of a shard channel were sent.
    pub(crate) fn count_messages_for_slot(&mut self, channel: &[u8], bytes: usize) {
        if self.conditions.any(Conditions::SLOT_STATS) {
            self.slot_usage.add(slot_of(channel), Usage { bytes_out: bytes as u64, ..Usage::default() });
        }
    }
}
