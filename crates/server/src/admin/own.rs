//! What this process knows of its group, as the start of a survey. The event loop copies it, and the survey's thread parses it.

use crate::metrics::row::{Reader, Snapshot};
use crate::metrics::{Census, Process, Source, info, sections};
use crate::os::dialer::is_local;
use crate::services::{Mode, Services};
use acl::DEFAULT_NAME;
use client::listing::Address;
use client::topology::{Answer, Own, Peer, SURVEYED_SECTIONS, Watch};
use client::{Admission, Login};
use engine::engine::Engine;
use member::HostPort;
use resp::Value;
use std::net::IpAddr;

/// A copy of what this process knows of its group.
pub struct Knowledge {
    snapshot: Snapshot,
    /// `CLUSTER NODES`, and whether the cluster is down.
    cluster: Option<(String, bool)>,
    /// The group that a sentinel shows.
    watch: Option<Watch>,
    name: Option<String>,
    sentinels: Vec<Address>,
    login: Option<Login>,
    sentinel_login: Option<Login>,
    connector: Option<tls::Connector>,
    listening: Listening,
}

struct Listening {
    /// The words of `bind`.
    hosts: Vec<String>,
    ports: [u16; 2],
    /// The options `replica-announce-…`, with the port filled in. The host may be empty.
    announced: Address,
}

fn address((host, port): HostPort) -> Address {
    Address { host, port }
}

fn for_client(crate::config::Login { user, password }: crate::config::Login) -> Login {
    Login { user: (!user.is_empty()).then_some(user), password }
}

impl Knowledge {
    /// Makes the copy. Runs on the event loop.
    pub fn of(services: &Services, e: &Engine, process: &Process) -> Self {
        let config = e.config();
        let login = crate::config::login(config);
        let crate::config::Login { user, password } = login.clone().unwrap_or_default();
        let name = if user.is_empty() { DEFAULT_NAME } else { user.as_bytes() };
        let hash = acl::hash_password(password.as_bytes());
        let reader = e.acl().users.log_in(name, &hash).map(|user| (user, Some(hash)));
        // The picture shows no sum over clients, so they are not counted.
        let source = Source { services, e, process, census: &Census::default().into(), reader };
        let mut snapshot = Snapshot::new(Reader::Info, 256);
        let is_wanted = |title: &str| SURVEYED_SECTIONS.iter().any(|name| name.eq_ignore_ascii_case(title));
        for section in sections(services).iter().filter(|section| is_wanted(section.title)) {
            (section.read)(source, &mut snapshot);
        }
        let ports = [config.port.get(), config.tls_port.get()].map(|port| port as u16);
        let port = match config.replica_announce_port.get() as u16 {
            0 if ports[0] == 0 || config.tls_replication && ports[1] != 0 => ports[1],
            0 => ports[0],
            announced => announced,
        };
        let announced = Address { host: config.replica_announce_ip.get().to_owned(), port };
        let mut knowledge = Self {
            snapshot,
            cluster: None,
            watch: None,
            name: None,
            sentinels: Vec::new(),
            login: login.map(for_client),
            sentinel_login: crate::config::sentinel_login(config).map(for_client),
            connector: services.encryption.connector(config),
            listening: Listening { hosts: config.bind.0.clone(), ports, announced },
        };
        match &services.mode {
            Mode::Standalone => {
                // Sentinels known only from a published hello are left out, because anybody may publish.
                for (name, sentinels) in
                    config.sentinel_hint.0.clone().into_iter().chain(services.membership.known_sentinels())
                {
                    if *knowledge.name.get_or_insert_with(|| name.clone()) == name {
                        knowledge.sentinels.extend(sentinels.into_iter().map(address));
                    }
                }
            }
            Mode::Cluster(_) => {
                let core = services.membership.data_node().cluster();
                knowledge.cluster = core.map(|core| (core.listing(config.tls_replication), core.is_down()));
            }
            // The page must not show the group to whoever reaches the proxy, with the application's login.
            Mode::Proxy => knowledge.login = None,
            Mode::Sentinel(driver, _) => knowledge.add_group(driver.machine().first_group()),
        }
        knowledge
    }

    /// Adds the group that this sentinel watches. The survey asks its nodes with the logins that the sentinel sends them anyway.
    fn add_group(&mut self, group: Option<sentinel::GroupStatus>) {
        let Some(group) = group else { return };
        let peer = |(host, port, is_down)| Peer { address: Address { host, port }, is_down };
        let as_login = |(user, password)| Login { user, password };
        let sentinels: Vec<Peer> = group.sentinels.into_iter().map(peer).collect();
        self.sentinels = sentinels.iter().map(|peer| peer.address.clone()).collect();
        (self.login, self.sentinel_login) = (group.login.map(as_login), group.sentinel_login.map(as_login));
        self.name = Some(group.name.clone());
        self.watch = Some(Watch {
            name: group.name,
            primary: peer(group.primary),
            quorum: group.quorum.into(),
            down_after_ms: group.down_after_ms,
            failover_timeout_ms: group.failover_timeout_ms,
            replicas: group.replicas.into_iter().map(peer).collect(),
            sentinels,
        });
    }

    /// Parses the copy.
    pub fn into_own(self) -> Own {
        let Self { snapshot, cluster, watch, name, sentinels, login, sentinel_login, connector, listening } = self;
        let text = |text: String| Value::Bulk(text.into());
        let mut answer = Answer::new(&text(info::render(&snapshot)), Admission::Open);
        answer.report.watch = watch;
        if let Some((nodes, is_down)) = cluster {
            answer.add_cluster(&text(nodes), &text(format!("cluster_state:{}", if is_down { "fail" } else { "ok" })));
        }
        let (address, listens_at) = (listening.shown(), Box::new(move |address: &Address| listening.has(address)));
        Own { answer, address, listens_at, name, sentinels, login, sentinel_login, connector }
    }
}

impl Listening {
    /// The addresses of `bind`. `None` stands for all.
    fn ips(&self) -> impl Iterator<Item = Option<IpAddr>> {
        self.hosts.iter().filter_map(|word| match word.trim_start_matches('-') {
            "*" | "::*" | "0.0.0.0" | "::" => Some(None),
            host => host.parse().ok().map(Some),
        })
    }

    /// Whether this server listens at `address`. Host names are not resolved, because untrusted peers choose some of them.
    fn has(&self, address: &Address) -> bool {
        let is_bound = |ip| self.ips().any(|bound| bound.map_or_else(|| is_local(ip), |bound| bound == ip));
        *address == self.announced || self.ports.contains(&address.port) && address.host.parse().is_ok_and(is_bound)
    }

    fn shown(&self) -> Address {
        let host = match self.ips().next().flatten() {
            _ if !self.announced.host.is_empty() => self.announced.host.clone(),
            Some(ip) => ip.to_string(),
            None => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        };
        Address { host, port: self.announced.port }
    }
}
