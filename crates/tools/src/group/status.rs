//! `rekindle group status`, or no subcommand: the verdict on a group's health, and a table of its machines.

use crate::findings::{self, number, object, string};
use crate::group::decisions::error::Error;
use crate::inquiry::ANSWER_TIME;
use crate::wording;
use base::machine::files::PROXY_OPTIONS;
use base::shard::ShardNumber;
use base::text::as_line;
use client::access::GroupAccess;
use client::admin_folder::{GROUP_FILE, VARIABLE};
use client::group::{Picture, Place, Progress, ShardMap};
use client::health::{Finding, Findings, Health, Severity, machine_name};
use client::listing::Address;
use client::reply::text;
use client::server::{QuorumState, Server};
use client::tool::size;
use client::topology::{Discovery, LinkState, Node, Role, Topology};
use client::{Connection, Failure, KnownGroup, reason};
use resp::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Where the manual and the Debian package put the folder of a machine's server.
const SERVER_FOLDER: &str = "/etc/rekindle";
/// The options that name a machine's further ports, and who uses each port.
const PORTS: [(&str, &str); 2] = [("primary-port", "Applications"), ("admin-port", "The page, probes and Prometheus")];
/// The most machines whose further ports are tried. Each port takes a thread.
const TRIED_MACHINES_MAX: usize = base::machine::MACHINES_MAX;

/// The options of `rekindle group` without a subcommand.
#[derive(clap::Args, Debug)]
#[group(skip)]
#[command(mut_arg("node", |node| node.required(false)))]
pub struct Options {
    #[command(flatten)]
    group: GroupAccess,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// A server, with the options that `INFO` does not show.
struct Machine<'a> {
    /// The server's index in the topology.
    at: usize,
    node: &'a Node,
    /// The server's shard and machine, in a group with shards.
    place: Option<&'a Place>,
    /// The server's site, in a group that has several.
    site: Option<&'a str>,
    /// The server is known to be down, and not only out of reach from here.
    is_down: bool,
    /// False if the server has `replica-votes no`.
    offers_to_vote: bool,
    /// The ports of [`PORTS`] that are on.
    ports: [Option<u16>; 2],
    /// How far the server has got, while it loads or copies.
    progress: Option<Progress>,
}

/// The group of a server's or the application's folder: the one that `REKINDLE_GROUP` names, or this machine's if nothing names a group.
fn group_of_server(access: &GroupAccess) -> Result<Option<KnownGroup>, Error> {
    let open = |path: &Path| KnownGroup::of_server(path).map_err(Error::ServerFolder);

    match std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from) {
        // A directory that cannot be searched is reported as an admin folder.
        Some(path) if path.join(GROUP_FILE).try_exists().unwrap_or(true) => Ok(None),
        Some(path) if path.join(PROXY_OPTIONS).exists() => {
            KnownGroup::of_app(&path).map_err(|error| Error::Access(error.into()))
        }
        Some(path) => open(&path),
        None if access.node.is_some() => Ok(None),
        None => open(Path::new(SERVER_FOLDER))?.ok_or(Error::NothingToShow).map(Some),
    }
}

