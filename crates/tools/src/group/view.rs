//! A commit quorum at one moment: its primary, its voters, and the state of each machine. No I/O.

use super::state::{State, name};
use crate::wording::list;
use base::machine::Machine;
use base::text::as_line;
use client::Failure;
use client::admin_folder::address_of;
use client::listing::Address;
use client::topology::{LinkState, Node, Role, Topology};

/// A replica whose data is older than this has not caught up, milliseconds.
const LAG_MS_MAX: u64 = 1000;

/// The ID of a server's commit quorum, once it has one.
pub fn group_id(node: &Node) -> Option<&str> {
    Some(node.field("quorum_group")).filter(|id| !["", "-"].contains(id))
}

/// The site of a server that answers.
pub fn site_of(node: &Node) -> &str {
    Some(node.field("site")).filter(|site| !site.is_empty()).unwrap_or(base::site::DEFAULT)
}

/// A numeric field of a server's `INFO`, or 0.
pub fn number(node: &Node, field: &str) -> u64 {
    node.field(field).parse().unwrap_or(0)
}

/// The values of numbered fields such as `quorum_voter0`, each with the address in it.
fn addresses_in<'a>(node: &'a Node, prefix: &'a str, host: &'a str) -> impl Iterator<Item = (&'a str, Address)> {
    let info = node.info();
    info.numbered(prefix).filter_map(move |(_, field)| {
        Some((
            info.part(field, "id"),
            Address { host: info.part(field, host).into(), port: info.part(field, "port").parse().ok()? },
        ))
    })
}

/// An entry in the list of voters.
pub struct Voter {
    pub address: Address,
    /// The server with this voter ID answers. A server that has lost its disk has a new ID.
    pub is_running: bool,
    /// That server has also caught up.
    pub is_ready: bool,
}

/// What the servers have reported.
#[derive(Clone)]
pub struct View {
    pub topology: Topology,
    /// The group's ID, unless no server has a group.
    pub id: Option<String>,
    /// For each node, whether it belongs to another group.
    pub strangers: Vec<bool>,
    /// The index of the server that says it leads the group.
    pub leader: Option<usize>,
    /// The machines that the admin folder lists.
    pub listed: Vec<Address>,
    /// The commit offset when the command began. A replica that lacks it has not caught up.
    pub first_commit: u64,
}

impl View {
    pub fn node(&self, address: &Address) -> Option<&Node> {
        self.topology.find(address).map(|at| &self.topology.nodes[at])
    }

    /// A field of a machine's `INFO`. Empty if the machine does not answer.
    pub fn field(&self, address: &Address, name: &str) -> &str {
        self.node(address).map_or("", |node| node.field(name))
    }

    /// The servers that answer and have joined the group.
    pub fn members(&self) -> impl Iterator<Item = &Node> {
        self.topology.nodes.iter().filter(|node| self.id.is_some() && group_id(node) == self.id.as_deref())
    }

    /// The primary, if it can commit a record. A primary that has lost its majority still reports `leading` for a few seconds.
    pub fn primary(&self) -> Option<&Node> {
        let leader = &self.topology.nodes[self.leader?];
        // `quorum_voters_up` leaves out the voters with full disks, which still commit records.
        let is_full_voter = |node: &&Node| {
            let is_linked = node.address == leader.address || node.field("master_link_status") == "up";
            is_linked && node.field("quorum_is_voter") == "1" && node.field("aof_last_write_status") == "err"
        };
        let full =
            if leader.field("quorum_can_store") == "0" { self.members().filter(is_full_voter).count() } else { 0 };
        (2 * (number(leader, "quorum_voters_up") + full as u64) > number(leader, "quorum_voters")).then_some(leader)
    }

    pub fn is_primary(&self, address: &Address) -> bool {
        self.primary().is_some() && self.topology.find(address) == self.leader
    }

    /// The server with the newest record of the group.
    fn best_informed(&self) -> Option<&Node> {
        let newest =
            || self.members().max_by_key(|node| (number(node, "quorum_epoch"), number(node, "master_repl_offset")));
        self.primary().or_else(newest)
    }

