//! Why a command of `rekindle group` has not done its job.

use super::pending::Pending;
use super::shard_error::ShardError;
use super::words::{describe, name, names};
use crate::init;
use crate::wording::{count, list};
use base::machine::Machine;
use base::rights::Role;
use base::shard::ShardNumber;
use base::text::as_line;
use client::Refusal;
use client::admin_folder::{FolderError, Problem, VARIABLE};
use client::group::{SeveralGroups, Stage};
use client::listing::Address;
use client::server::Ailment;
use client::topology::DiscoveryError;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

/// Why a command has not done its job.
#[derive(Debug)]
pub enum Error {
    // The group cannot be found.
    /// Nothing names a group to show, and this machine has no server's folder.
    NothingToShow,
    /// The folder of this machine's server cannot be used.
    ServerFolder(FolderError),
    /// The first argument is no command, and no host has that name.
    UnknownWord {
        word: String,
        lookup: client::Unreached,
        nearest: Option<String>,
    },
    /// `REKINDLE_GROUP` is not set. `takes_member` says whether `--member` would do instead.
    NoAdminFolder {
        takes_member: bool,
    },
    /// The operator's input or a folder is wrong, or a folder cannot be written.
    Init(init::Error),
    /// The options for the login and TLS are wrong, in the words that all tools share.
    Access(client::AccessError),
    /// The file of `--pass-file` cannot be read.
    PasswordFile(PathBuf, io::Error),
    EmptyMember,
    CertificatesWithoutTls,
    Discovery(DiscoveryError),
    Cluster,
    NotFounded(String),
    SeveralGroups(SeveralGroups),

