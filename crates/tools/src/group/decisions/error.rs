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
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// Why a command has not done its job.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    // The group cannot be found.
    /// Nothing names a group to show, and this machine has no server's folder.
    #[error("set {VARIABLE} to the admin directory that rekindle init has written, or give a member's HOST:PORT")]
    NothingToShow,
    /// The folder of this machine's server cannot be used.
    #[error("{}. {} {}", .0, without_server_folder(.0), Self::NothingToShow)]
    ServerFolder(FolderError),
    /// The first argument is no command, and no host has that name.
    #[error("'{word}' is neither a command nor a known host ({lookup}). Try: rekindle help group")]
    UnknownWord { word: String, lookup: client::Unreached },
    /// The first argument is no command and no host, but resembles the command `nearest`.
    #[error("'{word}' is not a command. Did you mean '{nearest}'?")]
    NoCommand { word: String, nearest: String },
    /// `REKINDLE_GROUP` is not set. `takes_member` says whether `--member` would do instead.
    #[error(
        "set {VARIABLE} to the admin directory that rekindle init has written, such as shop/admin{}",
        if *takes_member { ", or give a member's address with --member" } else { "" }
    )]
    NoAdminFolder { takes_member: bool },
    /// The operator's input or a folder is wrong, or a folder cannot be written.
    #[error("{0}")]
    Init(#[from] init::Error),
    /// The options for the login and TLS are wrong, in the words that all tools share.
    #[error("{0}")]
    Access(client::AccessError),
    /// The file of `--pass-file` cannot be read.
    #[error("cannot read the password in {}: {}", .0.display(), client::reason(.1))]
    PasswordFile(PathBuf, io::Error),
    #[error("--member needs HOST:PORT")]
    EmptyMember,
    #[error("--cacert, --cert and --key need --tls: without it the password would be sent in the clear")]
    CertificatesWithoutTls,
    #[error("{0}")]
    Discovery(DiscoveryError),
    #[error(
        "these servers are a cluster. Use rekindle cli --cluster for it. If it is from rekindle init, use its \
         present admin directory, without --member; rekindle group convert updates one from before a conversion"
    )]
    Cluster,
    #[error("{0} is not founded yet. Run rekindle group found")]
    NotFounded(String),
    #[error("the machines belong to different groups: {}. Stop the servers that do not belong here", claims(.0))]
    SeveralGroups(SeveralGroups),

    // Any command.
    /// A condition has stayed unmet. `stalled` is the time without progress, if the command had begun its work.
    #[error("{}", unmet(pending, *stalled, advice))]
    Unmet { pending: Pending, stalled: Option<Duration>, advice: String },
    /// The user may not run a command on this machine.
    #[error("on {}, {}", name(.0), .1)]
    Denied(Address, Refusal),
    /// A machine has given an answer that cannot be read, about this subject.
    #[error("{} does not tell {}", name(.0), .1)]
    Unreadable(Address, &'static str),
    /// A server runs this release of Rekindle, which lacks what the commands rely on.
    #[error("{} runs Rekindle {:.20}, which is too old for this tool. {}", name(.0), .1.escape_debug().to_string(), base::UPGRADE_CURE)]
    TooOld(Address, String),
    #[error("{machine} is no machine of the group, which has {}", names(known))]
    Unknown { machine: Machine, known: Vec<Address> },
    #[error("{0} has been removed. To bring it back: rekindle group add {0}")]
    Removed(Machine),
    /// The server has no commit quorum, so it does not run from a folder of `init`.
    #[error(
        "the server on {} does not run from its directory, or is too old: it has no commit quorum. \
         Start it with that directory's rekindle.conf",
        name(.0)
    )]
    NoFolder(Address),
    /// The server runs from the folder of this other machine.
    #[error(
        "the server at {machine} runs from the directory of {owner}. \
         Copy the directory of {machine} there, or check that {machine} and {owner} are different machines",
        machine = name(.0), owner = as_line(.1)
    )]
    OtherFolder(Address, String),
    #[error("cannot print: {0}")]
    Output(io::Error),
    /// The command has failed in this shard.
    #[error("in shard {0}, {1}")]
    InShard(ShardNumber, Box<Self>),
    #[error("{0}")]
    Shards(#[from] ShardError),

    // `found`
    #[error("{}", founded_already(name, holders, *has_primary))]
    FoundedAlready { name: String, holders: Vec<Address>, has_primary: bool },
    #[error(
        "{} have keys already, and a group can begin with the data of only one. Nothing was changed.\n\
         Stop the others, empty their data directories, and start them again.",
        names(.0)
    )]
    SeveralHaveKeys(Vec<Address>),
    /// The group exists, and these users have passwords that the admin folder does not.
    #[error(
        "these servers have a group already, and other passwords than this directory's still work for {}. Nothing was changed.\n\
         New directories replace no password, and rekindle group names the command that does. docs/reference/groups.md has the steps for a lost or leaked admin directory.",
        list(.0.iter().map(|role| role.user()))
    )]
    OtherPasswords(Vec<Role>),

    // `add`
    #[error("'{}' cannot be a site: a name has {}", as_line(.0), base::site::FORM)]
    BadSite(String),
    /// The group has several sites, and the operator has named none. The field is the active site.
    #[error("the group has several sites. Name one with --site; {} is active", as_line(.0))]
    SiteNeeded(String),
    #[error("{} is a voter in the site {}", name(.0), as_line(.1))]
    VotesInOtherSite(Address, String),
    #[error(
        "the server on {} is in the site {}, and not in {wanted}. \
         Put `site {wanted}` in its configuration file, and restart it",
        name(machine),
        as_line(site)
    )]
    InOtherSite { machine: Address, site: String, wanted: String },
    #[error(
        "the server on {0} is not in the zone {1}. \
         Put `availability-zone {1}` in its configuration file, and restart it"
    )]
    InOtherZone(Machine, String),
    #[error("{}", describe(.0, &Stage::Stranger))]
    Stranger(Address),
    #[error("the server on {} cannot vote: it is no Rekindle server with a commit quorum", name(.0))]
    CannotVote(Address),
    #[error(
        "{} has {} of its own, which it would lose by joining. Stop its server, empty its data directory, and start it again",
        name(.0), count(*.1 as usize, "key")
    )]
    HasKeys(Address, u64),

    // `remove`
    /// The machine may be a spare that is down, which the group has forgotten.
    #[error("{0}.\nIf it is a spare that is down, add --unknown to keep it out.")]
    MaybeForgotten(Box<Self>),

    // `failover`, `restart` and `switch`
    #[error(
        "{} is in the standby site {site}. To move the whole group there: rekindle group switch {site}",
        name(.0), site = as_line(.1)
    )]
    IsStandby(Address, String),
    #[error("{} has tried {} times to hand over, and is still the primary. Its log has the reason", name(.0), .1)]
    HandoverFails(Address, usize),
    /// This machine would hand the role over again at once.
    #[error(
        "{} is unfit to be the primary, since {}. It would hand over again at once. Nothing was changed",
        name(.0), .1.words()
    )]
    Unfit(Address, Ailment),
    /// This machine has taken over, and is no longer the primary.
    #[error("{} has taken over, but has lost the role again. Its log has the reason", name(.0))]
    RoleLost(Address),
    /// A restart of this machine would stop the group. The second field is the command that adds a machine.
    #[error("a restart of {} would stop the group, which has fewer than three voters. First: {}", name(.0), .1)]
    TooFewVoters(Address, String),
    /// The certificate files of this machine cannot be used, for this reason.
    #[error(
        "{} would not come back, so it was not stopped: {}. Copy the right files there first",
        name(.0), as_line(.1)
    )]
    WouldNotStart(Address, String),
    #[error(
        "no machine is in the site '{}'. The group has {}. To add a site: rekindle group add --site NAME HOST HOST HOST",
        as_line(.0), list(.1.iter().map(|site| as_line(site)))
    )]
    NoSuchSite(String, Vec<String>),
    /// The primary has called the switch off, for this reason.
    #[error(
        "the group has called the switch off, and stays in its site: {}. No write was lost. \
         A switch puts a copy of the writes on the link for each machine, so repeat it when less is written",
        as_line(.0)
    )]
    CalledOff(String),

    // `recover`
    /// The operator has to choose among these running machines.
    #[error("name the machine to continue on: rekindle group recover HOST. These are running: {}", names(.0))]
    SurvivorNeeded(Vec<Address>),
    #[error(
        "{} does not have the group's data, but {1} has. Run: rekindle group recover {1}",
        name(survivor),
        name(better)
    )]
    SurvivorLacksData { survivor: Address, better: Address },
    #[error(
        "{0} was not promoted, because {1} is the primary and has a majority. \
         To move without a loss: rekindle group switch {0}",
        as_line(site),
        name(primary)
    )]
    SiteNotLost { site: String, primary: Address },
    #[error("not confirmed, so nothing was changed. In a script, add --yes")]
    NotConfirmed,
    #[error("a server has started or stopped meanwhile. Nothing was changed. Repeat the command to see the new state")]
    ChangedMeanwhile,
}

