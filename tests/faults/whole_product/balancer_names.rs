//! HAProxy with the configuration of `rekindle init`, for machines with host names. All run in one network namespace.

use crate::support::admission::admit;
use crate::support::groups::deployment::PATIENT_TIMERS;
use crate::support::groups::shop::Running;
use crate::support::hosts::net::{Net, ip};
use crate::support::hosts::site::wait_for;
use crate::support::{Client, Folder, have, missing, program};
use std::fs;
use std::net::UdpSocket;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

const PORTS: [u16; 3] = [7000, 7003, 7006];
const BALANCER_PORT: u16 = 6000;

/// A name server that knows either no name, or gives each name the address of host 0.
#[derive(Default)]
struct Dns {
    knows_names: AtomicBool,
    denials: AtomicUsize,
}

impl Dns {
    /// Serves on the host's loopback address until the result is dropped.
    fn start(net: &Net) -> Arc<Self> {
        let bind = || {
            net.enter(0);
            UdpSocket::bind("127.0.0.1:53").unwrap()
        };
        let socket = std::thread::scope(|scope| scope.spawn(bind).join().unwrap());
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();

        let dns = Arc::new(Self::default());
        let weak = Arc::downgrade(&dns);
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Some(dns) = weak.upgrade() {
                if let Ok((length, sender)) = socket.recv_from(&mut query) {
                    socket.send_to(&dns.answer(&query[..length]), sender).unwrap();
                }
            }
        });
        dns
    }

    /// RFC 1035, section 4.1, has the layout.
    fn answer(&self, query: &[u8]) -> Vec<u8> {
        const HEADER_BYTES: usize = 12;
        const NO_SUCH_NAME: u8 = 3;
        const TYPE_A: [u8; 2] = [0, 1];

        let name_end = HEADER_BYTES + query[HEADER_BYTES..].iter().position(|byte| *byte == 0).unwrap() + 1;
        let mut answer = query[..name_end + 4].to_vec();
        answer[2..HEADER_BYTES].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
        if !self.knows_names.load(Relaxed) {
            self.denials.fetch_add(1, Relaxed);
            answer[3] |= NO_SUCH_NAME;
        } else if query[name_end..].starts_with(&TYPE_A) {
            answer[7] = 1;
            answer.extend([0xc0, HEADER_BYTES as u8, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4]);
            answer.extend(ip(0).octets());
        }
        answer
    }
}

/// A running group on the machine `db.test`. Processes end before the network and the folder do.
struct Named {
    servers: Vec<Running>,
    dns: Arc<Dns>,
    net: Net,
    folder: Folder,
}

impl Named {
    fn found() -> Option<Self> {
        admit(PORTS.len());
        let net = (have("haproxy") && have("ip")).then(|| Net::new(1))?;
        let net = net.map_err(|why| missing(&format!("network namespaces ({})", why.trim()))).ok()?;
        let mut named = Self { servers: Vec::new(), dns: Dns::start(&net), net, folder: Folder::new() };
        fs::write(named.folder.file("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
        fs::write(named.folder.file("hosts"), format!("{} db.test\n", ip(0))).unwrap();
        fs::write(named.folder.file("no-hosts"), "").unwrap();
        fs::create_dir(named.folder.file("data")).unwrap();

        let hosts = PORTS.map(|port| format!("db.test:{port}")).join(" ");
        let flags = format!("--address lb.test:{BALANCER_PORT} --data-dir {}", named.folder.file("data"));
        named.start("hosts", program(), &format!("init shop {hosts} {flags}")).finish().expect(0, &[]);
        for port in PORTS {
            let words = format!("server shop/db.test-{port}/rekindle.conf {PATIENT_TIMERS}");
            let server = named.start("hosts", program(), &words);
            server.wait_for("Ready to accept");
            named.servers.push(server);
        }
        named.start("hosts", program(), "group found").finish().expect(0, &[]);
        Some(named)
    }

    /// Starts a program that has this file as `/etc/hosts`. `ip netns exec` gives it mounts of its own.
    fn start(&self, hosts: &str, program: &str, words: &str) -> Running {
        let script = r#"mount --bind "$0" /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && exec "$@""#;
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.net.namespace(0), "sh", "-c", script, hosts, program]);
        command.args(words.split(' ')).current_dir(self.folder.path()).env("REKINDLE_GROUP", "shop/admin");
        Running::start(&mut command, &self.folder)
    }

    fn start_haproxy(&self, hosts: &str) -> Running {
        let haproxy = self.start(hosts, "haproxy", "-db -f shop/admin/haproxy.cfg");
        wait_for("HAProxy's port", || self.net.connect(0, BALANCER_PORT).ok());
        haproxy
    }

    fn log_in(&self) -> Option<Client> {
        let authority = tls::Authority { file: self.folder.file("shop/admin/ca.crt"), folder: String::new() };
        let trust = tls::ClientSettings { authority, ..tls::ClientSettings::default() };
        let password = fs::read_to_string(self.folder.file("shop/admin/app.password")).unwrap();

        let socket = self.net.connect(0, BALANCER_PORT).ok()?;
        Client::secure_over(socket, &trust, Duration::from_secs(10)).ok()?.logged_in("app", password.trim()).ok()
    }

    /// Waits until HAProxy has asked in vain for several rounds of lookups.
    fn wait_for_denials(&self) {
        let before = self.dns.denials.load(Relaxed);
        wait_for("further lookups", || (self.dns.denials.load(Relaxed) > before + 12).then_some(()));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_haproxy_that_starts_before_the_names_resolve_heals() {
    let Some(named) = Named::found() else { return };
    let haproxy = named.start_haproxy("no-hosts");
    assert!(named.log_in().is_none());

    named.dns.knows_names.store(true, Relaxed);
    let mut client = wait_for("a login", || named.log_in());
    for port in PORTS {
        haproxy.wait_for(&format!("db.test-{port}:dns ('db.test') is UP"));
    }

    named.dns.knows_names.store(false, Relaxed);
    named.wait_for_denials();
    assert_eq!(client.text(&["PING"]), "PONG");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn names_that_dns_never_knows_outlast_each_hold() {
    let Some(named) = Named::found() else { return };
    let path = named.folder.file("shop/admin/haproxy.cfg");
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains("hold nx 24d"));
    fs::write(&path, text.replace("hold nx 24d", "hold nx 1s")).unwrap();

    let _haproxy = named.start_haproxy("hosts");
    let mut client = wait_for("a login", || named.log_in());
    named.wait_for_denials();
    assert_eq!(client.text(&["PING"]), "PONG");
}
