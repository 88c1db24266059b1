//! Splits a command into one part for each shard that it concerns. A group without shards is one part.

use super::remote::{self, ReachOptions, Remote, Timeout};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::silence;
use crate::group::decisions::words::machine_of;
use crate::init::conversion::{self, first_shard, is_converted};
use crate::init::{self, folders, machines, updates};
use base::machine::Machine;
use base::shard::ShardNumber;
use client::AdminFolder;
use client::access::Access;
use client::admin_folder::{GroupFile, address_of};
use client::group::{Named, Tracker, is_forgotten, with_running_shards};
use client::listed_quorum::ListedQuorum;
use client::shard_line::{BadShard, ShardLine};
use client::topology::Topology;
use std::collections::BTreeMap;
use std::time::Duration;

/// The options of a command that works by machine.
#[derive(clap::Args, Debug)]
pub struct Scope {
    /// In a group with shards, only these. The default is each shard of the named machines.
    #[arg(long, value_name = "N,…", value_delimiter = ',')]
    shard: Vec<ShardNumber>,
    #[command(flatten)]
    reach: ReachOptions,
}

/// Whether a command's hosts are in the group, joining it, or leaving it.
#[derive(Clone, Copy, Debug)]
pub enum HostKind<'a> {
    Members,
    /// They may be new, and then get the shards of `--shard` or of the machine `like`.
    Joining {
        like: Option<&'a str>,
    },
    /// They may have left already.
    Leaving {
        may_be_unknown: bool,
    },
}

/// The work of a command in one commit quorum.
pub struct Part {
    pub remote: Remote,
    /// The servers that the command's hosts stand for here, each by its position among those hosts.
    pub named: BTreeMap<usize, String>,
}

/// The commit quorums of an admin folder, as they were when the command began.
pub struct Deployment {
    pub admin: AdminFolder,
    /// The folder's file, with the shards and the machines of the running cluster.
    pub file: GroupFile,
    whole: Remote,
}

impl Deployment {
    pub fn open(admin: AdminFolder, access: &Access, patience: Duration) -> Result<Self, Error> {
        let whole = Remote::of_folder(admin.clone(), access, patience)?;
        if !admin.file().has_shards() {
            return Ok(Self { file: admin.file().clone(), admin, whole });
        }

        let topology = whole.hear_out(|topology| silence::of_unseen_shards(admin.file(), topology));
        let file = without_begun_shards(present_file(admin.file(), &topology)?, &topology);
        Ok(Self { admin, file, whole })
    }

    /// Like [`Self::open`], for a command that needs shards.
    pub fn with_shards(admin: AdminFolder, access: &Access, patience: Duration) -> Result<Self, Error> {
        let admin = update_old_copy(admin, access, patience)?;
        if admin.file().has_shards() { Self::open(admin, access, patience) } else { Err(ShardError::NoShards.into()) }
    }

    /// Like [`Self::open`], for a command that adds or removes a shard. Also returns the look that `file` is based on.
    pub fn for_resharding(admin: AdminFolder, timeout: &Timeout) -> Result<(Self, Topology), Error> {
        let mut shards = Self::with_shards(admin, &Access::default(), timeout.for_servers())?;
        folders::check_writable(&shards.admin)?;

        let topology = shards.whole.hear_out(|topology| silence::of_unseen_shards(&shards.file, topology));
        shards.file = present_file(shards.admin.file(), &topology)?;
        Ok((shards, topology))
    }

    /// The [`Remote`] of a commit quorum, which need not be in the file yet.
    pub fn remote(&self, quorum: &ListedQuorum) -> Remote {
        self.whole.of_quorum(quorum)
    }

    /// The [`Remote`] of a shard, which need not be in the file yet.
    pub fn shard(&self, line: &ShardLine) -> Remote {
        self.remote(&ListedQuorum::of_shard(&self.file.name, line))
    }
}

impl Part {
    /// The servers that the command's hosts stand for here.
    pub fn hosts(&self) -> Vec<String> {
        self.named.values().cloned().collect()
    }
}

/// Finds the commit quorums that a command concerns, each of which has been founded.
pub fn open(scope: &Scope, patience: Duration, hosts: &[String], kind: HostKind) -> Result<Vec<Part>, Error> {
    let reach = &scope.reach;
    let needs_shards = !scope.shard.is_empty() || matches!(kind, HostKind::Joining { like: Some(_) });
    let admin = if reach.member.is_some() { None } else { Some(remote::admin_folder(true)?) };

    if !needs_shards && !admin.as_ref().is_some_and(|admin| admin.file().has_shards()) {
        match Remote::open(reach, patience, hosts) {
            Ok(remote) => return Ok(vec![Part { remote, named: hosts.iter().cloned().enumerate().collect() }]),
            // The folder may be a copy from before the conversion.
            Err(Error::Cluster) if admin.is_some() => {}
            Err(error) => return Err(error),
        }
    }

    let shards =
        match Deployment::with_shards(admin.ok_or(ShardError::NoShards)?, &reach.access, reach.patience(patience)) {
            Err(Error::Shards(ShardError::NoShards)) if !needs_shards => return Err(Error::Cluster),
            shards => shards?,
        };
    let has_left = |machine: &Machine| updates::has_left(&shards.admin, machine);

    let mut parts = Vec::new();
    for (number, named) in split(&shards.file, hosts, &scope.shard, kind, has_left)? {
        let mut remote = shards.shard(line_of(&shards.file, number)?);
        remote.within(Remote::require_group)?;
        parts.push(Part { remote, named });
    }
    Ok(parts)
}

