//! The listening sockets: opening them at startup, and changing them while the server runs.
//!
//! A change has two steps, because `CONFIG SET port` and `bind` must not answer OK before the new address accepts
//! connections, and must change nothing if the address is unavailable. So the command opens the sockets, which lets the
//! kernel accept connections from then on, and the event loop takes them over after the batch.
//!
//! ```text
//! CONFIG SET ─► Sockets::change ─► opened, closed ─► (reply is still held back) ─► Sockets::apply
//! ```
//!
//! The socket of an unchanged address stays open. An address that overlaps with an old one on the same port
//! (`127.0.0.1` and `*`) can be opened only after the old one is closed. If that fails, the old one is reopened.

use super::encryption::Encryption;
use super::reserve::Reserve;
use crate::config::cluster;
use crate::io::Connections;
use crate::os::log::log;
use crate::os::process::SocketFile;
use net::ListenerId;
use options::Config;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::path::Path;

/// How many times to try an address that is in use.
const LISTEN_ATTEMPTS: u32 = 20;
/// The pause between attempts.
const LISTEN_PAUSE: std::time::Duration = std::time::Duration::from_millis(20);

/// A listening socket of the event loop.
#[derive(Debug)]
struct Listener {
    id: ListenerId,
    kind: Listening,
    /// The address, for a TCP socket.
    endpoint: Option<Endpoint>,
}

/// What a listening socket is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listening {
    /// `port`.
    Tcp,
    /// `tls-port`.
    Tls,
    /// `unixsocket`.
    Unix,
    /// The cluster bus.
    Bus,
    /// `primary-port` or `tls-primary-port`.
    Primary {
        /// Whether this is `tls-primary-port`.
        is_secure: bool,
    },
}

impl Listening {
    /// The socket's kind as the log names it.
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Unix => "unix",
            Self::Bus => "cluster",
            Self::Primary { is_secure: false } => "primary-port",
            Self::Primary { is_secure: true } => "tls-primary-port",
        }
    }
}

/// A TCP address to listen on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Endpoint {
    addr: SocketAddr,
    /// Connections to it use TLS.
    is_secure: bool,
    kind: Listening,
}

impl Endpoint {
    fn is_primary_port(&self) -> bool {
        matches!(self.kind, Listening::Primary { .. })
    }
}

/// An endpoint that the settings ask for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Wanted {
    endpoint: Endpoint,
    /// The address need not exist on this machine.
    optional: bool,
}

/// The listening sockets. Commands work on a duplicate descriptor of each TCP socket, and the event loop applies their changes afterwards.
#[derive(Debug, Default)]
pub struct Sockets {
    open: Vec<(Endpoint, OwnedFd)>,
    opened: Vec<(Endpoint, OwnedFd)>,
    closed: Vec<Endpoint>,
    /// The sockets that the event loop has.
    listeners: Vec<Listener>,
    /// The port of the cluster bus. It does not follow a change of `port`, because other nodes have saved it.
    bus_port: Option<u16>,
    /// `primary-port` takes no new connection, because the server stops.
    is_draining: bool,
    /// The clients that the ordinary ports have accepted although the server was full.
    pub reserve: Reserve,
    /// The server was at `maxclients` when it last looked, which it does each second and for each new connection.
    pub is_full: bool,
    /// The file of `unixsocket`, until that is removed.
    pub unix_file: Option<SocketFile>,
}