    pub fn voters(&self) -> Vec<Voter> {
        let voter = |(id, listed): (&str, Address)| match self.members().find(|node| node.field("quorum_id") == id) {
            Some(node) => Voter {
                address: self.announced(&node.address),
                is_running: true,
                is_ready: self.is_ready(&node.address),
            },
            None => Voter { address: listed, is_running: false, is_ready: false },
        };
        self.best_informed()
            .into_iter()
            .flat_map(|node| addresses_in(node, "quorum_voter", "host"))
            .map(voter)
            .collect()
    }

    /// Whether the server that runs at this address is a voter.
    pub fn votes(&self, address: &Address) -> bool {
        let address = self.announced(address);
        self.voters().iter().any(|voter| voter.is_running && voter.address == address)
    }

    /// The machines that `QUORUM REMOVE` keeps out.
    pub fn removed(&self) -> Vec<Address> {
        let entries = self.best_informed().into_iter().flat_map(|node| addresses_in(node, "quorum_removed", "host"));
        entries.map(|(_, address)| address).collect()
    }

    /// Whether there is a primary whose last change of the voters is committed. Earlier releases do not report that.
    pub fn is_settled(&self) -> bool {
        self.primary().is_some_and(|primary| primary.field("quorum_settled") != "0")
    }

    /// The address by which the group knows a machine, which may have several.
    pub fn announced(&self, address: &Address) -> Address {
        let (Some(informed), Some(at)) = (self.best_informed(), self.topology.find(address)) else {
            return address.clone();
        };
        let lists = [("quorum_voter", "host"), ("slave", "ip"), ("site_member", "host"), ("quorum_removed", "host")];
        let mut named = lists.into_iter().flat_map(|(prefix, host)| addresses_in(informed, prefix, host));
        let found = named.find(|(_, named)| self.topology.find(named) == Some(at));
        found.map_or_else(|| self.topology.nodes[at].address.clone(), |(_, address)| address)
    }

    /// The group's machines, running or not: those of the admin folder first, and none that was removed.
    pub fn machines(&self) -> Vec<Address> {
        let members = self.members().map(|node| node.address.clone());
        let voters = self.voters().into_iter().map(|voter| voter.address);
        let (mut machines, removed) = (Vec::new(), self.removed());
        let residents = self.residents().into_iter().map(|(_, address)| address);
        for address in self.listed.iter().cloned().chain(voters).chain(members).chain(residents) {
            let address = self.announced(&address);
            if !machines.contains(&address) && !removed.contains(&address) {
                machines.push(address);
            }
        }
        machines
    }

    /// The members that the newest record lists with their sites. A group in one site has none.
    pub fn residents(&self) -> Vec<(&str, Address)> {
        let Some(node) = self.best_informed() else { return Vec::new() };
        let sites = node.info().numbered("site_member").map(|(_, field)| node.info().part(field, "site"));
        sites.zip(addresses_in(node, "site_member", "host").map(|(_, address)| address)).collect()
    }

    /// The site that has the voters, or is about to get them.
    pub fn active_site(&self) -> &str {
        let Some(node) = self.best_informed() else { return base::site::DEFAULT };
        Some(node.field("site_active")).filter(|site| !site.is_empty()).unwrap_or(site_of(node))
    }

    /// A machine's site. One that is down and in no record counts as in the active site.
    pub fn site(&self, address: &Address) -> &str {
        let address = self.announced(address);
        let listed = || self.residents().into_iter().find(|(_, listed)| *listed == address).map(|(site, _)| site);
        let own = self.node(&address).filter(|node| node.report.is_ok()).map(site_of);
        own.or_else(listed).unwrap_or(self.active_site())
    }

    /// The group's machines in one site.
    pub fn machines_in(&self, site: &str) -> Vec<Address> {
        self.machines().into_iter().filter(|address| self.site(address) == site).collect()
    }

