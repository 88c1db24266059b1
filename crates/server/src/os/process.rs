//! The process's dealings with its host: syslog, a supervisor, the OOM killer's score, CPU affinity, huge pages and a watchdog.
//!
//! A failure in any of them does not stop the server.

use crate::os::log::log;
use options::values::{OomScoreAdj, Supervised, SyslogFacility};
use options::{Config, Kind};
use rustix::process::WaitOptions;
use rustix::thread::{CpuSet, sched_setaffinity};
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

/// A socket for syslog. Each line is addressed to the path, because a restarted daemon creates a new socket there.
#[derive(Debug)]
pub struct Syslog {
    socket: UnixDatagram,
    path: PathBuf,
    ident: String,
    facility: u8,
}

impl Syslog {
    /// Opens the socket if the settings enable syslog.
    pub fn open(config: &Config) -> Option<io::Result<Self>> {
        config.syslog_enabled.then(|| {
            let socket = UnixDatagram::unbound()?;
            let path = PathBuf::from("/dev/log");
            if let Err(error) = UnixDatagram::unbound()?.connect(&path) {
                log!(Warning, "Can't reach syslog at /dev/log: {error}. Lines go there as soon as it listens");
            }
            // A syslog daemon that does not read must not block the server.
            socket.set_nonblocking(true)?;
            let facility = match config.syslog_facility {
                SyslogFacility::User => 1,
                SyslogFacility::Local0 => 16,
                SyslogFacility::Local1 => 17,
                SyslogFacility::Local2 => 18,
                SyslogFacility::Local3 => 19,
                SyslogFacility::Local4 => 20,
                SyslogFacility::Local5 => 21,
                SyslogFacility::Local6 => 22,
                SyslogFacility::Local7 => 23,
            };
            Ok(Self { socket, path, ident: config.syslog_ident.get().to_owned(), facility })
        })
    }

    /// Sends a line of this severity, 0 to 7.
    pub fn send(&self, severity: u8, text: &str) {
        let _ = self.socket.send_to(self.line(severity, text).as_bytes(), &self.path);
    }

    fn line(&self, severity: u8, text: &str) -> String {
        let now = jiff::ZonedDateTime::now().strftime("%b %e %H:%M:%S").to_string();
        let Self { ident, facility, .. } = self;
        format!("<{}>{now} {ident}[{}]: {text}", facility * 8 + severity, std::process::id())
    }
}

/// The supervisor that runs this process. A configured supervisor counts only if it has set its environment variable.
pub fn supervisor(config: &Config) -> Supervised {
    let has = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    match config.supervised {
        Supervised::Auto | Supervised::Upstart if has("UPSTART_JOB") => Supervised::Upstart,
        Supervised::Auto | Supervised::Systemd if has("NOTIFY_SOCKET") => Supervised::Systemd,
        Supervised::Auto | Supervised::Upstart | Supervised::Systemd | Supervised::No => Supervised::No,
    }
}

/// Warns if the settings name a supervisor that has not started this process.
pub fn warn_of_missing_supervisor(config: &Config) {
    let (name, variable) = match config.supervised {
        Supervised::Upstart => ("upstart", "UPSTART_JOB"),
        Supervised::Systemd => ("systemd", "NOTIFY_SOCKET"),
        Supervised::Auto | Supervised::No => return,
    };
    if supervisor(config) == Supervised::No {
        log!(Warning, "{name} supervision requested but {variable} not found: running unsupervised");
    }
}

/// Upstart considers a process ready when the process stops itself.
pub fn stop_for_upstart(config: &Config) {
    if supervisor(config) == Supervised::Upstart {
        log!(Notice, "supervised by upstart, will stop to signal readiness");
        if let Err(error) = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::STOP) {
            log!(Warning, "Can't stop for upstart: {error}");
        }
    }
}

/// Sends systemd a state such as `READY=1`, if systemd supervises this process.
pub fn notify_systemd(config: &Config, state: &str) {
    if supervisor(config) == Supervised::Systemd
        && let Some(path) = std::env::var_os("NOTIFY_SOCKET")
        && let Err(error) = notify(&path, state)
    {
        log!(Warning, "Can't send notification to systemd: {error}");
    }
}