    // Any command.
    /// A condition has stayed unmet. `stalled` is the time without progress, if the command had begun its work.
    Unmet {
        pending: Pending,
        stalled: Option<Duration>,
        advice: String,
    },
    /// The user may not run a command on this machine.
    Denied(Address, Refusal),
    /// A machine has given an answer that cannot be read, about this subject.
    Unreadable(Address, &'static str),
    /// A machine runs an earlier release, which has this shortcoming.
    TooOld(Address, &'static str),
    Unknown {
        machine: Machine,
        known: Vec<Address>,
    },
    Removed(Machine),
    Misplaced(Address, Misplacement),
    Output(io::Error),
    /// The command has failed in this shard.
    InShard(ShardNumber, Box<Self>),
    Shards(ShardError),

    // `found`
    FoundedAlready {
        name: String,
        holders: Vec<Address>,
        has_primary: bool,
    },
    SeveralHaveKeys(Vec<Address>),
    /// The group exists, and these users have passwords that the admin folder does not.
    OtherPasswords(Vec<Role>),

    // `add`
    BadSite(String),
    /// The group has several sites, of which this one is active, and the operator has named none.
    SiteNeeded(String),
    VotesInOtherSite(Address, String),
    InOtherSite {
        machine: Address,
        site: String,
        wanted: String,
    },
    InOtherZone(Machine, String),
    Stranger(Address),
    CannotVote(Address),
    HasKeys(Address, u64),

    // `remove`
    /// The machine may be a spare that is down, which the group has forgotten.
    MaybeForgotten(Box<Self>),

    // `failover`, `restart` and `switch`
    IsStandby(Address, String),
    HandoverFails(Address, usize),
    /// This machine would hand the role over again at once.
    Unfit(Address, Ailment),
    /// This machine has taken over, and is no longer the primary.
    RoleLost(Address),
    /// A restart of this machine would stop the group, and this command adds another.
    TooFewVoters(Address, String),
    /// The certificate files of this machine cannot be used, for this reason.
    WouldNotStart(Address, String),
    NoSuchSite(String, Vec<String>),
    /// The primary has called the switch off, for this reason.
    CalledOff(String),

    // `recover`
    /// The operator has to choose among these running machines.
    SurvivorNeeded(Vec<Address>),
    SurvivorLacksData {
        survivor: Address,
        better: Address,
    },
    SiteNotLost {
        site: String,
        primary: Address,
    },
    NotConfirmed,
    ChangedMeanwhile,
}

/// How a server fails to run from its machine's folder.
#[derive(Debug)]
pub enum Misplacement {
    /// The server has no commit quorum, so it runs from no folder of `init`.
    NoFolder,
    /// The server runs from the folder of this other machine.
    FolderOf(String),
}

impl From<init::Error> for Error {
    fn from(error: init::Error) -> Self {
        Self::Init(error)
    }
}

impl From<ShardError> for Error {
    fn from(error: ShardError) -> Self {
        Self::Shards(error)
    }
}

impl From<FolderError> for Error {
    fn from(error: FolderError) -> Self {
        Self::Init(error.into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NothingToShow => write!(
                f,
                "set {VARIABLE} to the admin directory that rekindle init has written, or give a member's HOST:PORT"
            ),
            Self::ServerFolder(error) if matches!(error.problem, Problem::Unreadable(_)) => {
                write!(f, "{error}. Run this as root or as the server's user, or {}", Self::NothingToShow)
            }
            Self::ServerFolder(error) => write!(f, "{error}. To do without that file, {}", Self::NothingToShow),
            Self::UnknownWord { word, nearest: Some(command), .. } => {
                write!(f, "'{word}' is not a command. Did you mean '{command}'?")
            }
            Self::UnknownWord { word, lookup, nearest: None } => {
                write!(f, "'{word}' is neither a command nor a known host ({lookup}). Try: rekindle help group")
            }
            Self::NoAdminFolder { takes_member } => {
                let otherwise = if *takes_member { ", or give a member's address with --member" } else { "" };
                write!(f, "set {VARIABLE} to the admin directory that rekindle init has written, such as shop/admin{otherwise}")
            }
            Self::Init(error) => error.fmt(f),
            Self::Access(error) => error.fmt(f),
            Self::PasswordFile(path, error) => {
                write!(f, "cannot read the password in {}: {}", path.display(), client::reason(error))
            }
            Self::EmptyMember => f.write_str("--member needs HOST:PORT"),
            Self::CertificatesWithoutTls => {
                f.write_str("--cacert, --cert and --key need --tls: without it the password would be sent in the clear")
            }
            Self::Discovery(error) => error.fmt(f),
            Self::Cluster => f.write_str("these servers are a cluster. Use rekindle cli --cluster for it. If it is from rekindle init, use its \
                 present admin directory, without --member; rekindle group convert updates one from before a conversion"),
            Self::NotFounded(name) => write!(f, "{name} is not founded yet. Run rekindle group found"),
            Self::SeveralGroups(SeveralGroups(claims)) => write!(
                f,
                "the machines belong to different groups: {}. Stop the servers that do not belong here",
                list(claims.iter().map(|(machine, id)| format!("{} is in {}", name(machine), as_line(id))))
            ),
            Self::Unmet { pending, stalled, advice } => {
                if let Some(time) = stalled {
                    write!(f, "no progress for {} s: ", time.as_secs())?;
                }
                let stop = if pending.text().ends_with('?') { "" } else { "." };
                let slow = if pending.awaited().is_empty() { "" } else { "If the servers are only slow, raise --timeout. " };
                f.write_str(format!("{}{stop}\n{slow}{advice}", pending.text()).trim_end())
            }
            Self::Denied(machine, refusal) => write!(f, "on {}, {refusal}", name(machine)),
            Self::Unreadable(machine, subject) => write!(f, "{} does not tell {subject}", name(machine)),
            Self::TooOld(machine, lack) => {
                write!(f, "{} runs a release that {lack}. Upgrade all servers first", name(machine))
            }
            Self::Unknown { machine, known } => {
                write!(f, "{machine} is no machine of the group, which has {}", names(known))
            }
            Self::Removed(machine) => {
                write!(f, "{machine} has been removed. To bring it back: rekindle group add {machine}")
            }
            Self::Misplaced(machine, Misplacement::NoFolder) => write!(
                f,
                "the server on {} does not run from its directory, or is too old: it has no commit quorum. \
                 Start it with that directory's rekindle.conf",
                name(machine)
            ),
            Self::Misplaced(machine, Misplacement::FolderOf(owner)) => write!(
                f,
                "the server at {0} runs from the directory of {1}. \
                 Copy the directory of {0} there, or check that {0} and {1} are different machines",
                name(machine),
                as_line(owner)
            ),
            Self::InShard(shard, error) => write!(f, "in shard {shard}, {error}"),
            Self::Shards(error) => error.fmt(f),
            Self::Output(error) => write!(f, "cannot print: {error}"),
            Self::FoundedAlready { name, holders, has_primary } => {
                let data = if holders.is_empty() { String::new() } else { format!(", and has data on {}", names(holders)) };
                let next = if *has_primary {
                    "A machine that has lost its disk joins by itself, and a new one with rekindle group add HOST"
                } else {
                    "It has no primary: rekindle group shows why, and rekindle group recover HOST continues without a majority"
                };
                write!(f, "{name} is founded already{data}. Nothing was changed.\n{next}.")
            }
            Self::SeveralHaveKeys(machines) => write!(
                f,
                "{} have keys already, and a group can begin with the data of only one. Nothing was changed.\n\
                 Stop the others, empty their data directories, and start them again.",
                names(machines)
            ),
            Self::OtherPasswords(roles) => write!(
                f,
                "these servers have a group already, and other passwords than this directory's still work for {}. Nothing was changed.\n\
                 New directories replace no password, and rekindle group names the command that does. docs/reference/admin-folder.md has the steps for a lost or leaked admin directory.",
                list(roles.iter().map(|role| role.user()))
            ),
            Self::BadSite(site) => write!(f, "'{}' cannot be a site: a name has {}", as_line(site), base::site::FORM),
            Self::SiteNeeded(active) => {
                write!(f, "the group has several sites. Name one with --site; {} is active", as_line(active))
            }
            Self::VotesInOtherSite(machine, site) => {
                write!(f, "{} is a voter in the site {}", name(machine), as_line(site))
            }
            Self::InOtherSite { machine, site, wanted } => write!(
                f,
                "the server on {} is in the site {}, and not in {wanted}. \
                 Put `site {wanted}` in its configuration file, and restart it",
                name(machine),
                as_line(site)
            ),
            Self::InOtherZone(machine, zone) => write!(
                f,
                "the server on {machine} is not in the zone {zone}. \
                 Put `availability-zone {zone}` in its configuration file, and restart it"
            ),
            Self::Stranger(machine) => f.write_str(&describe(machine, &Stage::Stranger)),
            Self::CannotVote(machine) => {
                write!(f, "the server on {} cannot vote: it is no Rekindle server with a commit quorum", name(machine))
            }
            Self::HasKeys(machine, keys) => write!(
                f,
                "{} has {} of its own, which it would lose by joining. Stop its server, empty its data directory, and start it again",
                name(machine),
                count(*keys as usize, "key")
            ),
            Self::MaybeForgotten(error) => {
                write!(f, "{error}.\nIf it is a spare that is down, add --unknown to keep it out.")
            }
            Self::IsStandby(machine, site) => write!(
                f,
                "{} is in the standby site {1}. To move the whole group there: rekindle group switch {1}",
                name(machine),
                as_line(site)
            ),
            Self::HandoverFails(machine, attempts) => write!(
                f,
                "{} has tried {attempts} times to hand over, and is still the primary. Its log has the reason",
                name(machine)
            ),
            Self::Unfit(machine, ailment) => write!(
                f,
                "{} is unfit to be the primary, since {}. It would hand over again at once. Nothing was changed",
                name(machine),
                ailment.words()
            ),
            Self::RoleLost(machine) => {
                write!(f, "{} has taken over, but has lost the role again. Its log has the reason", name(machine))
            }
            Self::TooFewVoters(machine, add) => write!(
                f,
                "a restart of {} would stop the group, which has fewer than three voters. First: {add}",
                name(machine)
            ),
            Self::WouldNotStart(machine, why) => write!(
                f,
                "{} would not come back, so it was not stopped: {}. Copy the right files there first",
                name(machine),
                as_line(why)
            ),
            Self::NoSuchSite(site, sites) => write!(
                f,
                "no machine is in the site '{}'. The group has {}. To add a site: rekindle group add --site NAME HOST HOST HOST",
                as_line(site),
                list(sites.iter().map(|site| as_line(site)))
            ),
            Self::CalledOff(why) => write!(
                f,
                "the group has called the switch off, and stays in its site: {}. No write was lost. \
                 A switch puts a copy of the writes on the link for each machine, so repeat it when less is written",
                as_line(why)
            ),
            Self::SurvivorNeeded(running) => write!(
                f,
                "name the machine to continue on: rekindle group recover HOST. These are running: {}",
                names(running)
            ),
            Self::SurvivorLacksData { survivor, better } => write!(
                f,
                "{} does not have the group's data, but {1} has. Run: rekindle group recover {1}",
                name(survivor),
                name(better)
            ),
            Self::SiteNotLost { site, primary } => write!(
                f,
                "{0} was not promoted, because {1} is the primary and has a majority. \
                 To move without a loss: rekindle group switch {0}",
                as_line(site),
                name(primary)
            ),
            Self::NotConfirmed => f.write_str("not confirmed, so nothing was changed. In a script, add --yes"),
            Self::ChangedMeanwhile => f.write_str(
                "a server has started or stopped meanwhile. Nothing was changed. Repeat the command to see the new state",
            ),
        }
    }
}

impl std::error::Error for Error {}
