//! The one verdict on a group's health, which `rekindle group`, `doctor`, `top` and the page all show. This module has no I/O.
//!
//! The verdict rests on a [`Topology`], and on the admin folder where a tool has one ([`SetUp`]). It describes the group's present
//! state. `doctor` adds further findings about options and users. Each check has a row in docs/reference/monitoring.md.
//!
//! Texts quote other machines: escape them for the place where they are shown.

mod capacity;
mod cluster;
mod cure;
mod findings;
mod logins;
mod machines;
mod nodes;
mod outsiders;
mod pods;
mod quorum;
mod replication;
mod scripts;
mod sentinels;
mod server;
mod set_up;
mod settings;
mod shard_advice;
mod shard_users;
mod shards;
mod sharing;
mod sites;

pub use cluster::slot_ranges;
pub use cure::Cure;
pub use findings::{Finding, Findings, Severity};
pub use nodes::{login_cure, report_unexamined};
pub use pods::{Release, advise_for_pods};
pub use replication::LAG_S;
pub use scripts::script_cure;
pub use sentinels::needed_sentinels;
pub use server::archive_lag_in_words;
pub use set_up::SetUp;
pub use settings::{how_to_keep, how_to_set};
pub use shard_advice::advise_for_shards;
pub use shard_users::ShardUsers;
pub use sites::DisasterCost;

use crate::group::Picture;
use crate::listing::Address;
use crate::server::ArchiveLag;
use crate::topology::{Drift, Node, Topology};
use base::machine::Machine;
use std::collections::BTreeMap;

/// How well a group is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Nothing but notes was found.
    Healthy,
    /// No fault was found, but some nodes could not be examined.
    PartlyKnown,
    /// The worst finding is a warning.
    Degraded,
    /// The worst finding is critical.
    Critical,
}

impl Level {
    /// The level as a word, for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::PartlyKnown => "partly-known",
            Self::Degraded => "degraded",
            Self::Critical => "critical",
        }
    }

    /// The exit status of a tool, as monitoring plugins define it.
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::PartlyKnown | Self::Degraded => 1,
            Self::Critical => 2,
        }
    }
}

/// The verdict on a group or a cluster.
#[derive(Clone, Debug)]
pub struct Health {
    /// The group's `group-name`, or its name among sentinels.
    pub name: Option<String>,
    /// How well the group is.
    pub level: Level,
    /// The worst fault in a few words, such as `1 node down`, or else the level in words.
    pub summary: String,
    /// How many more machines a commit quorum can lose and still serve. In a cluster that is the lowest number among the
    /// shards. `None` without a commit quorum that has a primary, or if a shard has no commit quorum.
    pub survivable_losses: Option<u64>,
    /// The greatest lag of an archive, if there is an archive.
    pub archive: Option<ArchiveLag>,
    /// What the loss of the active site would cost, if there is a standby site and a primary.
    pub disaster_cost: Option<DisasterCost>,
    /// The findings, the most urgent first.
    pub findings: Vec<Finding>,
    /// What the operator has traded away by options, in sentences.
    weaker_promises: Vec<&'static str>,
    survives_zone_loss: bool,
    is_cluster: bool,
    /// A whole cluster runs at one loopback address, so it has no machine to lose.
    counts_servers: bool,
}

impl Health {
    /// Judges a group by the answers of its servers alone.
    pub fn of(topology: &Topology) -> Self {
        Self::against(topology, &SetUp::default())
    }

    /// Judges a group, and compares it with its set-up.
    pub fn against(topology: &Topology, set_up: &SetUp) -> Self {
        Self::with_drifts(topology, set_up, &topology.drifts())
    }

    /// Judges a group, with `drifts` (differences in shared users and options) that the caller has confirmed by asking twice.
    pub fn with_drifts(topology: &Topology, set_up: &SetUp, drifts: &[(usize, Drift)]) -> Self {
        // Causes come before their effects, because the first finding of the highest severity gives the summary.
        let (groups, mut found) = (Picture::all_in(topology), Findings::default());
        nodes::misplaced_folders(topology, &mut found);
        scripts::examine(topology, &mut found);
        quorum::missing_rights(topology, &mut found);
        if let Some(shards) = shards::Shards::of(topology, set_up.folder.as_ref()) {
            shards.examine(&mut found);
        }
        quorum::missing_primaries(topology, &groups, &mut found);
        cluster::examine(topology, &mut found);
        nodes::failures(topology, &groups, &mut found);
        outsiders::examine(topology, &groups, &mut found);
        nodes::loading(topology, &mut found);
        groups.iter().for_each(|group| quorum::examine_leader(group, &mut found));
        let disaster_cost = groups.iter().find_map(|group| sites::examine(group, &mut found));
        replication::examine(topology, &mut found);
        server::examine(topology, &mut found);
        sentinels::examine(topology, &mut found);
        sharing::examine(topology, drifts, &mut found);
        shard_users::examine(topology, &set_up.shard_users, &mut found);
        logins::examine(topology, &mut found);
        machines::examine(topology, &groups, &mut found);
        let weaker_promises = settings::examine(topology, &mut found);
        set_up::examine(topology, &groups, set_up, &mut found);

        // The other rules would take the fields that an old release lacks for faults.
        let mut findings = nodes::old_releases(topology).unwrap_or(found).into_sorted();
        advise_for_pods(topology, &mut findings);
        advise_for_shards(topology, set_up.folder.as_ref(), &mut findings);
        let fault = findings.iter().find_map(|finding| Some((finding.severity, finding.summary.clone()?)));
        let (level, summary) = match fault {
            Some((Severity::Critical, summary)) => (Level::Critical, summary),
            Some((Severity::Warning | Severity::Note, summary)) => (Level::Degraded, summary),
            None if findings.iter().all(|finding| finding.severity == Severity::Note) => {
                (Level::Healthy, "Healthy".into())
            }
            None => (Level::PartlyKnown, "Partly known".into()),
        };
        let group_name = topology.servers().find_map(|seen| seen.server.group_name.as_deref());
        Self {
            name: topology.name.as_deref().or(group_name).map(|name| format!("{name:.100}")),
            level,
            summary,
            survivable_losses: machines::survivable_losses(topology, &groups),
            archive: archive_lag(topology),
            disaster_cost,
            findings,
            weaker_promises,
            survives_zone_loss: quorum::survives_zone_loss(&groups),
            is_cluster: topology.is_cluster(),
            counts_servers: topology.is_cluster() && machines::is_trial(topology, &groups),
        }
    }

