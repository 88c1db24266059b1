//! What clients in `MONITOR` mode are sent.

use crate::client::ClientFlags;
use crate::engine::Engine;
use crate::frame::Origin;
use crate::table::Command;
use resp::Args;

impl Engine {
    /// Sends a copy of a request to the clients in MONITOR mode.
    #[cold]
    pub(crate) fn feed_monitors(&mut self, command: &Command, args: &Args) {
        let db = self.store.db;
        let now_us = self.time_us();
        let from = match self.clients.get(self.current) {
            _ if self.origin == Origin::Script => "lua".into(),
            None => "?".into(),
            Some(client) if client.flags.any(ClientFlags::UNIX) => format!("unix:{}", self.config.unixsocket.get()),
            Some(client) => client.addr.clone(),
        };
        let mut line = format!("{}.{:06} [{db} {from}]", now_us / 1_000_000, now_us % 1_000_000).into_bytes();
        for arg in crate::stats::without_secrets(command, args) {
            line.push(b' ');
            base::text::quote(arg, &mut line);
        }
        for key in self.monitors.clone() {
            let out = self.output_of(key);
            out.buf.push(b'+');
            out.raw(&line);
            out.raw(b"\r\n");
        }
    }
}