/// Prints the group, and returns the exit status.
pub fn run(options: &Options) -> Result<u8, Error> {
    let discovery = match group_of_server(&options.group)? {
        Some(group) => options.group.discovery_in(&group),
        None => options.group.discovery(),
    };
    let discovery = discovery.map_err(Error::Access)?;

    let topology = confirm(&discovery, discovery.discover().map_err(Error::Discovery)?);
    let set_up = crate::set_up::read(options.group.folder().as_ref(), &discovery, &topology);
    let health = Health::against(&topology, &set_up);
    let shards = ShardMap::of(&topology, set_up.folder.as_ref());
    let mut machines = machines(&discovery, &topology, shards.as_ref());
    machines.sort_by_key(|machine| (machine.place.is_none(), machine.shard()));

    let mut found = Findings::from(health.findings.clone());
    try_ports(&machines, discovery.timeout, &mut found);
    note_cut_off_proxies(&machines, &mut found);
    let found = found.into_sorted();
    findings::print(&if options.json {
        let mut own = vec![("machines", Value::Array(machines.iter().map(Machine::json).collect()))];
        own.push(("connected_proxies", number(proxies(&machines))));
        if let Some(map) = &shards {
            let all = map.shards().into_iter().map(|shard| shard_json(&topology, map, shard, &machines));
            own.push(("shards", Value::Array(all.collect())));
        }
        findings::json(&topology, &health, &found, own)
    } else {
        report(&topology, shards.as_ref(), &health, &machines, &found).into_bytes()
    })
    .map_err(Error::Output)?;
    Ok(health.level.exit_status())
}

/// Looks again if the other servers count on a silent one. Their answers are older than the wait for it, so they may
/// have noticed its failure since.
fn confirm(discovery: &Discovery, first: Topology) -> Topology {
    let is_counted_on = |(at, node): (usize, &Node)| node.is_silent() && !first.is_down(at);
    if !first.nodes.iter().enumerate().any(is_counted_on) {
        return first;
    }

    let brief = Discovery { timeout: discovery.timeout.min(ANSWER_TIME), ..discovery.clone() };
    let second = brief.refresh(&first);
    // A slow server may have missed the shorter wait.
    if second.silent().len() > first.silent().len() { first } else { second }
}

fn machines<'a>(discovery: &Discovery, topology: &'a Topology, shards: Option<&'a ShardMap>) -> Vec<Machine<'a>> {
    let servers = || topology.nodes.iter().enumerate().filter(|(_, node)| node.is_server());
    let answering: Vec<&Node> = servers().map(|(_, node)| node).filter(|node| node.report.is_ok()).collect();
    let commands = ["replica-votes", PORTS[0].0, PORTS[1].0].map(|option| vec!["CONFIG", "GET", option]);

    // The servers' user may not read options, and each attempt would look like an attack in the ACL log.
    let may_ask = !discovery.is_by(base::rights::Role::Server);
    let replies = if may_ask { discovery.call_all(&answering, commands.into()) } else { Vec::new() };
    let mut replies = replies.into_iter();

    let machine = |(at, node): (usize, &'a Node)| {
        // A user without `+config|get` gets the table too. Every replica that does not vote then counts as a spare.
        let own = if node.report.is_ok() { replies.next().and_then(Result::ok) } else { None };
        let value = |index: usize| Some(text(own.as_ref()?.get(index)?.elements().get(1)?));
        let port = |index| value(index)?.parse().ok().filter(|port| *port != 0);
        Machine {
            at,
            node,
            place: shards.and_then(|map| map.place(at)),
            site: site_in(topology, at),
            is_down: topology.is_down(at),
            offers_to_vote: value(0).as_deref() != Some("no"),
            ports: [port(1), port(2)],
            progress: Progress::of(topology, at),
        }
    };
    let groups = Picture::all_in(topology);
    let is_gone = |node: &Node| node.report.is_err() && groups.iter().any(|group| group.is_removed(&node.address));
    servers().filter(|(_, node)| !is_gone(node)).map(machine).collect()
}

/// The site that a server names, or that another server's record lists it in.
fn site_in(topology: &Topology, at: usize) -> Option<&str> {
    let mut listed = topology.members().flat_map(|member| &member.quorum.sites.members);
    let own = topology.nodes[at].server().and_then(|server| server.site.as_ref());
    own.or_else(|| Some(&listed.find(|(_, address)| topology.find(address) == Some(at))?.0)).map(String::as_str)
}

