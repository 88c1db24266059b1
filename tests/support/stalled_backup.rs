//! `cli --rdb -` into a pipe that nobody reads for a while, as before a slow upload.

use super::{PATIENCE, Server, program, wait_until};
use std::io::Read;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Longer than the 5 s after which a replica counts as not reading.
const STALL: Duration = Duration::from_secs(7);
/// The data is larger than the buffers of the pipe and the sockets.
pub const KEYS: usize = 300;
pub const VALUE_BYTES: usize = 100_000;

pub struct StalledBackup(Child);

impl StalledBackup {
    /// Gives the server 30 MB and an output limit of 4 MB, and begins the backup.
    pub fn begin(server: &Server) -> Self {
        server.ok(&["CONFIG", "SET", "rdbcompression", "no"]);
        overwrite(server, "a");
        wait_until(PATIENCE, || server.info("rdb_bgsave_in_progress") == "0");
        server.ok(&["CONFIG", "SET", "repl-backlog-size", "1mb"]);
        server.ok(&["CONFIG", "SET", "client-output-buffer-limit", "replica 4mb 0 0"]);

        let mut command = Command::new(program());
        command.args(["cli", "-p", &server.port.to_string(), "--rdb", "-"]);
        let mut backup = Self(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
        backup.0.stdout.as_mut().unwrap().read_exact(&mut [0; 5]).unwrap();
        backup
    }

    /// Writes twice the output limit to one key, at a pace that real replicas can follow, while the pipe stalls.
    pub fn outlast_heavy_writes(&self, server: &Server) {
        let value = "x".repeat(VALUE_BYTES);
        let began = Instant::now();
        let mut writes = 0;
        while writes < 80 || began.elapsed() < STALL {
            server.ok(&["SET", "busy", &value]);
            writes += 1;
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Reads the rest. Returns whether the backup has succeeded, with all data.
    pub fn finish(mut self) -> bool {
        let bytes = std::io::copy(self.0.stdout.as_mut().unwrap(), &mut std::io::sink()).unwrap();
        self.0.wait().unwrap().success() && bytes > (KEYS * VALUE_BYTES) as u64
    }
}

impl Drop for StalledBackup {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Gives each of the backup's keys a value of this letter.
pub fn overwrite(server: &Server, letter: &str) {
    let value = letter.repeat(VALUE_BYTES);
    for key in 0..KEYS {
        server.ok(&["SET", &format!("big:{key}"), &value]);
    }
}