impl From<FolderError> for Error {
    fn from(error: FolderError) -> Self {
        Self::Init(error.into())
    }
}

fn without_server_folder(error: &FolderError) -> &'static str {
    let is_unreadable = matches!(error.problem, Problem::Unreadable(_));
    if is_unreadable { "Run this as root or as the server's user, or" } else { "To do without that file," }
}

fn claims(SeveralGroups(claims): &SeveralGroups) -> String {
    list(claims.iter().map(|(machine, id)| format!("{} is in {}", name(machine), as_line(id))))
}

fn unmet(pending: &Pending, stalled: Option<Duration>, advice: &str) -> String {
    let opening = stalled.map_or(String::new(), |time| format!("no progress for {} s: ", time.as_secs()));
    let stop = if pending.text().ends_with('?') { "" } else { "." };
    let slow = if pending.awaited().is_empty() { "" } else { "If the servers are only slow, raise --timeout. " };
    format!("{opening}{}{stop}\n{slow}{advice}", pending.text()).trim_end().to_owned()
}

fn founded_already(name: &str, holders: &[Address], has_primary: bool) -> String {
    let data = if holders.is_empty() { String::new() } else { format!(", and has data on {}", names(holders)) };
    let next = if has_primary {
        "A machine that has lost its disk joins by itself, and a new one with rekindle group add HOST"
    } else {
        "It has no primary: rekindle group shows why, and rekindle group recover HOST continues without a majority"
    };
    format!("{name} is founded already{data}. Nothing was changed.\n{next}.")
}