/// Connects to the further ports of the machines that have the option `group`. A closed port is only a note, and no part of the verdict,
/// because a firewall may close it to this machine alone.
fn try_ports(machines: &[Machine], timeout: Duration, found: &mut Findings) {
    // Behind translated ports the further ports have other numbers too.
    let is_tried = |machine: &&Machine| {
        let node = machine.node;
        node.server().is_some_and(|server| server.machine.is_some() && server.port == Some(node.asked_at.port))
    };
    std::thread::scope(|scope| {
        let mut trials = Vec::new();
        for machine in machines.iter().filter(is_tried).take(TRIED_MACHINES_MAX) {
            // Such a server has closed its `primary-port` itself.
            if machine.node.server().is_some_and(|server| server.is_starting() || server.is_stopping) {
                continue;
            }
            for (port, purpose) in machine.ports.into_iter().zip(PORTS) {
                let Some(port) = port else { continue };
                let Address { host, .. } = &machine.node.asked_at;
                trials.push((machine, port, purpose, scope.spawn(move || Connection::tcp(host, port, timeout))));
            }
        }
        for (machine, port, (option, users), trial) in trials {
            if let Ok(Err(error)) = trial.join() {
                let name = machine.name();
                let reason = format!("Port {port} of {name}, its {option}, is closed from here: {}.", reason(&error));
                let cure = format!(
                    "{users} need this port. Unless it is closed only to this machine, open it in the firewall."
                );
                found.add(Severity::Note, "port-closed", &[machine.at], &reason, &cure);
            }
        }
    });
}

/// Any application can pose as a proxy, so what a proxy says is only a note, and no part of the verdict.
fn note_cut_off_proxies(machines: &[Machine], found: &mut Findings) {
    for proxies in primary(machines).into_iter().flat_map(|primary| &primary.cut_off_proxies) {
        let is_meant = |Machine { node, .. }: &&Machine| {
            node.aliases.iter().chain([&node.address]).any(|address| address.bracketed() == proxies.machine)
        };
        let Some(machine) = machines.iter().find(is_meant) else {
            continue;
        };

        let addresses = as_line(&proxies.addresses.join(", ")).to_string();
        let who = match proxies.count {
            1 => format!("The proxy at {addresses} says that it"),
            count => format!("{count} proxies, such as at {addresses}, say that they"),
        };
        let name = machine.name();
        let reason = format!("{who} cannot reach {name}. Those applications would stop if {name} became the primary.");
        let cure = format!(
            "Open port {} of {name} to the applications' machines. The proxy's log has the cause.",
            machine.node.address.port
        );
        found.add(Severity::Note, "proxy-cut-off", &[machine.at], &reason, &cure);
    }
}

