//! Hosts as network namespaces on a switch of their own, whose links can be cut, whole or one way.
//!
//! ```text
//!   namespace rkfaults-PID-N-0   10.77.0.1 ─┐
//!   namespace rkfaults-PID-N-1   10.77.0.2 ─┼─ bridge in the namespace rkfaults-PID-N-switch
//!   …                                       ┘
//! ```
//!
//! Every host knows the others' hardware addresses by static entries. A cut gives one host a wrong entry for another: what it
//! sends there vanishes without an error, as in a real partition, and needs no packet filter. Two cuts make a whole one.
//!
//! Everything goes with the namespaces, which are deleted at the end of a test, also one that fails. What a test process that
//! was killed has left is swept up by the next one.

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const PREFIX: &str = "rkfaults-";
/// A hardware address that no host has.
const VOID_MAC: &str = "02:00:00:00:ff:ff";
/// The number of a host that no network has, and the routing table that leads to it.
const VOID_GATEWAY: usize = 250;
const VOID_TABLE: u32 = 77;

/// The hosts and their switch.
#[derive(Debug)]
pub struct Net {
    name: String,
    hosts: usize,
}

/// Runs `ip` with these lines as a batch in a namespace, or in none.
fn batch(namespace: Option<&str>, lines: &[String]) -> Result<(), String> {
    let mut command = Command::new("ip");
    if let Some(name) = namespace {
        command.args(["-n", name]);
    }
    command.args(["-batch", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|e| e.to_string())?;
    let text = lines.join("\n") + "\n";
    child.stdin.take().expect("it is piped").write_all(text.as_bytes()).map_err(|e| e.to_string())?;
    let output = child.wait_with_output().map_err(|e| e.to_string())?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// Deletes the namespaces of test processes that are gone, and ends what still runs in them.
fn sweep() {
    let Ok(entries) = std::fs::read_dir("/run/netns") else { return };
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let owner = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        let Some(owner) = owner.filter(|pid| !std::path::Path::new("/proc").join(pid).exists()) else { continue };
        println!("sweeping up after process {owner}: {name}");
        let pids = Command::new("ip").args(["netns", "pids", &name]).output();
        for pid in pids.map_or(String::new(), |o| String::from_utf8_lossy(&o.stdout).into_owned()).split_whitespace() {
            let _ = Command::new("kill").args(["-9", pid]).status();
        }
        // Another test may be sweeping too.
        let _ = Command::new("ip").args(["netns", "del", &name]).stderr(Stdio::null()).status();
    }
}

impl Net {
    /// So many hosts, all connected; the error says why this machine cannot have them.
    pub fn new(hosts: usize) -> Result<Self, String> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        sweep();
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let net = Self { name: format!("{PREFIX}{}-{n}", std::process::id()), hosts };
        let switch = format!("{}-switch", net.name);
        let mut lines = vec![format!("netns add {switch}")];
        lines.extend((0..hosts).map(|host| format!("netns add {}", net.namespace(host))));
        batch(None, &lines)?;
        let mut lines = vec!["link add name switch type bridge".into(), "link set dev switch up".into()];
        for host in 0..hosts {
            let name = net.namespace(host);
            lines.push(format!("link add v{host} type veth peer name eth0 netns {name}"));
            lines.push(format!("link set v{host} master switch"));
            lines.push(format!("link set v{host} up"));
        }
        batch(Some(&switch), &lines)?;
        for host in 0..hosts {
            let mut lines = vec![
                "link set lo up".into(),
                format!("link set eth0 address {}", mac(host)),
                format!("address add {}/24 dev eth0", ip(host)),
                "link set eth0 up".to_owned(),
            ];
            lines.extend((0..hosts).filter(|to| *to != host).map(|to| entry(to, &mac(to))));
            batch(Some(&net.namespace(host)), &lines)?;
        }
        Ok(net)
    }

    /// The name of a host's namespace.
    pub fn namespace(&self, host: usize) -> String {
        format!("{}-{host}", self.name)
    }

    /// From now on nothing that one of `from` sends to one of `to` arrives.
    pub fn cut_one_way(&self, from: &[usize], to: &[usize]) {
        for host in from {
            let lines: Vec<String> = to.iter().map(|to| entry(*to, VOID_MAC)).collect();
            batch(Some(&self.namespace(*host)), &lines).unwrap();
        }
    }

    /// From now on nothing goes between these two sides.
    pub fn cut(&self, a: &[usize], b: &[usize]) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Closes a host's port of the switch for a time. The steps run at the highest priority, so that a busy machine
    /// hardly prolongs that time.
    pub fn interrupt(&self, host: usize, length: Duration) {
        let set_state = format!("bridge -n {}-switch link set dev v{host} state", self.name);
        // The state 0 drops all packets, and 3 forwards them.
        let steps = format!("{set_state} 0 && sleep {} && {set_state} 3", length.as_secs_f64());
        assert!(Command::new("nice").args(["-n", "-20", "sh", "-c", &steps]).status().unwrap().success());
    }

    /// For a time, a host has no route to the others, as while its network is being set up again.
    pub fn withdraw_route(&self, host: usize, length: Duration) {
        let change =
            |verb| batch(Some(&self.namespace(host)), &[format!("route {verb} 10.77.0.0/24 dev eth0")]).unwrap();
        change("del");
        std::thread::sleep(length);
        change("add");
    }

    /// The near and the far end of each connection that `host` has with one of `others`.
    pub fn flows(&self, host: usize, others: &[usize]) -> Vec<[SocketAddr; 2]> {
        let mut command = Command::new("ss");
        let output = command.args(["-N", &self.namespace(host), "-Htn4", "state", "established"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        let mut flows: Vec<[SocketAddr; 2]> = Vec::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let fields: Vec<&str> = line.split_whitespace().collect();
            flows.push([fields[2], fields[3]].map(|address| address.parse().unwrap()));
        }
        flows.retain(|[_, far]| others.iter().any(|other| far.ip() == ip(*other)));
        flows
    }

    /// The kernel of `host` ends its connections with `other`, and sends a reset for each.
    pub fn reset_flows(&self, host: usize, other: usize) {
        let before = self.flows(host, &[other]);
        assert!(!before.is_empty(), "the host {host} has no such connection");

        let mut command = Command::new("ss");
        command.args(["-N", &self.namespace(host), "-KHtn4", "state", "established", "dst", &ip(other).to_string()]);
        let output = command.output().unwrap();

        // `ss` succeeds also on a kernel that cannot end sockets.
        let after = self.flows(host, &[other]);
        assert!(before.iter().all(|flow| !after.contains(flow)), "connections outlast the reset: {output:?}");
    }

    /// The connections that `host` has with `others` now carry nothing any more, also after [`Net::heal`], as when a NAT has
    /// forgotten them. New connections work. The old ones get a route of their own, to a gateway that does not exist.
    pub fn forget_flows(&self, host: usize, others: &[usize]) {
        let flows = self.flows(host, others);
        assert!(!flows.is_empty(), "the host {host} has no such connection");

        // The replies are lost first, so that a busy client is left with a request that has run.
        for &end in others.iter().chain([&host]) {
            let mut lines = vec![
                entry(VOID_GATEWAY, VOID_MAC),
                format!("route replace default via {} table {VOID_TABLE}", ip(VOID_GATEWAY)),
            ];
            let directions = flows.iter().flat_map(|&[near, far]| [(near, far), (far, near)]);
            for (from, to) in directions.filter(|(from, _)| from.ip() == ip(end)) {
                let flow = format!("to {} ipproto 6 sport {} dport {}", to.ip(), from.port(), to.port());
                lines.push(format!("rule add {flow} table {VOID_TABLE}"));
            }
            batch(Some(&self.namespace(end)), &lines).unwrap();
        }
    }

    /// The switch drops the packets to and from a host that have more than so many bytes, and tells nobody.
    pub fn limit_packets(&self, host: usize, bytes: usize) {
        // Packets that the kernel has joined would pass at any size.
        for sender in 0..self.hosts {
            batch(Some(&self.namespace(sender)), &["link set dev eth0 gso_max_segs 1".into()]).unwrap();
        }
        batch(Some(&format!("{}-switch", self.name)), &[format!("link set dev v{host} mtu {bytes}")]).unwrap();
    }

    /// All is connected again.
    pub fn heal(&self) {
        for host in 0..self.hosts {
            let lines: Vec<String> = (0..self.hosts).filter(|to| *to != host).map(|to| entry(to, &mac(to))).collect();
            batch(Some(&self.namespace(host)), &lines).unwrap();
        }
    }

    /// Moves the calling thread to a host: sockets that it makes from now on are that host's.
    pub fn enter(&self, host: usize) {
        let file = std::fs::File::open(format!("/run/netns/{}", self.namespace(host))).unwrap();
        let kind = rustix::thread::LinkNameSpaceType::Network;
        rustix::thread::move_into_link_name_space(std::os::fd::AsFd::as_fd(&file), Some(kind)).unwrap();
    }

    /// A connection from a host to itself, which no cut concerns.
    pub fn connect(&self, host: usize, port: u16) -> io::Result<TcpStream> {
        std::thread::scope(|scope| {
            let connecting = scope.spawn(|| {
                self.enter(host);
                let addr = SocketAddr::from((ip(host), port));
                TcpStream::connect_timeout(&addr, Duration::from_secs(1))
            });
            connecting.join().unwrap()
        })
    }
}

/// The address of a host.
pub fn ip(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host as u8 + 1)
}

fn mac(host: usize) -> String {
    format!("02:00:00:00:00:{:02x}", host + 1)
}

fn entry(to: usize, mac: &str) -> String {
    format!("neighbour replace {} lladdr {mac} nud permanent dev eth0", ip(to))
}

impl Drop for Net {
    fn drop(&mut self) {
        for host in 0..self.hosts {
            let _ = Command::new("ip").args(["netns", "del", &self.namespace(host)]).stderr(Stdio::null()).status();
        }
        let switch = format!("{}-switch", self.name);
        let _ = Command::new("ip").args(["netns", "del", &switch]).stderr(Stdio::null()).status();
    }
}
