//! Why `rekindle init` has written nothing, or why `rekindle group` cannot update the folders.

use super::folders::{ADMIN, SERVER_FILE};
use super::issuer::{AUTHORITY_KEY, PASSPHRASE};
use super::kit::SIGNED;
use crate::wording::{count, list};
use base::machine::{MACHINES_MAX, Machine};
use base::shard::ShardNumber;
use base::text::as_line;
use client::admin_folder::{FolderError, VARIABLE, address_of};
use client::reason;
use client::shard_line::BadShard;
use openssl::error::ErrorStack;
use std::path::PathBuf;
use std::{fmt, io};

/// Why folders cannot be written.
#[derive(Debug)]
pub enum Error {
    // What the operator has typed.
    BadName {
        name: String,
        why: String,
    },
    BadHost {
        host: String,
        why: String,
    },
    NamedTwice(Machine),
    TooFewMachines {
        name: String,
        machines: Vec<Machine>,
    },
    EvenCount(Vec<Machine>),
    TooManyMachines,
    Loopback {
        local: Machine,
        remote: Machine,
    },
    ReservedFolder(Machine),
    SamePort(Machine, Machine),
    SameFolder(Machine, Machine),
    NoWholeSets(Vec<Machine>),
    /// There are fewer shards than sets of three machines.
    IdleMachines {
        shards: ShardNumber,
        machines: usize,
    },
    BadShard(BadShard),
    ShardsCollide {
        one: Machine,
        other: Machine,
        port: u16,
    },
    /// A site was named for a group with shards.
    SiteWithShards,
    /// A site was named for a new group.
    SiteAtFounding,
    ZoneCount {
        zones: usize,
        hosts: usize,
    },
    BadZone(String),
    BadAddress(String),
    BadArchive(String),
    RelativePath {
        option: &'static str,
        path: String,
    },

    // What is on the disk.
    /// The folder of this name has a group already.
    HasGroup(String),
    /// Something else has this name.
    Occupied(String),
    /// `--renew` does not find the admin folder, which it has looked for here if the group was named.
    NoGroup(Option<PathBuf>),
    /// This group has no TLS.
    NothingToRenew(String),
    /// The group refuses the `server.password` of the admin folder.
    OldServerPassword,
    /// `--renew` has written everything but the configuration of these machines, whose servers have not answered.
    UnknownPlaces(Vec<Machine>),
    Folder(FolderError),
    BadAuthorityKey(PathBuf),
    /// No certificate of the CAs has the key in this file.
    ForeignKey(PathBuf),
    /// Clients would refuse what this key signs for this host. `why` has OpenSSL's words.
    CannotSign {
        key: PathBuf,
        host: String,
        why: &'static str,
    },
    BadCertificate(PathBuf, BadCertificate),
    /// These requests are written, and somebody else has to sign them.
    Unsigned(Vec<PathBuf>),
    /// This folder of a removed machine has a certificate, and the tool cannot sign another.
    UsedKey(PathBuf),
    BadKey(PathBuf),
    Missing(PathBuf),
    NotUtf8(PathBuf),
    /// `verb` says what could not be done, such as `read`.
    Io {
        verb: &'static str,
        path: PathBuf,
        error: io::Error,
    },

    // What the system lacks.
    NoRandomBytes(getrandom::Error),
    OpenSsl(ErrorStack),
}

/// What is wrong with a file of certificates.
#[derive(Debug)]
pub enum BadCertificate {
    Malformed,
    NoRoot,
    OtherKey,
    /// `why` has OpenSSL's words.
    Refused {
        host: String,
        why: &'static str,
    },
}