fn notify(path: &OsStr, state: &str) -> io::Result<()> {
    let addr = match path.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(Path::new(path))?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &addr).map(|_| ())
}

/// The file of a Unix socket that this process has made.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// Its device and inode, and its time. A later file can get the same inode.
    identity: ((u64, u64), SystemTime),
}

impl SocketFile {
    /// The file that is at this path now.
    pub fn at(path: &Path) -> Option<Self> {
        let stat = persist::Disk::stat(&datafiles::disk::RealDisk, path).ok()?;
        Some(Self { path: path.to_owned(), identity: (stat.identity, stat.modified) })
    }

    /// Removes the file, unless a successor of this process has put its own socket there.
    pub fn remove(self) {
        if Self::at(&self.path).is_some_and(|present| present.identity == self.identity) {
            log!(Notice, "Removing the unix socket file.");
            let _ = persist::Disk::remove(&datafiles::disk::RealDisk, &self.path);
        }
    }
}

/// Whether a successor of this process has written its own ID into the pid file.
fn has_other_pid(pidfile: &Path) -> bool {
    // Reading a pipe or a device could block.
    let text = pidfile.is_file().then(|| datafiles::disk::read_text(pidfile).ok()).flatten();
    let pid = text.and_then(|text| text.trim().parse::<u32>().ok());
    pid.is_some_and(|pid| pid != std::process::id())
}

/// The last steps before the process ends.
pub fn leave(config: &Config, socket_file: Option<SocketFile>) {
    notify_systemd(config, "STOPPING=1\n");
    let pidfile = config.pidfile.get();
    if !pidfile.is_empty() && !has_other_pid(Path::new(pidfile)) {
        log!(Notice, "Removing the pid file.");
        datafiles::disk::remove_written(Path::new(pidfile));
    }
    super::file_thread::PROXY.flush(Duration::from_secs(1));
    if let Some(file) = socket_file {
        file.remove();
    }
    log!(Warning, "Redis is now ready to exit, bye bye...");
}

/// Reaps terminated orphans if this is a container's first process: probes and scripts leave them, and no other process
/// would reap them. Call this on the main thread, to which the kernel reparents them.
pub fn reap_orphans() {
    /// Linux's `__WNOTHREAD`. A sentinel's scripts are children of other threads, which want their exit status.
    const OF_THIS_THREAD: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);
    if std::process::id() == 1 {
        while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG | OF_THIS_THREAD) {}
    }
}

const OOM_FILE: &str = "/proc/self/oom_score_adj";

/// The process's score for the kernel's OOM killer.
#[derive(Debug, Default)]
pub struct OomScore {
    /// The original score, while the server overrides it.
    base: Option<i64>,
}

impl OomScore {
    /// Sets the configured score for this role, or restores the original score if none is configured any more.
    pub fn apply(&mut self, config: &Config, is_replica: bool) -> io::Result<()> {
        let base = match (config.oom_score_adj, self.base) {
            (OomScoreAdj::No, None) => return Ok(()),
            (_, Some(base)) => base,
            (_, None) => datafiles::disk::read_text(OOM_FILE)?.trim().parse().map_err(io::Error::other)?,
        };
        let value = config.oom_score_adj_values.0[usize::from(is_replica)];
        let wanted = match config.oom_score_adj {
            OomScoreAdj::No => base,
            OomScoreAdj::Yes | OomScoreAdj::Relative => base + value,
            OomScoreAdj::Absolute => value,
        };
        datafiles::disk::write_unsynced(OOM_FILE, wanted.clamp(-1000, 1000).to_string())?;
        self.base = (config.oom_score_adj != OomScoreAdj::No).then_some(base);
        Ok(())
    }
}

/// Lowers the calling thread's priority below the event loop's. The thread never preempts the event loop, and the
/// higher `nice` (`background-nice`) is, the smaller is its share of a contended processor.
pub fn lower_priority(nice: i64) {
    if let Err(error) = sys::call_filter::check(sys::call_filter::Call::Scheduling) {
        log!(Verbose, "Can't lower the priority of a thread in the background: {error}");
        return;
    }

    if let Err(error) = sys::scheduling::never_interrupt_others() {
        log!(Verbose, "Can't keep a thread in the background from interrupting others: {error}");
    }
    // On Linux each thread has its own nice value, addressed by its thread ID.
    let thread = Some(rustix::thread::gettid());
    if nice > 0
        && let Err(error) = rustix::process::setpriority_process(thread, nice as i32)
    {
        log!(Verbose, "Can't lower the priority of a thread in the background: {error}");
    }
}

