//! The limits that keep clients from exhausting a server's memory. By default they follow from the size of the machine.
//!
//! A group gives 45 % of a machine to its data. The rest must hold the buffers of all clients, the copies of one request on its way to the
//! replicas, and what a save keeps of changed data.

use crate::Config;
use crate::memory_limit::DATA_PERCENT;

/// The server's memory divided by this is the budget of all clients. With unused capacity and TLS, their bytes take up to twice as much.
const BUDGET_DIVISOR: u64 = 8;
/// The same for one request in a group. A member holds a request up to four times while it runs.
const REQUEST_DIVISOR: u64 = 16;
/// A script needs room for its arguments, and for what it makes of them.
const LUA_REQUESTS: usize = 2;
/// No limit that follows from the machine is lower, so a very small percentage of `maxmemory` leaves a server usable.
const BYTES_MIN: u64 = 16 << 20;
/// The tools rely on requests of this length.
const GIVEN_REQUEST_BYTES_MIN: usize = 1 << 20;

impl Config {
    /// This server's part of the machine's memory, divided by `divisor`. A lower percentage than usual means that servers share the machine.
    fn part_of_memory(&self, divisor: u64) -> usize {
        let machine_bytes = self.maxmemory.ceiling_bytes();
        if machine_bytes == 0 {
            return usize::MAX;
        }

        let percent = self.maxmemory.percent().unwrap_or(DATA_PERCENT).min(DATA_PERCENT);
        let own_bytes = machine_bytes / u64::from(DATA_PERCENT) * u64::from(percent);
        (own_bytes / divisor).max(BYTES_MIN).next_multiple_of(1 << 20) as usize
    }

    /// The limit in bytes that `maxmemory-clients` gives, if any. A percentage of an unlimited memory is no limit.
    pub fn given_client_bytes_max(&self) -> Option<usize> {
        match (self.maxmemory_clients.0, self.maxmemory.get()) {
            (bytes @ 1.., _) => Some(bytes as usize),
            (0, _) | (_, 0) => None,
            (percent, maxmemory) => Some((maxmemory as f64 * -percent as f64 / 100.0) as usize),
        }
    }

    /// How many bytes of requests and replies may wait for all clients together. `usize::MAX` if the machine's size is unknown.
    pub fn client_budget_bytes(&self) -> usize {
        self.part_of_memory(BUDGET_DIVISOR).max(self.given_client_bytes_max().unwrap_or(0))
    }

    /// Whether `maxmemory` leaves room for the whole budget, so that the buffers of clients need not count for it.
    pub fn has_room_for_budget(&self) -> bool {
        let is_small_part = self.maxmemory.percent().is_some_and(|percent| percent <= DATA_PERCENT);
        is_small_part && self.client_budget_bytes() == self.part_of_memory(BUDGET_DIVISOR)
    }

    /// The most bytes of one request, of one transaction, or of one script's writes. `usize::MAX` if there is no such limit.
    #[inline]
    pub fn request_bytes_max(&self) -> usize {
        match self.proto_max_request_len.get() {
            0 if self.group.is_set() => self.part_of_memory(REQUEST_DIVISOR),
            0 => usize::MAX,
            bytes => (bytes as usize).max(GIVEN_REQUEST_BYTES_MIN),
        }
    }

    /// The limit of Lua's memory. A group lowers the default on a small machine.
    #[inline]
    pub fn lua_bytes_max(&self) -> usize {
        let given = self.lua_memory_limit.get();
        if given != crate::table::LUA_MEMORY_BYTES || !self.group.is_set() {
            return given as usize;
        }
        self.request_bytes_max().saturating_mul(LUA_REQUESTS).min(given as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;

    fn config(machine_bytes: usize, lines: &str) -> Config {
        let mut config = Config::default();
        config.maxmemory.set_ceiling(machine_bytes as u64);
        config.load(lines.as_bytes(), &mut |_| Ok(Vec::new())).unwrap();
        config
    }

    #[test]
    fn the_limits_follow_the_part_of_the_machine_that_a_server_has() {
        let group = "group shop a b c\n";
        for (machine_mb, lines, budget_mb, request_mb) in [
            (512, "maxmemory 45%", 64, 32),
            (512, "maxmemory 100mb", 64, 32),
            (1536, "maxmemory 15%", 64, 32),
            (512, "maxmemory 1%", 16, 16),
            (512, "maxmemory-clients 200mb\nproto-max-request-len 50mb", 200, 50),
            (512, "maxmemory-clients 10mb", 64, 32),
        ] {
            let config = config(machine_mb * MB, &format!("{group}{lines}"));
            assert_eq!(config.client_budget_bytes(), budget_mb * MB, "{lines}");
            assert_eq!(config.request_bytes_max(), request_mb * MB, "{lines}");
        }
    }

    #[test]
    fn only_a_group_limits_requests_and_lua_by_itself() {
        let alone = config(512 * MB, "");
        assert_eq!([alone.request_bytes_max(), alone.lua_bytes_max()], [usize::MAX, 512 * MB]);
        assert_eq!(config(512 * MB, "group shop a b c").lua_bytes_max(), 64 * MB);
        assert_eq!(config(512 * MB, "group shop a b c\nlua-memory-limit 100mb").lua_bytes_max(), 100 * MB);
    }
}
