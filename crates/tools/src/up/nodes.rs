//! The processes of `rekindle up`, and what can be done to each.
//!
//! Servers are controlled through a Unix socket of their own, so that one that is cut off from the network still obeys:
//!
//! ```text
//!   kill      SIGKILL                          restart    the process anew, with the file that it has rewritten
//!   freeze    SIGSTOP                          thaw       SIGCONT
//!   cut off   no TCP port is listened on,      reconnect  both as before
//!             outgoing connections come from an address that this machine does not have,
//!             and the connections that there are are closed
//! ```
//! Limits: a sentinel has no such socket. Freezing one has the same effect on the others.

use super::certificates::Certificates;
use super::error::Error;
use super::{NAME, Options, cluster, relay};
use client::uri::Target;
use client::waiting::holds_within;
use client::{Connection, Link};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a process may take to start or stop.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two looks at a process that starts or stops.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a command may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// An address for documentation (RFC 5737), which no machine has.
const NOWHERE: &[u8] = b"192.0.2.1";
/// How the line with the voters' detection time begins.
const FAILOVER_AFTER: &str = "quorum-failover-after ";

/// What a process is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// A primary or a replica; the role can change.
    Server,
    /// A sentinel.
    Sentinel,
}

/// One process.
#[derive(Debug)]
pub struct Node {
    pub service: Service,
    pub port: u16,
    folder: PathBuf,
    socket: PathBuf,
    certificates: Option<Certificates>,
    process: Child,
}

/// Where a process listens.
#[derive(Debug, Clone)]
pub struct Endpoint(Target);

impl Endpoint {
    /// A port on this machine. `tls` says how connections to it are encrypted, if they are.
    pub fn port(port: u16, tls: Option<tls::ClientSettings>) -> Self {
        Self(Target { port, is_secure: tls.is_some(), tls: tls.unwrap_or_default(), ..Target::default() })
    }

    /// A Unix socket.
    pub fn socket(path: &Path) -> Self {
        Self(Target { socket: Some(path.to_string_lossy().into()), ..Target::default() })
    }

    /// Connects; replies may take `timeout`.
    pub fn connect(&self, timeout: Option<Duration>) -> std::io::Result<Connection> {
        let connection = Connection::target(&self.0, CONNECT_TIMEOUT).map_err(io::Error::other)?;
        connection.set_read_timeout(timeout)?;
        Ok(connection)
    }

    /// A link for a thread that asks again and again.
    pub fn link(&self) -> Link {
        Link::new(client::Endpoint { target: self.0.clone(), login: None, timeout: CONNECT_TIMEOUT })
    }

    /// Runs one command on a connection of its own.
    ///
    /// # Errors
    /// [`Error::Unreachable`], or [`Error::Refused`] with the error that it answers.
    pub fn call(&self, words: &[&[u8]]) -> Result<resp::Value, Error> {
        let reply = self.connect(Some(COMMAND_TIMEOUT)).and_then(|mut connection| connection.call(words));
        let reply = reply.map_err(Error::Unreachable)?;
        if let resp::Value::Error(error) = reply {
            return Err(Error::Refused(String::from_utf8_lossy(&error).into_owned()));
        }
        Ok(reply)
    }
}