/// Binds the calling thread to the processors of a list such as `0-3,6` or `0-7:2`; an empty list binds nothing.
pub fn bind_to_processors(list: &str) {
    if list.is_empty() {
        return;
    }
    let bound = processors(list).and_then(|all| {
        let mut set = CpuSet::new();
        for cpu in all {
            set.set(cpu);
        }
        sched_setaffinity(None, &set).map_err(|e| e.to_string())
    });
    if let Err(error) = bound {
        log!(Warning, "Can't bind a thread to the processors {list}: {error}");
    }
}

/// Turns transparent huge pages off for the process, or on for the data. Call it before the threads that load data start.
pub fn choose_page_size(config: &Config) {
    if config.disable_thp {
        if let Err(error) = sys::huge_pages::forbid() {
            log!(Verbose, "Can't turn transparent huge pages off: {error}");
        }
        return;
    }
    // Huge pages are requested even if the kernel has them off, because its setting can change while the server runs.
    let is_requested = keyspace::memory::advise_on_new_memory(sys::huge_pages::request);
    match sys::huge_pages::obstacle().or_else(|| (!is_requested).then(|| "the allocator refuses".to_owned())) {
        Some(why) => log!(Warning, "'disable-thp no' is set, but the data gets no transparent huge pages: {why}"),
        None => log!(Notice, "The data uses transparent huge pages"),
    }
}

fn processors(list: &str) -> Result<Vec<usize>, String> {
    let mut all = Vec::new();
    for part in list.split(',') {
        let (range, step) = part.split_once(':').unwrap_or((part, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number = |text: &str| text.trim().parse::<usize>().map_err(|_| format!("'{text}' is no number"));
        let (first, last, step) = (number(first)?, number(last)?, number(step)?.max(1));
        if last >= CpuSet::MAX_CPU {
            return Err(format!("there is no processor {last}"));
        }
        all.extend((first..=last).step_by(step));
    }
    Ok(all)
}

/// Sets the title that `ps` shows from the template, unless `set-proc-title` is off.
pub fn set_title(config: &Config, program: &str) {
    if config.set_proc_title
        && let Some(title) = config.proc_title_template.fill(|name| title_variable(config, program, name))
    {
        sys::title::set(&title);
    }
}

fn title_variable(config: &Config, program: &str, name: &str) -> String {
    match name {
        "title" => program.to_owned(),
        "listen-addr" => listen_addr(config),
        "port" => config.port.get().to_string(),
        "tls-port" => config.tls_port.get().to_string(),
        "unixsocket" => config.unixsocket.get().to_owned(),
        "config-file" => config.file.clone().unwrap_or_default(),
        "server-mode" => match config.kind() {
            Kind::Sentinel => "[sentinel]".to_owned(),
            Kind::Proxy => "[proxy]".to_owned(),
            Kind::Server if config.is_cluster() => "[cluster]".to_owned(),
            Kind::Server => String::new(),
        },
        _ => String::new(),
    }
}

/// The first address that the server listens on.
fn listen_addr(config: &Config) -> String {
    let port = config.any_port();
    if port == 0 {
        return config.unixsocket.get().to_owned();
    }
    let first = config.bind.0.first().map_or("*", |addr| addr.trim_start_matches('-'));
    if first.contains(':') { format!("[{first}]:{port}") } else { format!("{first}:{port}") }
}

/// The number of a group, given by number or by a name in `/etc/group`.
pub fn group_id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| {
        let groups = datafiles::disk::read_text("/etc/group").ok()?;
        let line = groups.lines().find(|line| line.split(':').next() == Some(name))?;
        line.split(':').nth(2)?.parse().ok()
    })
}

/// The event loop's count of rounds, and the time limit of one round in milliseconds (0 for no limit).
static ROUNDS: AtomicU64 = AtomicU64::new(0);
static PERIOD_MS: AtomicU64 = AtomicU64::new(0);
static WATCHED: AtomicBool = AtomicBool::new(false);
/// The shortest useful period, since the event loop may sleep for a whole tick.
const PERIOD_MIN_MS: u64 = 200;

