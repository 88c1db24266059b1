//! Observing each command: for clients in `MONITOR` mode, and for the statistics of slots.

use super::Core;
use crate::clients::{ClientFlags, Origin};
use crate::table::Command;
use resp::Args;

impl Core {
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