impl Machine<'_> {
    /// The machine as the commands take it.
    fn name(&self) -> String {
        self.place.map_or_else(|| machine_name(self.node), |place| place.machine.to_string())
    }

    fn shard(&self) -> Option<ShardNumber> {
        Some(self.place?.shard)
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(self.node.server()?.memory.used_bytes)
    }

    fn memory_limit(&self) -> Option<u64> {
        self.node.server()?.memory.limit.filter(|limit| *limit > 0)
    }

    /// How full a primary from `rekindle init` is, if it has a limit. Other groups keep their output, which scripts may read.
    fn memory_line(&self) -> Option<String> {
        let limit = self.memory_limit().filter(|_| self.role() == "primary")?;
        let server = self.node.server().filter(|server| server.machine.is_some())?;
        let used = size(server.memory.counted_bytes);
        let of_shard = self.shard().map(|shard| format!(" of shard {shard}")).unwrap_or_default();
        Some(format!("Memory{of_shard}: {used} of the limit of {}\n", size(limit)))
    }

    /// The role, or what keeps the server from filling it.
    fn role(&self) -> &'static str {
        let node = self.node;
        match (&node.report, node.role, node.link.map(|link| link.state)) {
            (Err(Failure::Unreachable(_)), ..) if self.is_down => "down",
            (Ok(report), ..) if report.server.is_starting() => "loading",
            (Err(_), ..) | (Ok(_), Role::Unknown | Role::Sentinel, _) => "unknown",
            (Ok(report), Role::Primary, _) if report.server.waits_for_quorum() => "waiting",
            (Ok(_), Role::Primary, _) => "primary",
            (Ok(_), Role::Replica, Some(LinkState::Up)) => "replica",
            (Ok(_), Role::Replica, Some(LinkState::Syncing)) => "syncing",
            (Ok(_), Role::Replica, Some(LinkState::Down) | None) => "no-link",
        }
    }

    /// Whether the server votes. A spare takes the place of a voter that fails.
    fn votes(&self) -> &'static str {
        let quorum = self.node.quorum();
        if self.node.is_voter {
            "yes"
        } else if quorum.is_some_and(|quorum| quorum.sites.is_standby) {
            "standby"
        } else if self.offers_to_vote && quorum.is_some_and(|quorum| quorum.state == QuorumState::Following) {
            "spare"
        } else {
            "no"
        }
    }

    fn lag_ms(&self) -> Option<u64> {
        self.node.link.filter(|link| link.state == LinkState::Up && self.node.report.is_ok())?.lag_ms
    }

    fn version(&self) -> Option<&str> {
        Some(&self.node.server()?.version)
    }

    fn certificate_left_s(&self) -> Option<u64> {
        Some(self.node.server()?.certificates.server?.left_s)
    }

    fn zone(&self) -> Option<&str> {
        self.node.server()?.zone.as_deref()
    }

    fn row(&self) -> Vec<String> {
        let lag = match self.lag_ms() {
            None => String::new(),
            Some(ms @ ..1000) => format!("{ms} ms"),
            Some(ms) => format!("{:.1} s", ms as f64 / 1000.0),
        };
        let certificate = match self.certificate_left_s() {
            None => String::new(),
            Some(0) => "expired".into(),
            Some(left_s) => client::tool::time_left(left_s),
        };
        let version = format!("{:.40}", self.version().unwrap_or_default());
        let zone = format!("{:.40}", self.zone().unwrap_or_default());
        let site = format!("{:.64}", self.site.unwrap_or_default());
        let progress = self.progress.map(|progress| progress.to_string()).unwrap_or_default();
        [self.name(), self.role().into(), self.votes().into(), lag, version, certificate, zone, site, progress]
            .map(|cell| as_line(&cell).replace('\t', " "))
            .into()
    }

    fn json(&self) -> Value {
        let mut fields = vec![
            ("machine", string(&self.name())),
            ("address", string(&findings::address(self.node))),
            ("role", string(self.role())),
            ("votes", string(self.votes())),
            ("lag_ms", number(self.lag_ms())),
            ("version", self.version().map_or(Value::Null, string)),
            ("certificate_expires_in_seconds", number(self.certificate_left_s())),
            ("zone", self.zone().map_or(Value::Null, string)),
            ("site", self.site.map_or(Value::Null, string)),
            ("progress", self.progress.map_or(Value::Null, progress_json)),
            ("memory_limit_bytes", number(self.memory_limit())),
        ];
        if let Some(shard) = self.shard() {
            fields.push(("shard", Value::Int(shard.get().into())));
            fields.push(("memory_bytes", number(self.memory_bytes())));
        }
        object(fields)
    }
}

/// How many proxies watch the primary. `None` unless a commit quorum without shards has a primary that counts them.
fn proxies(machines: &[Machine]) -> Option<u64> {
    primary(machines)?.proxies
}

/// The primary of a commit quorum without shards.
fn primary<'a>(machines: &[Machine<'a>]) -> Option<&'a Server> {
    let servers = machines.iter().filter_map(|machine| machine.node.server());
    let leaders = servers.filter(|server| !server.is_clustered && server.led_epoch().is_some());
    leaders.max_by_key(|server| server.led_epoch())
}

