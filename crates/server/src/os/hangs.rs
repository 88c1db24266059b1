//! Closes a member's ports while its event loop hangs, so that clients try another machine.
//!
//! Some file calls have to stay on the event loop (`docs/developers/threads.md`). While one of them hangs, the kernel
//! still accepts connections, and a client without a timeout would wait for good. Exiting would not help: a thread that
//! waits for a disk keeps the process's sockets open.
//!
//! The thread `rk-hang` reads the count of rounds and the loop's CPU clock, so a round costs nothing extra.

use super::log::{self, log};
use super::{process, worker};
use options::Config;
use rustix::net::{Shutdown, SocketAddrUnix, SocketFlags, sockopt};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use sys::scheduling::CpuClock;

/// The interval between two samples of the event loop.
const SAMPLE: Duration = Duration::from_millis(500);
/// The loop hangs after this many samples without work. Counting samples leaves out the time of a frozen process.
const SAMPLES_OF_A_HANG: u32 = 20;
/// The loop has worked in an interval if it has used this much processor time.
const WORK: Duration = Duration::from_millis(5);
/// How often the thread looks for the end of a hang.
const RECHECK: Duration = Duration::from_millis(50);

static IS_EXCUSED: AtomicBool = AtomicBool::new(false);
static HAS_CLOSED_PORTS: AtomicBool = AtomicBool::new(false);

/// Whether the ports are closed because of a hang. They open again a moment after its end.
pub fn has_closed_ports() -> bool {
    HAS_CLOSED_PORTS.load(Ordering::Relaxed)
}

/// Runs a wait of the event loop whose length a client has chosen, and which is therefore no hang.
pub fn excused<T>(wait: impl FnOnce() -> T) -> T {
    IS_EXCUSED.store(true, Ordering::Relaxed);
    let result = wait();
    IS_EXCUSED.store(false, Ordering::Relaxed);
    result
}

/// The event loop's end of the thread `rk-hang`.
#[derive(Default)]
pub struct HangGuard {
    thread: Option<Sender<Ports>>,
    is_failure_logged: bool,
}

impl HangGuard {
    /// Follows the options. Call it on the event loop's thread. Outside a commit quorum the guard is off, because the
    /// clients may have no other server.
    pub fn update(&mut self, config: &Config) {
        if config.quorum_voters.get() == 0 {
            self.thread = None;
            return;
        }
        log::use_thread(true);

        let ports = Ports::of(config);
        if let Some(thread) = &self.thread
            && thread.send(ports).is_ok()
        {
            return;
        }

        match start(Ports::of(config)) {
            Ok(thread) => self.thread = Some(thread),
            Err(_) if self.is_failure_logged => {}
            Err(error) => {
                self.is_failure_logged = true;
                log!(Warning, "Clients may wait for good if the disk hangs, since {error}");
            }
        }
    }
}

fn start(ports: Ports) -> io::Result<Sender<Ports>> {
    let clock = CpuClock::of_this_thread()?;
    let (sender, updates) = channel();
    worker::run("rk-hang", move || watch(clock, ports, &updates), || {})?;
    Ok(sender)
}

fn watch(clock: CpuClock, mut ports: Ports, updates: &Receiver<Ports>) {
    let _registered = keyspace::memory::register_thread();
    let mut detector = Detector::default();
    loop {
        match updates.recv_timeout(SAMPLE) {
            Ok(update) => ports = update,
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) if IS_EXCUSED.load(Ordering::Relaxed) => detector = Detector::default(),
            Err(RecvTimeoutError::Timeout) => {
                let Ok(cpu_time) = clock.read() else { return };
                let round = process::rounds();
                detector.sample(round, cpu_time);

                if detector.hangs() {
                    HAS_CLOSED_PORTS.store(true, Ordering::Relaxed);
                    refuse_clients_during(round, &ports);
                    HAS_CLOSED_PORTS.store(false, Ordering::Relaxed);
                    detector = Detector::default();
                }
            }
        }
    }
}

/// Decides from samples whether the event loop hangs.
#[derive(Default)]
struct Detector {
    round: u64,
    cpu_time: Duration,
    idle_samples: u32,
}