    /// The [`state`](Self::state), the weaker promises, what a disaster would cost, and how far the archive is behind.
    pub fn headline(&self) -> String {
        let mut sentences = vec![self.state()];
        sentences.extend(self.weaker_promises.iter().copied().map(String::from));
        sentences.extend(self.disaster_cost.map(DisasterCost::sentence));
        sentences.extend(self.archive.map(|lag| format!("The archive is {:.1} s behind.", lag.ms as f64 / 1000.0)));
        sentences.join(" ")
    }

    /// The verdict in sentences, such as `shop is healthy, and survives the loss of 1 machine.`
    pub fn state(&self) -> String {
        let name = self.name.as_deref().unwrap_or(if self.is_cluster { "The cluster" } else { "The group" });
        let mut rest = self.summary.chars();
        let fault: String = rest.next().iter().flat_map(|first| first.to_lowercase()).chain(rest).collect();
        let mut text = match self.level {
            Level::Healthy => format!("{name} is healthy"),
            Level::PartlyKnown => format!("{name} is only partly known"),
            Level::Degraded => format!("{name} is degraded: {fault}"),
            Level::Critical => format!("{name} is in a critical state: {fault}"),
        };
        let or_zone = if self.survives_zone_loss { " or any one zone" } else { "" };
        let unit = if self.counts_servers { "server" } else { "machine" };
        let machines = |count| counted(count, unit, &format!("{unit}s")) + or_zone;
        text += &match (self.survivable_losses, self.level) {
            (None, _) | (Some(1..), Level::Critical) => ".".into(),
            (Some(0), _) => ". The next failure could stop it.".into(),
            (Some(count), Level::Healthy | Level::PartlyKnown) => {
                format!(", and survives the loss of {}.", machines(count))
            }
            (Some(count), Level::Degraded) => format!(". It still survives the loss of {}.", machines(count)),
        };
        text
    }
}

/// In a cluster, one shard's lag says nothing about the archive while another shard's is unknown.
fn archive_lag(topology: &Topology) -> Option<ArchiveLag> {
    if topology.slot_owners().filter(|seen| seen.server.archive.is_some()).count() < topology.shards.len() {
        return None;
    }
    topology.servers().filter_map(|seen| seen.server.archive).max_by_key(|lag| lag.ms)
}

/// A node's address in the form that the commands of `rekindle group` accept.
pub fn machine_name(node: &Node) -> String {
    name_of(&node.address)
}

/// An address as the operator writes it: without the default port.
pub fn name_of(address: &Address) -> String {
    match Machine::new(&address.host, address.port) {
        Ok(machine) => machine.to_string(),
        Err(_) => base::text::as_line(&address.bracketed()).into_owned(),
    }
}

/// The machine of a commit quorum's server, as the commands of `rekindle group` accept it.
fn machine_in(group: &Picture, server: &Address) -> String {
    let machine = || group.shard()?.machine_of(&Machine::new(&server.host, server.port).ok()?);
    machine().map_or_else(|| name_of(server), |machine| machine.to_string())
}

/// Whether a server has the option `group`, so that the group is managed with `rekindle init` and `rekindle group`.
fn is_managed(topology: &Topology) -> bool {
    topology.servers().any(|seen| seen.server.machine.is_some())
}

/// The command that adds a machine to this group.
fn add_command(topology: &Topology) -> String {
    let has_zones = topology.servers().any(|seen| seen.server.zone.is_some());
    let site = if topology.servers().any(|seen| seen.server.site.is_some()) { " --site SITE" } else { "" };
    format!("rekindle group add NEW-HOST{site}{}", if has_zones { " --zones ZONE" } else { "" })
}

/// A count with its noun.
pub fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// If the nodes do not all have the same value, returns the nodes and words such as `1 on a:1 and 2 more; 2 on b:1`.
pub fn disagreement(topology: &Topology, values: Vec<(usize, String)>) -> Option<(Vec<usize>, String)> {
    let nodes = values.iter().map(|(at, _)| *at).collect();
    let mut holders: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (at, value) in values {
        holders.entry(value).or_default().push(at);
    }
    let words = |(value, nodes): (&String, &Vec<usize>)| {
        let more = if nodes.len() > 1 { format!(" and {} more", nodes.len() - 1) } else { String::new() };
        let first = topology.nodes[nodes[0]].address.bracketed();
        format!("{:.300} on {first}{more}", if value.is_empty() { "\"\"" } else { value })
    };
    (holders.len() > 1).then(|| (nodes, holders.iter().map(words).collect::<Vec<_>>().join("; ")))
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod shard_tests;
#[cfg(test)]
mod tests;