/// Writes the files of all processes. The state of an earlier run is kept, because roles may have changed.
pub fn prepare(options: &Options, planned: &[(Service, u16)], base: &Path) -> Result<(), Error> {
    if let Ok(earlier) = fs::read_to_string(base.join(options.port.to_string()).join("conf")) {
        for (option, mark, has_it) in
            [("--quorum", FAILOVER_AFTER, options.quorum), ("--cluster", cluster::ENABLED, options.cluster)]
        {
            let had_it = earlier.lines().any(|line| line.starts_with(mark));
            if had_it != has_it {
                return Err(Error::OtherMode { path: base.to_owned(), option, had_it });
            }
        }
    }
    check_earlier(planned, base)?;
    for (service, port) in planned {
        let folder = base.join(port.to_string());
        let file = folder.join("conf");
        let write = || -> io::Result<()> {
            fs::create_dir_all(&folder)?;
            let text = match (fs::read_to_string(&file), service) {
                (Ok(old), Service::Server) if options.quorum => with_setting(&old, FAILOVER_AFTER, options.down_after),
                (Ok(old), Service::Server) if options.cluster => with_cluster_settings(old, options, *port),
                (Ok(old), Service::Server) => old,
                (Ok(old), Service::Sentinel) => with_down_after(&old, options.down_after),
                (Err(error), _) if error.kind() == io::ErrorKind::NotFound => {
                    configuration(options, *service, *port, &folder)
                }
                (Err(error), _) => return Err(error),
            };
            match service {
                Service::Server => {
                    let text = with_local_reads(text, options, *port);
                    fs::write(&file, with_setting(&text, "admin-port ", options.page_port(*port).unwrap_or(0)))
                }
                Service::Sentinel => fs::write(&file, text),
            }
        };
        write().map_err(|error| Error::Folder { path: folder.clone(), error })?;
    }
    Ok(())
}

/// Refuses a folder from a run on other ports. Its processes know each other by port, and would look for peers that are
/// missing.
fn check_earlier(planned: &[(Service, u16)], base: &Path) -> Result<(), Error> {
    let Ok(folders) = fs::read_dir(base) else { return Ok(()) };
    let earlier = folders.flatten().filter_map(|folder| {
        let port = folder.file_name().to_str()?.parse().ok()?;
        let text = fs::read_to_string(folder.path().join("conf")).ok()?;
        let is_sentinel = text.lines().any(|line| line.starts_with("sentinel "));
        Some((if is_sentinel { Service::Sentinel } else { Service::Server }, port))
    });
    let earlier: Vec<(Service, u16)> = earlier.collect();
    if earlier.is_empty() || (earlier.len() == planned.len() && earlier.iter().all(|node| planned.contains(node))) {
        return Ok(());
    }
    let ports = |wanted: Service| {
        let mut ports: Vec<u16> = earlier.iter().filter(|(service, _)| *service == wanted).map(|(_, p)| *p).collect();
        ports.sort_unstable();
        ports
    };
    let (servers, sentinels) = (ports(Service::Server), ports(Service::Sentinel));
    Err(Error::OtherPorts { path: base.to_owned(), servers, sentinels })
}

/// A sentinel's file with its down-after time replaced.
fn with_down_after(file: &str, down_after_ms: u64) -> String {
    with_setting(file, &format!("sentinel down-after-milliseconds {NAME} "), down_after_ms)
}

fn with_cluster_settings(file: String, options: &Options, port: u16) -> String {
    cluster::settings(options, port)
        .iter()
        .fold(file, |file, (name, value)| with_setting(&file, &format!("{name} "), value))
}

/// A server's file with the ports of `--local-reads`, or without those of an earlier run.
fn with_local_reads(file: String, options: &Options, port: u16) -> String {
    const LOCAL: &str = "primary-port-reads local";
    let own = options.reads_port(port);
    if own.is_none() && !file.lines().any(|line| line == LOCAL) {
        return file;
    }
    let file = with_setting(&file, "primary-port ", own.filter(|_| !options.tls).unwrap_or(0));
    let file = with_setting(&file, "tls-primary-port ", own.filter(|_| options.tls).unwrap_or(0));
    with_setting(&file, "primary-port-reads ", if own.is_some() { "local" } else { "primary" })
}

/// A file in which the line that begins with `setting` has this value.
fn with_setting(file: &str, setting: &str, value: impl std::fmt::Display) -> String {
    let others = file.lines().filter(|line| !line.starts_with(setting));
    others.map(|line| format!("{line}\n")).collect::<String>() + &format!("{setting}{value}\n")
}