/// Counts a round of the event loop.
#[inline]
pub fn round() {
    ROUNDS.fetch_add(1, Ordering::Relaxed);
}

/// How many rounds the event loop has begun.
pub fn rounds() -> u64 {
    ROUNDS.load(Ordering::Relaxed)
}

/// `watchdog-period`: a separate thread logs a warning if the event loop stalls for this long.
pub fn set_watchdog(period_ms: i64) {
    let period_ms = u64::try_from(period_ms).unwrap_or(0);
    PERIOD_MS.store(if period_ms > 0 { period_ms.max(PERIOD_MIN_MS) } else { 0 }, Ordering::Relaxed);
    if period_ms == 0 || WATCHED.swap(true, Ordering::Relaxed) {
        return;
    }
    let watch = || {
        let mut seen = (0, 0);
        loop {
            let period_ms = PERIOD_MS.load(Ordering::Relaxed);
            if period_ms == 0 {
                WATCHED.store(false, Ordering::Relaxed);
                return;
            }
            std::thread::sleep(Duration::from_millis(period_ms));
            let rounds = ROUNDS.load(Ordering::Relaxed);
            // Each stall is reported once.
            if rounds == seen.0 && rounds != seen.1 {
                log!(Warning, "--- WATCHDOG TIMER EXPIRED ---");
                log!(
                    Warning,
                    "The event loop has not come round for {period_ms} ms: a command or the system holds it up."
                );
                crate::os::crash::show_stacks("Where all threads are");
                seen.1 = rounds;
            }
            seen.0 = rounds;
        }
    };
    // The next CONFIG SET starts a new watchdog thread.
    if let Err(error) = crate::os::worker::run("rk-watchdog", watch, || WATCHED.store(false, Ordering::Relaxed)) {
        WATCHED.store(false, Ordering::Relaxed);
        log!(Warning, "Can't start a thread for the watchdog: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_processors() {
        for (list, expected) in [
            ("3", Ok(vec![3])),
            ("0-2,5", Ok(vec![0, 1, 2, 5])),
            ("0-6:3", Ok(vec![0, 3, 6])),
            ("x", Err("'x' is no number".to_owned())),
            ("0-99999999999", Err("there is no processor 99999999999".to_owned())),
        ] {
            assert_eq!(processors(list), expected, "{list}");
        }
    }

    #[test]
    fn lines_for_syslog() {
        let socket = UnixDatagram::unbound().unwrap();
        let line = Syslog { socket, path: PathBuf::new(), ident: "redis".into(), facility: 16 }.line(4, "hello");
        let end = format!(" redis[{}]: hello", std::process::id());
        assert!(line.starts_with("<132>") && line.ends_with(&end), "{line}");
    }

    #[test]
    fn syslog_gets_lines_again_after_its_daemon_restarts() {
        let path = std::env::temp_dir().join(format!("rekindle-syslog-{}", std::process::id()));
        let socket = UnixDatagram::unbound().unwrap();
        let syslog = Syslog { socket, path: path.clone(), ident: "redis".into(), facility: 16 };
        for text in ["first", "second"] {
            syslog.send(4, "nobody listens");
            let daemon = UnixDatagram::bind(&path).unwrap();
            daemon.set_nonblocking(true).unwrap();
            syslog.send(4, text);
            std::fs::remove_file(&path).unwrap();
            let mut line = [0; 200];
            let len = daemon.recv(&mut line).unwrap();
            assert!(line[..len].ends_with(text.as_bytes()));
        }
    }

    #[test]
    fn systemd_is_told_over_its_socket() {
        let folder = std::env::temp_dir().join(format!("rekindle-notify-{}", std::process::id()));
        let socket = UnixDatagram::bind(&folder).unwrap();
        notify(folder.as_os_str(), "READY=1\n").unwrap();
        let mut buf = [0; 64];
        let n = socket.recv(&mut buf).unwrap();
        std::fs::remove_file(&folder).unwrap();
        assert_eq!(&buf[..n], b"READY=1\n");
    }

    #[test]
    fn groups_by_number_and_name() {
        assert_eq!((group_id("123"), group_id("root"), group_id("no such group")), (Some(123), Some(0), None));
    }
}