impl Sockets {
    /// Opens all sockets, at the start.
    pub fn open(
        &mut self,
        config: &Config,
        connections: &mut Connections,
        encryption: &Encryption,
    ) -> Result<(), String> {
        self.bus_port =
            config.is_cluster().then(|| cluster::bus_port(config)).transpose().map_err(|error| error.to_string())?;
        let backlog = config.tcp_backlog.get() as i32;
        let port = config.any_port();
        for Wanted { endpoint, optional } in wanted(config, self.bus_port)? {
            let Endpoint { addr, kind, .. } = endpoint;
            match listen_patiently(addr, backlog) {
                Ok(fd) => self.add(endpoint, fd).map_err(|e| e.to_string())?,
                Err(error) => {
                    // A proxy's operator knows its port by the option `port`.
                    let kind = if config.kind().runs_requests() { kind } else { Listening::Tcp };
                    let (port, kind) = (addr.port(), kind.name());
                    log!(Warning, "Warning: Could not create server TCP listening socket {addr}: bind: {error}");
                    if !(optional && is_missing(&error)) {
                        return Err(format!(
                            "Failed listening on port {port} ({kind}), aborting: {}",
                            refusal(addr, &error)
                        ));
                    }
                }
            }
        }
        self.apply(connections, encryption);
        if config.group.is_set() {
            // The port is known to be free now. While the files load, a client is better off on another machine.
            self.close_primary_port();
            self.apply(connections, encryption);
        }

        if port > 0 && self.listeners.is_empty() && names_an_address(config) {
            return Err(format!(
                "Failed listening on port {port} (tcp), aborting: none of the addresses of the option `bind` is this machine's."
            ));
        }
        let socket = config.unixsocket.get().to_owned();
        if !socket.is_empty() {
            let perm = config.unixsocketperm.0;
            let fd = net::listen_unix(Path::new(&socket), (perm > 0).then_some(perm), backlog)
                .map_err(|e| {
                    let is_file = e.kind() == io::ErrorKind::AddrInUse;
                    let advice = if is_file { ". There is a file of that name which is no socket: move it away, or choose another path with `unixsocket`" } else { "" };
                    format!("Failed opening Unix socket {socket}: bind: {e}{advice}")
                })?;
            self.unix_file = SocketFile::at(Path::new(&socket));
            let group = config.unixsocketgroup.get();
            if !group.is_empty() {
                let id = crate::os::process::group_id(group)
                    .ok_or_else(|| format!("unixsocketgroup: there is no group {group}"))?;
                std::os::unix::fs::chown(&socket, None, Some(id))
                    .map_err(|e| format!("Can't give the Unix socket {socket} to the group {group}: {e}"))?;
            }
            let id = connections.net_mut().listen(fd);
            self.listeners.push(Listener { id, kind: Listening::Unix, endpoint: None });
        }
        let is_primary_port = |listener: &Listener| matches!(listener.kind, Listening::Primary { .. });
        if self.listeners.iter().all(|listener| is_primary_port(listener) && config.kind().runs_requests()) {
            return Err("Configured to not listen anywhere, exiting: set `port`, `tls-port` or `unixsocket`.".into());
        }
        Ok(())
    }

    /// Registers the sockets that a command has opened, and removes those that it has closed. New connections get the TLS
    /// settings that were loaded last.
    pub fn apply(&mut self, connections: &mut Connections, encryption: &Encryption) {
        encryption.apply(connections);
        let (opened, closed) = (std::mem::take(&mut self.opened), std::mem::take(&mut self.closed));
        let net = connections.net_mut();
        self.listeners.retain(|listener| {
            let goes = listener.endpoint.is_some_and(|endpoint| closed.contains(&endpoint));
            if goes {
                net.unlisten(listener.id);
            }
            !goes
        });
        for (endpoint, fd) in opened {
            let id = if endpoint.is_secure { net.listen_secure(fd) } else { net.listen(fd) };
            self.listeners.push(Listener { id, kind: endpoint.kind, endpoint: Some(endpoint) });
        }
        if let Some(acceptor) = encryption.bus_acceptor() {
            let of_bus = self.listeners.iter().filter(|listener| listener.kind == Listening::Bus);
            of_bus.for_each(|listener| net.set_acceptor_of(listener.id, acceptor.clone()));
        }
    }

    /// The port of the cluster bus, in cluster mode.
    pub fn bus_port(&self) -> Option<u16> {
        self.bus_port
    }

    /// What a socket is for.
    pub fn kind(&self, id: ListenerId) -> Listening {
        self.listeners.iter().find(|listener| listener.id == id).map_or(Listening::Tcp, |listener| listener.kind)
    }