/// Starts all processes and waits until they answer. Sentinels start after the servers, so that they find all replicas
/// at once.
pub fn start_all(
    planned: &[(Service, u16)],
    base: &Path,
    sockets: &Path,
    certificates: Option<&Certificates>,
    nodes: &mut Vec<Node>,
) -> Result<(), Error> {
    for service in [Service::Server, Service::Sentinel] {
        let first = nodes.len();
        for (_, port) in planned.iter().filter(|(k, _)| *k == service) {
            let folder = base.join(port.to_string());
            let socket = sockets.join(format!("{port}.sock"));
            let certificates = certificates.cloned();
            let process = spawn(service, *port, &folder.join("conf"), &socket, certificates.as_ref())?;
            nodes.push(Node { service, port: *port, folder, socket, certificates, process });
        }
        let deadline = Instant::now() + TIMEOUT;
        for node in &mut nodes[first..] {
            node.wait_until_ready(deadline)?;
        }
    }
    Ok(())
}

/// Whether an earlier run has left a voter file, and so has founded a commit quorum.
pub fn has_voter_file(planned: &[(Service, u16)], base: &Path) -> bool {
    let mut files = planned.iter().flat_map(|(_, port)| fs::read_dir(base.join(port.to_string()))).flatten().flatten();
    files.any(|file| file.path().extension().is_some_and(|extension| extension == "voter"))
}

fn configuration(options: &Options, service: Service, port: u16, folder: &Path) -> String {
    let quoted = |path: &Path| {
        let mut text = Vec::new();
        base::text::quote(path.display().to_string().as_bytes(), &mut text);
        String::from_utf8_lossy(&text).into_owned()
    };
    let (dir, log) = (quoted(folder), quoted(&folder.join("log")));
    let mut text = format!("port {port}\nbind 127.0.0.1\ndir {dir}\nlogfile {log}\n");
    // A later run may be given ports that the files of this one still name.
    text += &format!("group-name up-{}\n", options.port);
    if matches!(service, Service::Server) {
        text += "replicate-acl yes\nreplicate-config yes\n";
    }
    match service {
        Service::Server if options.cluster => {
            text += &format!("repl-diskless-sync-delay 0\n{}\n", cluster::ENABLED);
            text = with_cluster_settings(text, options, port);
        }
        Service::Server => {
            text += "repl-diskless-sync-delay 0\n";
            let announced = |port: u16| if options.quorum { relay::port_for(port) } else { port };
            if options.quorum {
                // With the append-only file a killed voter keeps its vote, so that killing all three loses nothing.
                text += &format!(
                    "quorum-voters {}\n{FAILOVER_AFTER}{}\nappendonly yes\n\
                     primary-port-receipts yes\nquorum-commit-messages yes\n\
                     replica-announce-ip 127.0.0.1\nreplica-announce-port {}\nbind-source-addr {}\n",
                    relay::VOTERS,
                    options.down_after,
                    announced(port),
                    relay::source(usize::from(port - options.port))
                );
            }
            if port != options.port {
                text += &format!("replicaof 127.0.0.1 {}\n", announced(options.port));
            }
        }
        Service::Sentinel => {
            text += &format!(
                "sentinel monitor {NAME} 127.0.0.1 {} {}\nsentinel failover-timeout {NAME} 10000\n",
                options.port,
                options.sentinel_quorum()
            );
            text = with_down_after(&text, options.down_after);
        }
    }
    text
}

fn spawn(
    service: Service,
    port: u16,
    file: &Path,
    socket: &Path,
    certificates: Option<&Certificates>,
) -> Result<Child, Error> {
    let program = std::env::current_exe().map_err(Error::Spawn)?;
    let mut command = Command::new(program);
    match service {
        Service::Server => command.arg("server").arg(file).arg("--unixsocket").arg(socket),
        Service::Sentinel => command.arg("sentinel").arg(file),
    };
    // The file may come from a run with a different TLS setting.
    match certificates {
        Some(certificates) => command.args(certificates.options(port)),
        None => command.args(["--port", &port.to_string(), "--tls-port", "0", "--tls-replication", "no"]),
    };
    // A process group of its own: Ctrl-C reaches this program, which then stops the others in order.
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    // The main thread starts all processes, and it lives as long as the program.
    sys::child::end_with_this_thread(&mut command);
    command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().map_err(Error::Spawn)
}

impl Node {
    /// Where the process takes commands.
    pub fn endpoint(&self) -> Endpoint {
        match self.service {
            Service::Server => Endpoint::socket(&self.socket),
            Service::Sentinel => Endpoint::port(self.port, self.certificates.as_ref().map(Certificates::client)),
        }
    }

