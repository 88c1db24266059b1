//! Sockets, processes and threads that a test cannot wait for without end.

use super::{PATIENCE, holds_within, watchdog};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use std::net::{TcpListener, TcpStream};
use std::ops::Deref;
use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Bounds a wait in which nothing at all happens.
pub const SILENCE_LIMIT: Duration = PATIENCE.saturating_mul(3);

/// So many threads that want a core are normal for the tests.
const USUAL_LOAD_PER_CORE: f64 = 4.0;
/// An overloaded machine multiplies a limit by at most this.
const STRETCH_MAX: f64 = 5.0;

/// Whether a wait has passed its limit. A limit of [`PATIENCE`] or more only guards against a hang, so it grows with
/// the machine's load. A longer fixed limit would not do: the product's timers could then hide a fault on any machine.
pub fn is_late(waited: Duration, limit: Duration) -> bool {
    if waited <= limit || limit < PATIENCE {
        return waited > limit;
    }

    let averages = std::fs::read_to_string("/proc/loadavg").unwrap();
    let load: f64 = averages.split(' ').next().unwrap().parse().unwrap();
    let cores = std::thread::available_parallelism().unwrap().get() as f64;
    let stretch = (load / cores / USUAL_LOAD_PER_CORE).clamp(1.0, STRETCH_MAX);
    waited > limit.mul_f64(stretch)
}

/// A connection to a port of this machine, whose reads and writes fail after [`SILENCE_LIMIT`].
#[track_caller]
pub fn connection(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(SILENCE_LIMIT)).unwrap();
    stream.set_write_timeout(Some(SILENCE_LIMIT)).unwrap();
    stream
}

/// Makes `accept` fail after [`SILENCE_LIMIT`]. The accepted connections inherit that limit, for reads and for writes.
pub fn impatient(listener: &TcpListener) -> &TcpListener {
    watchdog::watch();
    for direction in [Timeout::Recv, Timeout::Send] {
        set_socket_timeout(listener, direction, Some(SILENCE_LIMIT)).unwrap();
    }
    listener
}

/// `Child::wait` with a deadline.
pub trait Ending {
    /// Closes the process's input and waits for its end. After [`SILENCE_LIMIT`] it is killed, and the test fails.
    fn wait_for_end(&mut self) -> ExitStatus;
}

impl Ending for Child {
    #[track_caller]
    fn wait_for_end(&mut self) -> ExitStatus {
        drop(self.stdin.take());
        let has_ended = holds_within(SILENCE_LIMIT, || self.try_wait().unwrap().is_some());
        if !has_ended {
            let _ = self.kill();
        }
        let status = self.wait().unwrap();
        assert!(has_ended, "the process has not ended within {SILENCE_LIMIT:?}");
        status
    }
}

/// Sets the flag that stops a test's threads when it is dropped, so also when the test fails.
pub struct StopAtEnd<Flag: Deref<Target = AtomicBool>>(pub Flag);

impl<Flag: Deref<Target = AtomicBool>> Drop for StopAtEnd<Flag> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