    /// Whether a machine is outside the active site, and so takes neither a place among the voters nor the primary's role.
    pub fn is_standby(&self, address: &Address) -> bool {
        self.site(address) != self.active_site()
    }

    /// The machine among `candidates` that the operator means. The port may be left out if the host has only one machine.
    pub fn choose(&self, host: &str, candidates: &[Address]) -> Result<Address, String> {
        let machine: Machine = host.parse().map_err(|error| format!("'{}' is no machine: {error}", as_line(host)))?;
        let typed = self.announced(&address_of(&machine));
        let has_host = |address: &&Address| address.host.eq_ignore_ascii_case(&typed.host);
        let mut on_host: Vec<&Address> = candidates.iter().filter(has_host).collect();
        on_host.sort();
        on_host.dedup();
        match (on_host.iter().find(|address| address.port == typed.port), &on_host[..]) {
            (Some(address), _) => Ok((*address).clone()),
            (None, [only]) if !host.ends_with(&format!(":{}", machine.port())) => Ok((*only).clone()),
            (None, _) if self.removed().contains(&typed) => {
                Err(format!("{machine} has been removed. To bring it back: rekindle group add {machine}"))
            }
            (None, _) => Err(format!(
                "{machine} is no machine of the group, which has {}",
                list(self.machines().iter().map(name))
            )),
        }
    }

    /// Whether the machine replicates from another replica of the group. The primary makes no voter of such a machine.
    pub fn is_chained(&self, address: &Address) -> bool {
        let link = self.node(address).and_then(|node| node.link).filter(|link| link.state == LinkState::Up);
        let source = link.map(|link| &self.topology.nodes[link.primary]);
        source.is_some_and(|source| source.role == Role::Replica && group_id(source) == self.id.as_deref())
    }

    /// Whether the primary could make a voter of this machine now.
    pub fn is_spare(&self, address: &Address) -> bool {
        self.is_ready(address) && !self.votes(address) && !self.is_chained(address) && !self.is_standby(address)
    }

    pub fn is_ready(&self, address: &Address) -> bool {
        self.state(address) == State::Ready
    }

    pub fn state(&self, address: &Address) -> State {
        let Some(at) = self.topology.find(address) else { return State::Down(Failure::NotAsked) };
        let node = &self.topology.nodes[at];
        let may_be_chained = node.field("quorum_is_voter") == "0" && self.is_chained(address);
        let link = node.link.filter(|link| may_be_chained || self.leader.is_none_or(|leader| link.primary == leader));
        let loaded = number(node, "loading_loaded_bytes");
        if let Err(failure) = &node.report {
            State::Down(failure.clone())
        } else if self.strangers[at] {
            State::Stranger
        } else if !node.field("shutdown_in_milliseconds").is_empty() {
            State::Stopping
        } else if node.field("master_sync_in_progress") == "1"
            || link.is_some_and(|link| link.state == LinkState::Syncing)
        {
            State::Syncing(number(node, "master_sync_read_bytes").saturating_add(loaded))
        } else if node.field("loading") == "1" {
            State::Loading(loaded)
        } else if self.leader == Some(at) {
            State::Ready
        } else if let Some(link) = link.filter(|_| node.field("master_link_status") == "up") {
            let offset = number(node, "slave_repl_offset");
            let is_member = group_id(node) == self.id.as_deref() && node.field("quorum_state") == "following";
            let is_current = offset >= self.first_commit && link.lag_ms.is_some_and(|lag_ms| lag_ms <= LAG_MS_MAX);
            let can_store = node.field("aof_last_write_status") != "err" && node.field("quorum_disk_hangs") != "1";
            match (is_member && can_store, is_current) {
                (true, true) if self.leader.is_some() => State::Ready,
                (true, _) => State::Behind(offset),
                // More data does not help this server, so its offset is no progress.
                (false, _) => State::Unfit,
            }
        } else {
            State::Unlinked(node.link.map(|link| self.topology.nodes[link.primary].address.clone()))
        }
    }
}