    fn wait_until_ready(&mut self, deadline: Instant) -> Result<(), Error> {
        let mut is_up = false;
        holds_within(deadline.saturating_duration_since(Instant::now()), POLL_PERIOD, || {
            let info = self.endpoint().call(&[b"INFO", b"replication"]).ok();
            is_up = info.is_some();

            let text = info.as_ref().and_then(|info| info.as_bytes()).map(String::from_utf8_lossy);
            text.is_some_and(|text| !text.contains("link_status:down")) || self.has_ended()
        });

        // A server that answers without a link counts as started, so that the user can see why the link is down.
        if !is_up || self.has_ended() {
            return Err(Error::NotStarted { port: self.port, log: self.last_words() });
        }
        Ok(())
    }

    /// Whether the process has ended.
    pub fn has_ended(&mut self) -> bool {
        self.process.try_wait().ok().flatten().is_some()
    }

    /// Kills its process, as `kill -9` does.
    pub fn kill(&mut self) {
        // A process that has already exited needs no killing.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn signal(&mut self, signal: Signal) -> Result<(), Error> {
        if self.has_ended() {
            return Err(Error::HasEnded);
        }
        let pid = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw).ok_or(Error::HasEnded)?;
        kill_process(pid, signal).map_err(|error| Error::Signal(error.into()))
    }

    /// Suspends the process.
    pub fn freeze(&mut self) -> Result<(), Error> {
        self.signal(Signal::STOP)
    }

    /// Resumes the process.
    pub fn thaw(&mut self) -> Result<(), Error> {
        self.signal(Signal::CONT)
    }

    /// Takes a server off the network, in both directions.
    pub fn cut_off(&self) -> Result<(), Error> {
        let endpoint = self.endpoint();
        endpoint.call(&[b"CONFIG", b"SET", b"bind", b"", b"bind-source-addr", NOWHERE])?;
        let own = format!("127.0.0.1:{}", self.port);
        endpoint.call(&[b"CLIENT", b"KILL", b"LADDR", own.as_bytes()])?;
        endpoint.call(&[b"CLIENT", b"KILL", b"TYPE", b"master"])?;
        Ok(())
    }

    /// Brings a server back into the network.
    pub fn reconnect(&self) -> Result<(), Error> {
        self.endpoint().call(&[b"CONFIG", b"SET", b"bind", b"127.0.0.1", b"bind-source-addr", b""]).map(drop)
    }

    /// Starts it again if it has ended.
    pub fn restart(&mut self) -> Result<(), Error> {
        if self.has_ended() {
            self.process =
                spawn(self.service, self.port, &self.folder.join("conf"), &self.socket, self.certificates.as_ref())?;
        }
        Ok(())
    }

    fn last_words(&self) -> String {
        let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        let mut last: Vec<&str> = log.lines().rev().take(3).collect();
        last.reverse();
        last.join("\n")
    }

    fn stop(&mut self) {
        if self.has_ended() {
            return;
        }
        // A frozen process would not act on the signal to stop. A process that has just exited needs neither signal.
        let _ = self.thaw();
        let _ = self.endpoint().call(&[b"SHUTDOWN", b"NOW"]);
        if !holds_within(TIMEOUT, POLL_PERIOD, || self.has_ended()) {
            self.kill();
        }
    }
}

impl Drop for Node {
    /// Leaves no process behind after a failure. If this program is killed, the kernel ends its children.
    fn drop(&mut self) {
        if !self.has_ended() {
            self.kill();
        }
    }
}

/// Stops all processes in order: sentinels first, so that they start no failover, then replicas, so that they do not
/// see their primary vanish.
pub fn stop_all(nodes: &mut [Node], primary: Option<u16>) {
    let order = |node: &Node| match node.service {
        Service::Sentinel => 0,
        Service::Server => 1 + u8::from(primary == Some(node.port)),
    };
    let mut sorted: Vec<&mut Node> = nodes.iter_mut().collect();
    sorted.sort_by_key(|node| order(node));
    sorted.into_iter().for_each(Node::stop);
}
