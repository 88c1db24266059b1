//! Reads that run on workers.

use crate::support::{Client, PATIENCE, Server, wait_until};

/// Makes a read of 101 elements big.
pub const LOW_THRESHOLD: [&str; 2] = ["--big-read-threshold", "100"];

/// The most workers that a server has.
pub const WORKERS_MAX: usize = 4;

/// Appends so many elements of this length to the key `list`.
pub fn fill_list(server: &Server, count: usize, len: usize) {
    let script = format!("for i = 1, {count} do redis.call('RPUSH', 'list', string.rep('x', {len})) end return 1");
    assert_eq!(server.int(&["EVAL", &script, "0"]), 1);
}

/// Fills database 1 so that the returned pattern takes `KEYS` minutes, and each key only milliseconds.
///
/// The keys stay below 1,024 bytes. From that length on, the server matches with a faster method.
pub fn slow_pattern(server: &Server) -> String {
    let script =
        "redis.call('SELECT', 1) for i = 1, 8000 do redis.call('SET', string.rep('a', 1000) .. i, 1) end return 1";
    assert_eq!(server.int(&["EVAL", script, "0"]), 1);

    let class = format!("[{}a]", "xyz".repeat(20));
    format!("*{}b", class.repeat(500))
}

pub fn begin_slow_read(mut client: Client, pattern: &str) -> Client {
    client.ok(&["SELECT", "1"]);
    client.send(&["KEYS", pattern]);
    client
}

#[track_caller]
pub fn wait_for_readers(server: &Server, count: usize) {
    wait_until(PATIENCE, || server.number("big_read_clients") == count as i64);
}

/// Keeps all workers busy until it is dropped, so that other big reads wait.
pub struct BusyWorkers {
    _clients: Vec<Client>,
}

impl BusyWorkers {
    pub fn of(server: &Server) -> Self {
        let pattern = slow_pattern(server);
        let clients = (0..WORKERS_MAX).map(|_| begin_slow_read(server.direct_client(), &pattern)).collect();
        wait_for_readers(server, WORKERS_MAX);
        Self { _clients: clients }
    }

    /// Sends a big read, and waits until the server has taken it. It has its snapshot then, unless a write has followed the workers' reads.
    #[track_caller]
    pub fn queue(&self, server: &Server, client: &mut Client, words: &[&str]) {
        let before = server.number("big_read_clients");
        client.send(words);
        wait_until(PATIENCE, || server.number("big_read_clients") > before);
    }
}