/// A shard with its slots, and with the keys and the memory of its primary.
fn shard_json(topology: &Topology, map: &ShardMap, shard: ShardNumber, machines: &[Machine]) -> Value {
    let own = machines.iter().filter(|machine| machine.shard() == Some(shard));
    let leaders = own.filter_map(|machine| Some((machine.node.server()?.led_epoch()?, machine)));
    let primary = leaders.max_by_key(|(epoch, _)| *epoch).map(|(_, machine)| machine);

    let slots = map.slots(topology, shard);
    let ranges = slots.ranges().map(|range| [*range.start(), *range.end()].map(|slot| Value::Int(slot.into())));
    object(vec![
        ("shard", Value::Int(shard.get().into())),
        ("primary", primary.map_or(Value::Null, |primary| string(&primary.name()))),
        ("slots", number(Some(slots.len() as u64))),
        ("slot_ranges", Value::Array(ranges.map(|ends| Value::Array(ends.into())).collect())),
        ("keys", number(primary.and_then(|primary| Some(primary.node.server()?.keys)))),
        ("memory_bytes", number(primary.and_then(Machine::memory_bytes))),
    ])
}

/// Adds the shard, its slots and the server's memory to the titles and to each row.
fn add_shard_columns(topology: &Topology, map: &ShardMap, machines: &[Machine], rows: &mut [Vec<String>]) {
    let cells = |machine: &Machine| {
        [
            machine.shard().map(|shard| shard.to_string()),
            machine.shard().map(|shard| map.slots(topology, shard).len().to_string()),
            machine.memory_bytes().map(size),
        ]
        .map(Option::unwrap_or_default)
    };
    let all = [["SHARD", "SLOTS", "MEMORY"].map(String::from)].into_iter().chain(machines.iter().map(cells));

    for (row, [shard, slots, memory]) in rows.iter_mut().zip(all) {
        // The slots and the memory follow the lag.
        row.splice(4..4, [slots, memory]);
        row.insert(0, shard);
    }
}

fn progress_json(progress: Progress) -> Value {
    object(vec![
        ("step", string(progress.step.name())),
        ("bytes", number(Some(progress.bytes))),
        ("percent", number(progress.percent)),
        ("is_rough", Value::Bool(progress.is_rough)),
        ("remaining_seconds", number(progress.left_s)),
    ])
}

fn report(
    topology: &Topology,
    shards: Option<&ShardMap>,
    health: &Health,
    machines: &[Machine],
    found: &[Finding],
) -> String {
    let zone = if machines.iter().any(|machine| machine.zone().is_some()) { "ZONE" } else { "" };
    let site = if machines.iter().any(|machine| machine.site.is_some()) { "SITE" } else { "" };
    let progress = if machines.iter().any(|machine| machine.progress.is_some()) { "PROGRESS" } else { "" };
    let titles = ["MACHINE", "ROLE", "VOTES", "LAG", "VERSION", "CERTIFICATE", zone, site, progress].map(String::from);
    let mut rows: Vec<Vec<String>> = [titles.into()].into_iter().chain(machines.iter().map(Machine::row)).collect();
    if let Some(map) = shards {
        add_shard_columns(topology, map, machines, &mut rows);
    }

    let mut out = format!("{}\n{}", as_line(&health.headline()), wording::columns(&rows));
    for line in machines.iter().filter_map(Machine::memory_line) {
        out += &line;
    }
    // A group without proxies keeps its output, which scripts may read.
    if let Some(proxies @ 1..) = proxies(machines) {
        out += &format!("Proxies connected: {proxies}\n");
    }

    let name = |node: &Node| match topology.find(&node.address).and_then(|at| shards?.place(at)) {
        Some(Place { shard, machine }) => format!("{machine} (shard {shard})"),
        None => machine_name(node),
    };
    for finding in found {
        out.push('\n');
        out += &findings::paragraph(topology, finding, name);
    }
    out
}