    /// Logs that the server is ready, once for each kind of socket.
    pub fn announce(&self, config: &Config) {
        // Without an ordinary port, no line below would say that the process is ready.
        if !config.kind().runs_requests() {
            for (endpoint, _) in &self.open {
                log!(Notice, "Ready to accept connections on {}", endpoint.addr);
            }
        }

        for kind in [Listening::Tcp, Listening::Tls, Listening::Unix] {
            if self.listeners.iter().any(|listener| listener.kind == kind) {
                log!(Notice, "Ready to accept connections {}", kind.name());
            }
        }
    }

    /// Opens the sockets that `config` asks for and closes the others. A failure changes nothing.
    pub fn change(&mut self, config: &Config) -> Result<(), String> {
        let wanted = wanted(config, self.bus_port)?;
        let is_ordinary = |wanted: &Wanted| !wanted.endpoint.is_primary_port();
        if !wanted.iter().any(is_ordinary) && config.unixsocket.get().is_empty() {
            return Err("nobody could connect any more: there is no `tls-port` and no `unixsocket`".into());
        }
        let backlog = config.tcp_backlog.get() as i32;
        let mut missing: Vec<Wanted> =
            wanted.iter().filter(|w| !self.open.iter().any(|(endpoint, _)| *endpoint == w.endpoint)).cloned().collect();
        let mut fresh = Vec::new();
        // Addresses that do not overlap with the old sockets are opened first, so that most failures change nothing.
        let mut refused = None;
        let open = &self.open;
        let own_port = |port: u16| open.iter().any(|(endpoint, _)| endpoint.addr.port() == port);
        missing.retain(|w| match net::listen_tcp(w.endpoint.addr, backlog) {
            Ok(fd) => {
                fresh.push((w.endpoint, fd));
                false
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && own_port(w.endpoint.addr.port()) => true,
            Err(error) if w.optional && is_missing(&error) => false,
            Err(error) => {
                refused = Some(refusal(w.endpoint.addr, &error));
                false
            }
        });
        if let Some(refused) = refused {
            return Err(refused);
        }
        let (stay, go): (Vec<_>, Vec<_>) =
            self.open.drain(..).partition(|(endpoint, _)| wanted.iter().any(|w| w.endpoint == *endpoint));
        self.open = stay;
        // The backend closes a socket later, but its address must be free now.
        let gone: Vec<Endpoint> = go.iter().map(|(endpoint, _)| *endpoint).collect();
        for (_, fd) in go {
            let _ = rustix::net::shutdown(&fd, rustix::net::Shutdown::Both);
        }
        self.closed.extend(&gone);
        for w in missing {
            match net::listen_tcp(w.endpoint.addr, backlog) {
                Ok(fd) => fresh.push((w.endpoint, fd)),
                Err(error) => {
                    drop(fresh);
                    self.reopen(&gone, backlog);
                    return Err(refusal(w.endpoint.addr, &error));
                }
            }
        }
        if fresh.is_empty() && self.open.is_empty() && config.any_port() > 0 && names_an_address(config) {
            self.reopen(&gone, backlog);
            return Err("none of the addresses of the option `bind` is this machine's".into());
        }
        for (endpoint, fd) in fresh {
            self.add(endpoint, fd).map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// Whether `primary-port` refuses new connections.
    #[inline]
    pub fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Makes `primary-port` refuse new connections, so that their clients try another server. [`Sockets::apply`] must follow.
    pub fn begin_draining(&mut self, config: &Config) {
        self.is_draining = true;

        // A proxy's Unix socket is a `primary-port` too, and nothing cancels a proxy's stop.
        if let Some(file) = self.unix_file.take_if(|_| !config.kind().runs_requests()) {
            file.remove();
        }

        let mut sockets = self.open.iter().filter(|(endpoint, _)| endpoint.is_primary_port());
        if sockets.any(|(_, fd)| net::refuse_new_connections(fd).is_err()) {
            self.close_primary_port();
        }
    }

    /// Opens `primary-port` again. [`Sockets::apply`] must follow.
    pub fn end_draining(&mut self, config: &Config) {
        self.is_draining = false;

        self.close_primary_port();
        self.open_primary_port(config);
    }

    /// Opens `primary-port` if it is closed, unless the server stops. [`Sockets::apply`] must follow.
    pub fn open_primary_port(&mut self, config: &Config) {
        if (config.primary_port.get() > 0 || config.tls_primary_port.get() > 0)
            && !self.is_draining
            && !self.has_primary_port()
            && let Err(why) = self.change(config)
        {
            log!(Warning, "Can't listen on primary-port: {why}");
        }
    }

    fn close_primary_port(&mut self) {
        for (endpoint, fd) in self.open.extract_if(.., |(endpoint, _)| endpoint.is_primary_port()) {
            // The backend closes the socket later, but its address must be free now.
            let _ = rustix::net::shutdown(&fd, rustix::net::Shutdown::Both);
            self.closed.push(endpoint);
        }
    }

    /// Whether a socket of `primary-port` is open.
    pub fn has_primary_port(&self) -> bool {
        self.open.iter().any(|(endpoint, _)| endpoint.is_primary_port())
    }

    fn reopen(&mut self, gone: &[Endpoint], backlog: i32) {
        for endpoint in gone {
            let opened = net::listen_tcp(endpoint.addr, backlog).and_then(|fd| self.add(*endpoint, fd));
            if let Err(error) = opened {
                log!(Warning, "Can't listen on {} again: {error}", endpoint.addr);
            }
        }
    }

    fn add(&mut self, endpoint: Endpoint, fd: OwnedFd) -> io::Result<()> {
        self.open.push((endpoint, fd.try_clone()?));
        self.opened.push((endpoint, fd));
        Ok(())
    }
}

fn refusal(addr: SocketAddr, error: &io::Error) -> String {
    format!("{addr}: {error}. {}", advice(error))
}

/// Advice for the operator when listening on an address fails.
#[expect(clippy::wildcard_enum_match_arm, reason = "the standard library may add kinds of errors")]
fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "Choose another port, or stop what listens there.",
        io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported => {
            "This machine has no such address: correct the option `bind`, or put a `-` before the address to do without it where it is missing."
        }
        io::ErrorKind::PermissionDenied => "Ports below 1024 are for privileged processes: choose a higher one.",
        // Other errors have no common fix.
        _ => "Look at the options `bind` and `port`.",
    }
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported)
}