impl Detector {
    fn sample(&mut self, round: u64, cpu_time: Duration) {
        let has_worked = round != self.round || cpu_time >= self.cpu_time + WORK;
        let idle_samples = if has_worked { 0 } else { self.idle_samples + 1 };
        *self = Self { round, cpu_time, idle_samples };
    }

    fn hangs(&self) -> bool {
        self.idle_samples >= SAMPLES_OF_A_HANG
    }
}

fn refuse_clients_during(round: u64, ports: &Ports) {
    let listeners = match ports.close() {
        Ok(listeners) => listeners,
        Err(error) => return log!(Warning, "The event loop hangs, and its clients cannot be closed: {error}"),
    };
    log!(
        Warning,
        "The event loop has been blocked for {} s, most likely by a disk. The server has closed its clients, and refuses new ones until it continues",
        (SAMPLE * SAMPLES_OF_A_HANG).as_secs()
    );

    while process::rounds() == round {
        // A Unix socket cannot stop listening for a while, so its new connections are closed instead.
        for listener in &listeners {
            while rustix::net::accept_with(listener, SocketFlags::CLOEXEC).is_ok() {}
        }
        std::thread::sleep(RECHECK);
    }

    for listener in &listeners {
        if let Err(error) = rustix::net::listen(listener, ports.backlog) {
            log!(Warning, "A port cannot be opened again, so restart the server: {error}");
        }
    }
    log!(Warning, "The event loop continues, and the server accepts clients again");
}

/// Where clients connect. The admin port has its own thread, and stays open for the probes.
struct Ports {
    tcp: [i64; 4],
    unix_path: String,
    backlog: i32,
}

impl Ports {
    fn of(config: &Config) -> Self {
        Self {
            tcp: [config.port.get(), config.tls_port.get(), config.primary_port.get(), config.tls_primary_port.get()],
            unix_path: config.unixsocket.get().to_owned(),
            backlog: config.tcp_backlog.get() as i32,
        }
    }

    /// Ends the connections to these ports, and makes the TCP ports refuse new ones. Returns the listening sockets.
    /// All descriptors stay open, and the event loop later finds that their peers have left.
    fn close(&self) -> io::Result<Vec<OwnedFd>> {
        let mut listeners = Vec::new();
        for socket in sys::sockets::duplicates()? {
            let is_tcp = self.has_tcp(&socket);
            if !is_tcp && !self.has_unix(&socket) {
                continue;
            }

            if sockopt::socket_acceptconn(&socket) == Ok(true) {
                if is_tcp {
                    // On Linux the socket keeps its address, and can listen again.
                    _ = rustix::net::shutdown(&socket, Shutdown::Read);
                }
                listeners.push(socket);
            } else {
                reset(&socket);
            }
        }
        Ok(listeners)
    }

    fn has_tcp(&self, socket: &OwnedFd) -> bool {
        let address = rustix::net::getsockname(socket).and_then(SocketAddr::try_from);
        address.is_ok_and(|address| address.port() != 0 && self.tcp.contains(&address.port().into()))
    }

    fn has_unix(&self, socket: &OwnedFd) -> bool {
        let address = rustix::net::getsockname(socket).and_then(SocketAddrUnix::try_from);
        !self.unix_path.is_empty()
            && address.is_ok_and(|address| address.path_bytes() == Some(self.unix_path.as_bytes()))
    }
}

/// Ends a connection. A reset also drops the unread requests, which the client may repeat on another machine.
fn reset(socket: &OwnedFd) {
    if rustix::net::connect_unspec(socket).is_err() {
        _ = rustix::net::shutdown(socket, Shutdown::Both);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_round_without_work_is_a_hang() {
        // The number of samples, and the rounds and milliseconds of processor time between two samples.
        for (case, samples, rounds, cpu_ms, hangs) in [
            ("a hung disk", 22, 0, 0, true),
            ("a sync of eight seconds", 16, 0, 0, false),
            ("a slow command on a loaded machine", 100, 0, 20, false),
            ("an idle server", 100, 5, 0, false),
        ] {
            let mut detector = Detector::default();
            for number in 0..samples {
                detector.sample(1 + number * rounds, Duration::from_millis(number * cpu_ms));
            }
            assert_eq!(detector.hangs(), hangs, "{case}");
        }
    }
}
