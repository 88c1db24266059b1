//! Why `rekindle init` has written nothing, or why `rekindle group` cannot update the folders.

use super::folders::{ADMIN, SERVER_FILE};
use super::issuer::{AUTHORITY_KEY, PASSPHRASE};
use super::kit::SIGNED;
use crate::wording::{count, list};
use base::machine::{MACHINES_MAX, Machine};
use base::shard::ShardNumber;
use base::text::as_line;
use client::admin_folder::{FolderError, VARIABLE, address_of};
use client::health::name_of;
use client::listing::Address;
use client::reason;
use client::shard_line::BadShard;
use openssl::error::ErrorStack;
use std::io;
use std::path::PathBuf;

/// Why folders cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    // What the operator has typed.
    #[error("'{}' cannot be the group's name: {why}. Write: rekindle init NAME HOST HOST HOST", as_line(name))]
    BadName { name: String, why: String },
    #[error("'{}' is no machine: {why}", as_line(host))]
    BadHost { host: String, why: String },
    #[error("{0} is named twice. Each machine needs its own host, or its own port")]
    NamedTwice(Machine),
    #[error(
        "a group needs at least three machines, so that two are a majority when one fails, but {name} has only {}. \
         The first word is the group's name: rekindle init NAME HOST HOST HOST",
        list(machines)
    )]
    TooFewMachines { name: String, machines: Vec<Machine> },
    #[error(
        "{} are {} machines, and an even number survives no more failures than {} do. \
         Name three or five. To have a spare, add it later with rekindle group add",
        list(.0), .0.len(), .0.len() - 1
    )]
    EvenCount(Vec<Machine>),
    #[error("a group can have at most {MACHINES_MAX} machines")]
    TooManyMachines,
    #[error(
        "{remote} could not reach {local}, which is a loopback address. Use such addresses for all machines or for none"
    )]
    Loopback { local: Machine, remote: Machine },
    #[error(
        "the machine {} would share its directory with the group's own directory {}. Use its full name or its address",
        .0, super::folders::name_of(.0)
    )]
    ReservedFolder(Machine),
    #[error("{} belongs to a machine, or has other files. Choose another name for the application", .0.display())]
    FolderTaken(PathBuf),
    #[error("{} must have the number of the application's database, and nothing else", .0.display())]
    BadDatabase(PathBuf),
    #[error(
        "{} and {} are on one host and need the same port: each machine also uses the two ports after its own. \
         Leave three between them, as in {host}:7000 {host}:7003",
        .0, .1, host = address_of(.1).bracketed().rsplit_once(':').map_or("", |(host, _)| host)
    )]
    SamePort(Machine, Machine),
    #[error(
        "{} and {} would share the directory {}. Use another name for one of them",
        .0, .1, super::folders::name_of(.1)
    )]
    SameFolder(Machine, Machine),
    #[error(
        "each shard needs three machines, so --shards takes 3, 6, 9 or more hosts in sets of three, and not {} ({}). \
         The first word is the group's name",
        .0.len(), list(.0)
    )]
    NoWholeSets(Vec<Machine>),
    /// There are fewer shards than sets of three machines.
    #[error(
        "with --shards {shards}, some of the {machines} machines would have no server. Use --shards {} or more, or fewer hosts",
        machines / super::shards::SET
    )]
    IdleMachines { shards: ShardNumber, machines: usize },
    #[error("{0}")]
    BadShard(#[from] BadShard),
    #[error(
        "{one} and {other} are on one host and both need the port {port}: each shard is 10 ports further, and its \
         bus another 10,000. Give them ports that are 1,000 apart"
    )]
    ShardsCollide { one: Machine, other: Machine, port: u16 },
    /// A site was named for a group with shards.
    #[error("a group with shards has no standby site. To survive the loss of a site, keep its archive elsewhere")]
    SiteWithShards,
    #[error("a group with shards has no proxy, so --proxy-port does not apply. Its applications need a cluster client")]
    ProxyWithShards,
    /// A site was named for a new group.
    #[error("a group begins in one site. Add a standby site later: rekindle group add --site NAME HOST HOST HOST")]
    SiteAtFounding,
    #[error(
        "--zones names {} for {}. Name one zone for each host, in the same order and with commas between them",
        count(*zones, "zone"), count(*hosts, "host")
    )]
    ZoneCount { zones: usize, hosts: usize },
    #[error(
        "'{}' cannot be a zone: a zone has 1 to {} characters, which are letters, digits or - . _ : /",
        as_line(.0), base::zone::BYTES_MAX
    )]
    BadZone(String),
    #[error("--address takes one NAME or NAME:PORT, such as db.example.com, and not '{}'", as_line(.0))]
    BadAddress(String),
    #[error("--archive takes a directory or s3://BUCKET/PREFIX, and not '{}'", as_line(.0))]
    BadArchive(String),
    #[error("{option} needs an absolute path, and not '{}': other machines will use it", as_line(path))]
    RelativePath { option: &'static str, path: String },

    // What is on the disk.
    /// The folder of this name has a group already.
    #[error(
        "the directory {0} has a group already, and init never overwrites its secrets. Nothing was written.\n\
         For new certificates: rekindle init {0} --renew\n\
         For another machine:  {VARIABLE}={0}/{ADMIN} rekindle group add HOST\n\
         To begin again, move the directory away."
    )]
    HasGroup(String),
    /// Something else has this name.
    #[error("{0} exists and is not an empty directory. Run init somewhere else, or choose another name")]
    Occupied(String),
    /// `--renew` does not find the admin folder, which it has looked for here.
    #[error("there is no directory {}. Run this where you ran init, or set {VARIABLE}", .0.display())]
    NoGroup(PathBuf),
    #[error("name the group, as in rekindle init shop --renew, or set {VARIABLE}")]
    NoName,
    /// This group has no TLS.
    #[error("{0} was made with --no-tls, so it has no certificates to renew")]
    NothingToRenew(String),
    /// The group refuses the `server.password` of the admin folder.
    #[error(
        "the group refuses the server.password of this admin directory, so a machine with a new directory could not join. \
         Copy the present one from a machine into the admin directory. No certificate was changed"
    )]
    OldServerPassword,
    /// `--renew` has written everything but the configuration of these machines, whose servers have not answered.
    #[error(
        "the zone and the site of {} are unknown, so no {SERVER_FILE} was written. All other files are ready. \
         Keep the one on the machine, or repeat the command when its server answers",
        list(.0)
    )]
    UnknownPlaces(Vec<Machine>),
    /// `--renew` has written everything but the files for these servers of the cluster.
    #[error(
        "the group also has {}, which this admin directory lacks and which did not answer, so no certificate was written \
         for those. All other files are ready. Repeat the command when they answer, or name their machines: \
         rekindle init {name} HOST… --renew",
        list(servers.iter().map(name_of))
    )]
    LeftOut { name: String, servers: Vec<Address> },
    #[error("{0}")]
    Folder(#[from] FolderError),
    #[error("{} is no private key in PEM format, or needs its passphrase in {PASSPHRASE}", .0.display())]
    BadAuthorityKey(PathBuf),
    /// No certificate of the CAs has the key in this file.
    #[error("{} is not the key of any of the CA's certificates", .0.display())]
    ForeignKey(PathBuf),
    /// Clients would refuse what this key signs for this host. `why` has OpenSSL's words.
    #[error(
        "clients would refuse a certificate that {} signs for {host}: {why}. Name another CA with --ca and --ca-key of rekindle init",
        key.display()
    )]
    CannotSign { key: PathBuf, host: String, why: &'static str },
    #[error("{} {}", .0.display(), .1)]
    BadCertificate(PathBuf, BadCertificate),
    /// These requests are written, and somebody else has to sign them.
    #[error(
        "there is no {AUTHORITY_KEY} to sign with, so no certificate has changed yet. Have your CA sign {}. \
         Save each certificate as {SIGNED} beside its request, and repeat this command",
        list(.0.iter().map(|path| path.display()))
    )]
    Unsigned(Vec<PathBuf>),
    /// This folder of a removed machine has a certificate, and the tool cannot sign another.
    #[error(
        "the machine of {} was removed, and may have left with its key. Delete server.key and server.crt there, \
         and repeat this command. If both are new, rename server.crt to {SIGNED} instead",
        .0.display()
    )]
    UsedKey(PathBuf),
    #[error("{} is no private key in PEM format. Delete it to get a new one", .0.display())]
    BadKey(PathBuf),
    #[error("{} names no type of key. Delete it, and run rekindle init --renew --key-type TYPE", .0.display())]
    BadKeyType(PathBuf),
    #[error("{} names no port. Run rekindle init --renew --proxy-port PORT", .0.display())]
    BadProxyPort(PathBuf),
    /// This `local.conf` would override `--proxy-port`.
    #[error("{} sets another port, which would win over --proxy-port. Delete that line", .0.display())]
    OwnProxyPort(PathBuf),
    #[error("{} does not exist", .0.display())]
    Missing(PathBuf),
    #[error("the path {} is not in UTF-8", .0.display())]
    NotUtf8(PathBuf),
    /// `verb` says what could not be done, such as `read`.
    #[error("cannot {verb} {}: {}", path.display(), reason(error))]
    Io { verb: &'static str, path: PathBuf, error: io::Error },

    // What the system lacks.
    #[error("the system gives no random bytes: {0}")]
    NoRandomBytes(getrandom::Error),
    #[error("OpenSSL cannot make a certificate: {0}")]
    OpenSsl(#[from] ErrorStack),
}

/// What is wrong with a file of certificates.
#[derive(Debug, thiserror::Error)]
pub enum BadCertificate {
    #[error("has no readable certificate in PEM, DER or PKCS #7")]
    Malformed,
    #[error("leads to no root CA. Add the certificates up to the root, which has signed itself")]
    NoRoot,
    #[error("is not for the server.key beside it. It may be another machine's")]
    OtherKey,
    /// `why` has OpenSSL's words.
    #[error(
        "would be refused by clients of {host}: {why}. It must be valid now for a TLS server with all names of \
         its request, and be followed by its intermediate certificates. Replace it, or delete it to get a request"
    )]
    Refused { host: String, why: &'static str },
}