/// Whether `bind` names an address at all: `bind ""` asks for none.
fn names_an_address(config: &Config) -> bool {
    !config.bind.0.iter().all(String::is_empty)
}

/// The endpoints that the settings ask for.
fn wanted(config: &Config, bus_port: Option<u16>) -> Result<Vec<Wanted>, String> {
    let ports = crate::config::ports::client_ports(config).map_err(|clash| clash.to_string())?;

    let mut all = Vec::new();
    for port in &ports {
        let kind = match (port.leads_to_primary, port.is_secure) {
            (true, is_secure) => Listening::Primary { is_secure },
            (false, true) => Listening::Tls,
            (false, false) => Listening::Tcp,
        };
        add_wanted(&config.bind.0, port.number, port.is_secure, kind, &mut all)?;
    }
    if let Some(bus_port) = bus_port {
        cluster::own_port(config).map_err(|error| error.to_string())?;
        if ports.iter().any(|port| port.number == bus_port) {
            return Err(format!(
                "the cluster bus needs the port {bus_port} for itself: change `port`, `tls-port` or `cluster-port`"
            ));
        }
        add_wanted(&config.bind.0, bus_port, config.tls_cluster, Listening::Bus, &mut all)?;
    }
    Ok(all)
}

/// Opens the sockets of `admin-port`.
pub fn listen_for_admin(config: &Config) -> Result<Vec<OwnedFd>, String> {
    let (mut wanted, mut sockets) = (Vec::new(), Vec::new());
    add_wanted(&config.admin_bind.0, config.admin_port.get() as u16, false, Listening::Tcp, &mut wanted)?;
    for Wanted { endpoint, optional } in wanted {
        match net::listen_tcp(endpoint.addr, config.tcp_backlog.get() as i32) {
            Ok(socket) => sockets.push(socket),
            Err(error) if optional && is_missing(&error) => {}
            Err(error) => return Err(format!("{}: {error}", endpoint.addr)),
        }
    }
    if sockets.is_empty() { Err("there is no address to listen on".into()) } else { Ok(sockets) }
}

