//! Observing each command: for clients in `MONITOR` mode, and for the statistics of slots.

use crate::clients::ClientFlags;
use crate::clients::Origin;
use crate::engine::{Conditions, Engine};
use crate::table::Command;
use crate::table::request::Request;
use resp::Args;
use spec::Flags;

impl Engine {
    /// A command has run, and its reply begins at `reply_start`.
    #[cold]
    pub(crate) fn observe(&mut self, request: &Request, took_ns: u64, reply_start: usize) {
        if self.conditions.any(Conditions::SLOT_STATS) {
            self.count_for_slot(request, took_ns, reply_start);
        }
        // It is shown when it first comes, and not again when it is tried again.
        if self.conditions.any(Conditions::MONITORED)
            && !request.command.flags.any(Flags::SKIP_MONITOR | Flags::ADMIN)
            && !self.blocking.retries(self.clients.current)
        {
            self.feed_monitors(request.command, request.args);
        }
    }

    /// Sends a copy of a request to the clients in MONITOR mode.
    #[cold]
    pub(crate) fn feed_monitors(&mut self, command: &Command, args: &Args) {
        let db = self.store.db;
        let now_us = self.clock.time_us();
        let from = match self.clients.caller() {
            _ if self.clients.origin == Origin::Script => "lua".into(),
            None => "?".into(),
            Some(client) if client.flags.any(ClientFlags::UNIX) => format!("unix:{}", self.config.unixsocket.get()),
            Some(client) => client.addr.clone(),
        };
        let mut line = format!("{}.{:06} [{db} {from}]", now_us / 1_000_000, now_us % 1_000_000).into_bytes();
        for arg in crate::stats::without_secrets(command, args) {
            line.push(b' ');
            base::text::quote(arg, &mut line);
        }
        for key in self.clients.monitors.clone() {
            let is_running = key == self.clients.current;
            let out = if is_running { &mut self.out } else { self.clients.messages_of(&mut self.out, key) };
            out.buf.push(b'+');
            out.raw(&line);
            out.raw(b"\r\n");
        }
    }
}