impl fmt::Display for BadCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => f.write_str("has no readable certificate in PEM, DER or PKCS #7"),
            Self::NoRoot => {
                f.write_str("leads to no root CA. Add the certificates up to the root, which has signed itself")
            }
            Self::OtherKey => f.write_str("is not for the server.key beside it. It may be another machine's"),
            Self::Refused { host, why } => write!(
                f,
                "would be refused by clients of {host}: {why}. It must be valid now for a TLS server with all names of \
                 its request, and be followed by its intermediate certificates. Replace it, or delete it to get a request"
            ),
        }
    }
}

impl From<FolderError> for Error {
    fn from(error: FolderError) -> Self {
        Self::Folder(error)
    }
}

impl From<BadShard> for Error {
    fn from(error: BadShard) -> Self {
        Self::BadShard(error)
    }
}

impl From<ErrorStack> for Error {
    fn from(error: ErrorStack) -> Self {
        Self::OpenSsl(error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadName { name, why } => write!(
                f,
                "'{}' cannot be the group's name: {why}. Write: rekindle init NAME HOST HOST HOST",
                as_line(name)
            ),
            Self::BadHost { host, why } => write!(f, "'{}' is no machine: {why}", as_line(host)),
            Self::NamedTwice(machine) => {
                write!(f, "{machine} is named twice. Each machine needs its own host, or its own port")
            }
            Self::TooFewMachines { name, machines } => write!(
                f,
                "a group needs at least three machines, so that two are a majority when one fails, but {name} has only {}. \
                 The first word is the group's name: rekindle init NAME HOST HOST HOST",
                list(machines)
            ),
            Self::EvenCount(machines) => write!(
                f,
                "{} are {} machines, and an even number survives no more failures than {} do. \
                 Name three or five. To have a spare, add it later with rekindle group add",
                list(machines),
                machines.len(),
                machines.len() - 1
            ),
            Self::TooManyMachines => write!(f, "a group can have at most {MACHINES_MAX} machines"),
            Self::Loopback { local, remote } => write!(
                f,
                "{remote} could not reach {local}, which is a loopback address. Use such addresses for all machines or for none"
            ),
            Self::ReservedFolder(machine) => write!(
                f,
                "the machine {machine} would share its directory with the group's own directory {}. Use its full name or its address",
                super::folders::name_of(machine)
            ),
            Self::SamePort(one, other) => write!(
                f,
                "{one} and {other} are on one host and need the same port: each machine also uses the two ports after its own. \
                 Leave three between them, as in {0}:7000 {0}:7003",
                address_of(other).bracketed().rsplit_once(':').map_or("", |(host, _)| host)
            ),
            Self::SameFolder(one, other) => write!(
                f,
                "{one} and {other} would share the directory {}. Use another name for one of them",
                super::folders::name_of(other)
            ),
            Self::NoWholeSets(machines) => write!(
                f,
                "each shard needs three machines, so --shards takes 3, 6, 9 or more hosts in sets of three, and not {} ({}). \
                 The first word is the group's name",
                machines.len(),
                list(machines)
            ),
            Self::IdleMachines { shards, machines } => write!(
                f,
                "with --shards {shards}, some of the {machines} machines would have no server. Use --shards {} or more, or fewer hosts",
                machines / super::shards::SET
            ),
            Self::BadShard(error) => error.fmt(f),
            Self::ShardsCollide { one, other, port } => write!(
                f,
                "{one} and {other} are on one host and both need the port {port}: each shard is 10 ports further, and its \
                 bus another 10,000. Give them ports that are 1,000 apart"
            ),
            Self::SiteWithShards => f.write_str(
                "a group with shards has no standby site. To survive the loss of a site, keep its archive elsewhere",
            ),
            Self::SiteAtFounding => f.write_str(
                "a group begins in one site. Add a standby site later: rekindle group add --site NAME HOST HOST HOST",
            ),
            Self::ZoneCount { zones, hosts } => write!(
                f,
                "--zones names {} for {}. Name one zone for each host, in the same order and with commas between them",
                count(*zones, "zone"),
                count(*hosts, "host")
            ),
            Self::BadZone(zone) => write!(
                f,
                "'{}' cannot be a zone: a zone has 1 to {} characters, which are letters, digits or - . _ : /",
                as_line(zone),
                base::zone::BYTES_MAX
            ),
            Self::BadAddress(address) => {
                write!(
                    f,
                    "--address takes one NAME or NAME:PORT, such as db.example.com, and not '{}'",
                    as_line(address)
                )
            }
            Self::BadArchive(dest) => {
                write!(f, "--archive takes a directory or s3://BUCKET/PREFIX, and not '{}'", as_line(dest))
            }
            Self::RelativePath { option, path } => {
                write!(f, "{option} needs an absolute path, and not '{}': other machines will use it", as_line(path))
            }
            Self::HasGroup(name) => write!(
                f,
                "the directory {name} has a group already, and init never overwrites its secrets. Nothing was written.\n\
                 For new certificates: rekindle init {name} --renew\n\
                 For another machine:  {VARIABLE}={name}/{ADMIN} rekindle group add HOST\n\
                 To begin again, move the directory away."
            ),
            Self::Occupied(name) => {
                write!(f, "{name} exists and is not an empty directory. Run init somewhere else, or choose another name")
            }
            Self::NoGroup(Some(path)) => {
                write!(f, "there is no directory {}. Run this where you ran init, or set {VARIABLE}", path.display())
            }
            Self::NoGroup(None) => write!(f, "name the group, as in rekindle init shop --renew, or set {VARIABLE}"),
            Self::NothingToRenew(name) => {
                write!(f, "{name} was made with --no-tls, so it has no certificates to renew")
            }
            Self::OldServerPassword => f.write_str(
                "the group refuses the server.password of this admin directory, so a machine with a new directory could not join. \
                 Copy the present one from a machine into the admin directory. Nothing was changed",
            ),
            Self::UnknownPlaces(machines) => write!(
                f,
                "the zone and the site of {} are unknown, so no {SERVER_FILE} was written. All other files are ready. \
                 Keep the one on the machine, or repeat the command when its server answers",
                list(machines)
            ),
            Self::Folder(error) => error.fmt(f),
            Self::BadAuthorityKey(path) => write!(
                f,
                "{} is no private key in PEM format, or needs its passphrase in {PASSPHRASE}",
                path.display()
            ),
            Self::ForeignKey(path) => write!(f, "{} is not the key of any of the CA's certificates", path.display()),
            Self::CannotSign { key, host, why } => write!(
                f,
                "clients would refuse a certificate that {} signs for {host}: {why}. Name another CA with --ca and --ca-key of rekindle init",
                key.display()
            ),
            Self::BadCertificate(path, why) => write!(f, "{} {why}", path.display()),
            Self::Unsigned(requests) => write!(
                f,
                "there is no {AUTHORITY_KEY} to sign with, so no certificate has changed yet. Have your CA sign {}. \
                 Save each certificate as {SIGNED} beside its request, and repeat this command",
                list(requests.iter().map(|path| path.display()))
            ),
            Self::UsedKey(folder) => write!(
                f,
                "the machine of {} was removed, and may have left with its key. Delete server.key and server.crt there, \
                 and repeat this command. If both are new, rename server.crt to {SIGNED} instead",
                folder.display()
            ),
            Self::BadKey(path) => {
                write!(f, "{} is no private key in PEM format. Delete it to get a new one", path.display())
            }
            Self::Missing(path) => write!(f, "{} does not exist", path.display()),
            Self::NotUtf8(path) => write!(f, "the path {} is not in UTF-8", path.display()),
            Self::Io { verb, path, error } => write!(f, "cannot {verb} {}: {}", path.display(), reason(error)),
            Self::NoRandomBytes(error) => write!(f, "the system gives no random bytes: {error}"),
            Self::OpenSsl(error) => write!(f, "OpenSSL cannot make a certificate: {error}"),
        }
    }
}

impl std::error::Error for Error {}