/// Brings a copy of the admin folder from before a finished conversion up to date. Any other folder stays as it is.
pub fn update_old_copy(admin: AdminFolder, access: &Access, patience: Duration) -> Result<AdminFolder, Error> {
    if admin.file().has_shards() || admin.file().founded.is_none() {
        return Ok(admin);
    }

    let quorum = ListedQuorum::of_shard(admin.name(), &first_shard(admin.file())?);
    let group = Remote::of_folder(admin.clone(), access, patience)?.of_quorum(&quorum).look()?;
    if !is_converted(&group) {
        return Ok(admin);
    }

    Ok(conversion::catch_up(&admin, &group)?)
}

/// An admin folder's file, with the shards and the machines of the running cluster.
pub fn present_file(listed: &GroupFile, topology: &Topology) -> Result<GroupFile, Error> {
    let mut file = with_running_shards(listed, topology);
    for line in file.shards.clone() {
        let mut tracker = Tracker::new(Named::Listed(ListedQuorum::of_shard(&file.name, &line)));
        let shard = tracker.picture(topology.clone()).map_err(Error::SeveralGroups)?;

        let mut machines = line.machines().to_vec();
        machines.extend(shard.unlisted().iter().filter_map(|server| machine_of(&shard, server)));
        file.set_shard(line.with_machines(machines).map_err(init::Error::from)?);
    }
    Ok(file)
}

/// Leaves out each unfinished shard that the cluster does not know. A colleague may have removed such a shard, so
/// commands must not treat it as lost, or as waiting for `found`.
pub fn without_begun_shards(mut file: GroupFile, topology: &Topology) -> GroupFile {
    if file.founded.is_none() {
        return file;
    }

    for line in file.shards.clone().iter().skip(1) {
        if line.id.is_none() && is_forgotten(line, topology) {
            file.remove_shard(line.number());
        }
    }
    file
}

/// The numbers of a group's shards.
pub fn numbers(file: &GroupFile) -> Vec<ShardNumber> {
    file.shards.iter().map(ShardLine::number).collect()
}

/// The shard that the operator means.
pub fn line_of(file: &GroupFile, number: ShardNumber) -> Result<&ShardLine, ShardError> {
    file.shard(number).ok_or_else(|| ShardError::NoSuchShard(number, numbers(file)))
}

/// The machine that the operator means, with its shards. A server's own port names only its shard. The port may be left
/// out if the host has one machine.
pub fn find(file: &GroupFile, host: &str) -> Result<(Machine, Vec<ShardNumber>), Error> {
    let typed = machines::parse_one(host)?;
    for line in file.shards.iter().skip(1) {
        if let Some(at) = line.servers().iter().position(|server| *server == typed) {
            return Ok((line.machines()[at].clone(), vec![line.number()]));
        }
    }

    let on_host: Vec<&Machine> = file.machines.iter().filter(|machine| machine.host() == typed.host()).collect();
    let machine = match on_host[..] {
        [only] if !host.ends_with(&format!(":{}", typed.port())) => only.clone(),
        _ => typed,
    };
    let shards = file.shards_on(&machine);
    Ok((machine, shards))
}

fn unknown(file: &GroupFile, machine: Machine) -> Error {
    Error::Unknown { machine, known: file.machines.iter().map(address_of).collect() }
}

/// The shards that a command concerns, each with the servers that the hosts stand for. `chosen` is `--shard`.
pub fn split(
    file: &GroupFile,
    hosts: &[String],
    chosen: &[ShardNumber],
    kind: HostKind,
    has_left: impl Fn(&Machine) -> bool,
) -> Result<BTreeMap<ShardNumber, BTreeMap<usize, String>>, Error> {
    for number in chosen {
        line_of(file, *number)?;
    }
    let among_chosen = |mut shards: Vec<ShardNumber>| {
        shards.retain(|number| chosen.is_empty() || chosen.contains(number));
        shards
    };
    if hosts.is_empty() {
        return Ok(among_chosen(numbers(file)).into_iter().map(|number| (number, BTreeMap::new())).collect());
    }

    let mut parts: BTreeMap<ShardNumber, BTreeMap<usize, String>> = BTreeMap::new();
    for (at, host) in hosts.iter().enumerate() {
        let (machine, own) = find(file, host)?;
        let shards = match kind {
            HostKind::Joining { like: Some(model) } => match find(file, model)? {
                (model, shards) if shards.is_empty() => return Err(unknown(file, model)),
                (_, shards) => shards,
            },
            HostKind::Joining { like: None } if !chosen.is_empty() || file.shards.len() == 1 => numbers(file),
            HostKind::Joining { like: None } if own.is_empty() => return Err(ShardError::ShardsNeeded(machine).into()),
            HostKind::Leaving { may_be_unknown: true } => numbers(file),
            HostKind::Leaving { .. } if has_left(&machine) => own,
            HostKind::Members | HostKind::Leaving { .. } if own.is_empty() => return Err(unknown(file, machine)),
            HostKind::Members if !chosen.iter().all(|number| own.contains(number)) => {
                return Err(ShardError::NotInShards(machine).into());
            }
            HostKind::Members | HostKind::Leaving { .. } | HostKind::Joining { like: None } => own,
        };

        for number in among_chosen(shards) {
            let too_high = || init::Error::from(BadShard::PortTooHigh(number, machine.clone()));
            let server = number.server_on(&machine).ok_or_else(too_high)?;
            parts.entry(number).or_default().insert(at, address_of(&server).bracketed());
        }
    }
    Ok(parts)
}