fn add_wanted(
    binds: &[String],
    port: u16,
    is_secure: bool,
    kind: Listening,
    all: &mut Vec<Wanted>,
) -> Result<(), String> {
    for bind in binds.iter().filter(|bind| !bind.is_empty()) {
        let (optional, host) = bind.strip_prefix('-').map_or((false, bind.as_str()), |host| (true, host));
        let addresses = addresses(host, port);
        if addresses.is_empty() && !optional {
            return Err(format!("{host} has no address"));
        }
        for addr in addresses {
            if !all.iter().any(|w: &Wanted| w.endpoint.addr == addr) {
                all.push(Wanted { endpoint: Endpoint { addr, is_secure, kind }, optional });
            }
        }
    }
    Ok(())
}

/// Resolves one word of `bind` to addresses.
fn addresses(host: &str, port: u16) -> Vec<SocketAddr> {
    match host {
        "*" => vec![(Ipv4Addr::UNSPECIFIED, port).into()],
        "::*" => vec![(Ipv6Addr::UNSPECIFIED, port).into()],
        _ => match host.parse::<IpAddr>() {
            Ok(ip) => vec![(ip, port).into()],
            Err(_) => (host, port).to_socket_addrs().map_or(Vec::new(), Iterator::collect),
        },
    }
}

/// Listens on an address, retrying while it is in use. If a killed process used io_uring, the kernel closes its sockets
/// only a moment after the process is gone.
fn listen_patiently(addr: SocketAddr, backlog: i32) -> io::Result<OwnedFd> {
    for _ in 0..LISTEN_ATTEMPTS {
        match net::listen_tcp(addr, backlog) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => std::thread::sleep(LISTEN_PAUSE),
            result => return result,
        }
    }
    net::listen_tcp(addr, backlog)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    fn config(lines: &str) -> Config {
        let mut config = Config::default();
        config.load(lines.as_bytes(), &mut |_| Err(String::new())).unwrap();
        config
    }

    fn free_port() -> u16 {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
    }

    fn answers(host: &str, port: u16) -> bool {
        TcpStream::connect((host, port)).is_ok()
    }

    #[test]
    fn a_changed_address_takes_connections_at_once() {
        let (first, second) = (free_port(), free_port());
        let mut sockets = Sockets::default();
        sockets.change(&config(&format!("port {first}\nbind 127.0.0.1\n"))).unwrap();
        assert!(answers("127.0.0.1", first));
        sockets.change(&config(&format!("port {second}\nbind 127.0.0.1\n"))).unwrap();
        assert!(answers("127.0.0.1", second) && !answers("127.0.0.1", first));
        // An address that overlaps with the old one replaces it.
        sockets.change(&config(&format!("port {second}\nbind *\n"))).unwrap();
        assert!(answers("127.0.0.1", second) && answers("127.0.0.2", second));
    }

    #[test]
    fn a_change_that_fails_leaves_what_was() {
        let (port, taken) = (free_port(), TcpListener::bind("127.0.0.1:0").unwrap());
        let taken_port = taken.local_addr().unwrap().port();
        let mut sockets = Sockets::default();
        sockets.change(&config(&format!("port {port}\nbind 127.0.0.1\n"))).unwrap();
        for lines in [
            format!("port {taken_port}\nbind 127.0.0.1\n"),
            format!("port {port}\nbind 127.0.0.2 203.0.113.7\n"),
            format!("port {port}\nbind -203.0.113.7\n"),
        ] {
            let error = sockets.change(&config(&lines)).unwrap_err();
            assert!(!error.is_empty() && answers("127.0.0.1", port), "{lines}: {error}");
        }
    }
}
