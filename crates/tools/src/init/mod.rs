//! `rekindle init`: writes a folder for each machine of a new group, and the operator's admin folder. Only `--renew` contacts a server.
//!
//! | file | has |
//! |---|---|
//! | `machines.rs` | the checks of the hosts that the operator has typed |
//! | `zones.rs` | `--zones` |
//! | `shards.rs` | `--shards` |
//! | `certificates.rs` | the authority, and the certificates that it signs |
//! | `chains.rs` | reading and checking the certificates of a company's CA |
//! | `issuer.rs` | who signs, and the CA's files in the admin folder |
//! | `key_type.rs` | `--key-type` |
//! | `kit.rs` | the files of one machine |
//! | `folders.rs` | what each folder contains |
//! | `applications.rs` | what the admin folder keeps of the applications |
//! | `app_folder.rs` | an application's folder, from which `rekindle proxy` runs |
//! | `proxy_port.rs` | `--proxy-port` |
//! | `updates.rs` | how `rekindle group` updates the folders |
//! | `conversion.rs` | how they follow a conversion to shards |
//! | `balancer.rs` | the configuration of HAProxy |
//! | `files.rs` | writing files so that an interruption leaves no partial one |
//! | `renew.rs` | `--renew` |
//! | `error.rs` | the refusals |

pub(crate) mod app_folder;
pub(crate) mod applications;
mod balancer;
mod certificates;
mod chains;
pub(crate) mod conversion;
mod error;
mod files;
pub(crate) mod folders;
mod issuer;
mod key_type;
pub(crate) mod kit;
pub(crate) mod machines;
mod proxy_port;
pub(crate) mod renew;
pub(crate) mod shards;
pub(crate) mod updates;
pub(crate) mod zones;

use crate::inquiry::{self, PATIENCE};
use crate::wording::{count, list, say, warn};
use base::group_name::GroupName;
use base::machine::Machine;
use base::machine::files::{AUTHORITY, CERTIFICATE, KEY};
use base::shard::ShardNumber;
use base::text::as_line;
use client::admin_folder::{Durability, GroupFile, VARIABLE};
use client::tool;
pub(crate) use error::Error;
use files::Entry;
use folders::{ADMIN, ARCHIVER, SERVER_FILE};
use issuer::Issuer;
use key_type::{KeyType, Keys};
use kit::{REQUEST, SIGNED};
use proxy_port::ProxyPort;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use zones::Zones;

/// How long a machine's certificate is valid by default.
const DAYS: u32 = 365;
const DAYS_MAX: u32 = 36_500;

/// Writes all that a group of servers needs for production: configuration, certificates and passwords.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle init", version)]
#[command(after_help = "Example:
  rekindle init shop db1 db2 db3                  writes shop/db1, shop/db2, shop/db3, shop/app and shop/admin
  rekindle server /etc/rekindle/rekindle.conf     on each machine, from its copied directory
  export REKINDLE_GROUP=$PWD/shop/admin
  rekindle group found
  rekindle proxy shop/app                         beside each application, which connects to the URL in shop/app/url

A machine uses three ports: its own (6379) for servers and operators, the next for applications, and the third for monitoring.
To try it on one machine: rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3")]
pub struct Options {
    /// The group's name. The files go into a new directory of this name. With --renew it may be left out if REKINDLE_GROUP is set.
    #[arg(required_unless_present = "renew")]
    name: Option<String>,
    /// Three or five machines, each as HOST or HOST:PORT. They must reach each other by these names. With --renew, machines
    /// that the admin directory does not list yet.
    #[arg(value_name = "HOST", required_unless_present = "renew")]
    hosts: Vec<String>,
    /// Split the keys over so many shards, each with a primary of its own. Name the hosts in sets of three: each shard
    /// runs on one set. Applications then need a cluster client.
    #[arg(long, value_name = "N", conflicts_with = "renew")]
    shards: Option<ShardNumber>,
    // This option exists only for its error, since `rekindle group add` has it.
    #[arg(long, hide = true, conflicts_with = "renew")]
    site: Option<String>,
    /// The load balancer or DNS name through which applications connect. It goes into the certificates and the application's URL,
    /// and the admin directory gets a configuration for HAProxy.
    #[arg(long, value_name = "NAME[:PORT]")]
    address: Option<String>,
    /// The port of the applications' proxies, and in their URL. The default is 6378. A proxy also takes the port below,
    /// so give 6376 to a second group whose proxy runs on the same machines.
    #[arg(long, value_name = "PORT", conflicts_with = "shards")]
    proxy_port: Option<ProxyPort>,
    /// The zone of each host, in the same order, such as eu-1a,eu-1b,eu-1c. In three zones the group survives the loss of one.
    #[arg(long, value_name = "ZONE,…", value_delimiter = ',', conflicts_with = "renew")]
    zones: Vec<String>,
    /// Where a write must be before it is acknowledged. Either way, the loss of one machine loses none.
    #[arg(long, value_enum, default_value_t, ignore_case = true, conflicts_with = "renew")]
    durability: Durability,
    /// Encrypt nothing. Passwords and data then cross the network in the clear.
    #[arg(long, conflicts_with_all = ["renew", "days", "ca", "key_type"])]
    no_tls: bool,
    /// Use your company's CA. The file has its root certificate and any intermediate ones; repeat the option for
    /// several files. Without --ca-key, each machine gets a request for that CA to sign.
    #[arg(long, value_name = "FILE")]
    ca: Vec<PathBuf>,
    /// The key of a certificate in --ca, which then signs the machines' certificates. The admin directory gets a copy.
    /// An encrypted key needs REKINDLE_CA_PASSPHRASE.
    #[arg(long, value_name = "FILE", requires = "ca")]
    ca_key: Option<PathBuf>,
    /// The type of the machines' keys, also of later machines. The default is p256. With --renew, keys of another type
    /// are replaced.
    #[arg(long, value_name = "TYPE", ignore_case = true)]
    key_type: Option<KeyType>,
    /// Prepare an archiver that stores every write in this directory or s3:// bucket.
    #[arg(long, value_name = "DEST", conflicts_with = "renew")]
    archive: Option<String>,
    /// The directory in which each server keeps its data. The default is /var/lib/rekindle. Machines on one host get a directory each in it.
    #[arg(long, value_name = "DIR", conflicts_with = "renew")]
    data_dir: Option<String>,
    /// Write new certificates for all machines of an existing group. Keys and passwords stay. It also brings the
    /// applications' directories up to date.
    #[arg(long)]
    renew: bool,
    /// With --renew, wait this many seconds for a silent server whose answer is needed. The default is 60. If a file then
    /// stays unwritten, the exit status is 1.
    #[arg(long, value_name = "SECONDS", requires = "renew", value_parser = inquiry::seconds())]
    timeout: Option<u64>,
    /// How long the machines' certificates are valid.
    #[arg(long, default_value_t = DAYS, value_parser = clap::value_parser!(u32).range(1..=i64::from(DAYS_MAX)))]
    days: u32,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    tool::run(args, 1, |options: &Options| {
        if let Some(warning) = options.proxy_port.and_then(ProxyPort::warning) {
            warn(warning);
        }

        if options.renew {
            let address = options.address.as_deref().map(checked_address).transpose()?;
            let entrances = renew::Entrances { address, proxy_port: options.proxy_port };
            let named = machines::parse(&options.hosts)?;
            let patience = options.timeout.map_or(PATIENCE, Duration::from_secs);
            let issuer = named_issuer(options)?;
            renew::run(options.name.as_deref(), &named, entrances, issuer, options.key_type, options.days, patience)?;
        } else {
            create(options)?;
        }
        Ok::<_, Error>(0)
    })
}

/// Writes a key and a certificate for these hosts into a folder, with a new CA whose key is not kept. `ca.crt` comes last,
/// so it shows that all files exist.
pub(crate) fn certify_alone(name: &str, hosts: &[&str], days: u32, folder: &Path) -> Result<(), Error> {
    let issuer = Issuer::generate(name, days, KeyType::default())?;
    let key = certificates::Key::generate(KeyType::default())?;
    let certificate = issuer.issue(&key, hosts, days)?.expect("a new CA has its key");

    Entry::git_ignore().write_into(folder)?;
    Entry::public(CERTIFICATE, certificate).write_into(folder)?;
    Entry::secret(KEY, key.to_pem()?).write_into(folder)?;
    issuer.roots_file()?.write_into(folder)
}

/// The CA of `--ca`, if that option is given.
fn named_issuer(options: &Options) -> Result<Option<Issuer>, Error> {
    if options.ca.is_empty() {
        return Ok(None);
    }
    Issuer::read(&options.ca, options.ca_key.as_deref()).map(Some)
}

/// For how many of the `wanted` days the new certificates are valid. Warns if those are not all.
fn valid_days(issuer: &Issuer, wanted: u32) -> u32 {
    let Some(days) = issuer.days_below(wanted) else { return wanted };
    warn(format_args!(
        "the CA ends in {}, and so do the certificates that it signs. Name its successor by then: rekindle init --renew --ca FILE --ca-key FILE",
        count(days as usize, "day")
    ));
    days
}

/// The group that the options describe, with the zones of its machines. It neither reads nor writes a file.
fn describe(options: &Options) -> Result<(GroupFile, Zones), Error> {
    let address = options.address.as_deref().map(checked_address).transpose()?;
    let name = checked_name(options.name.as_deref().unwrap_or_default())?;
    let machines = machines::parse(&options.hosts)?;
    if options.site.is_some() {
        return Err(if options.shards.is_some() { Error::SiteWithShards } else { Error::SiteAtFounding });
    }

    let mut lines = Vec::new();
    match options.shards {
        Some(last) => lines = shards::deal(&machines, last)?,
        None => machines::check_count(&name, &machines)?,
    }
    let zones = Zones::of(&machines, &options.zones)?;
    let is_local = machines.iter().all(machines::is_loopback);
    let group = GroupFile {
        has_tls: !options.no_tls,
        address,
        archive: options.archive.as_deref().map(|dest| checked_archive(dest, is_local)).transpose()?,
        data_dir: options.data_dir.as_deref().map(|dir| checked_path("--data-dir", dir, is_local)).transpose()?,
        // A start reads only the append-only file, and each snapshot would write all the data again.
        has_save_points: false,
        // A written limit applies the group's policy of eviction, which an implied one never does.
        memory_percent: Some(client::server::SAFE_MEMORY_PERCENT as u8),
        // Many programs can send no user.
        fallback_user: Some(base::rights::Role::App.user().into()),
        durability: options.durability,
        shards: lines,
        ..GroupFile::new(name, machines)
    };
    shards::check_together(&group)?;
    Ok((group, zones))
}

fn warnings(group: &GroupFile, zones: &Zones) -> Vec<String> {
    let mut warnings = machines::warnings(&group.machines, &group.machines);
    if !group.has_shards() {
        warnings.extend(zones.warning());
        return warnings;
    }

    warnings.extend(group.machines.chunks(shards::SET).filter_map(|set| zones.among(set).warning()));
    if !group.has_tls {
        warnings.push(shards::OPEN_BUS.into());
    }
    warnings
}

fn create(options: &Options) -> Result<(), Error> {
    let (group, zones) = describe(options)?;
    let root = Path::new(&group.name);
    if !files::is_vacant(root)? {
        return Err(if root.join(ADMIN).exists() { Error::HasGroup(group.name) } else { Error::Occupied(group.name) });
    }
    for warning in warnings(&group, &zones) {
        warn(warning);
    }
    let is_local = group.machines.iter().all(machines::is_loopback);
    if let Some(dir) = group.data_dir.as_ref().filter(|dir| is_local && !Path::new(dir).is_dir()) {
        warn(format_args!(
            "create {} before you start the servers. Each makes only its own directory in it",
            as_line(dir)
        ));
    }

    let keys = options.key_type.map_or(Keys::Kept(KeyType::default()), Keys::Demanded);
    let mut issuer = named_issuer(options)?;
    if group.has_tls && issuer.is_none() {
        issuer = Some(Issuer::generate(&group.name, options.days, keys.new_type())?);
    }
    let has_key = issuer.as_ref().is_some_and(Issuer::has_key);
    let days = issuer.as_ref().map_or(options.days, |issuer| valid_days(issuer, options.days));

    let folders = folders::of_new_group(&group, zones, issuer, keys, options.proxy_port, root, days)?;
    files::create_folders(root, &folders)?;
    say(next_steps(&group, root, has_key));
    Ok(())
}

fn checked_name(name: &str) -> Result<String, Error> {
    let wrong = |why: String| Error::BadName { name: name.to_owned(), why };
    GroupName::parse(name.as_bytes()).map_err(|error| wrong(error.to_string()))?;
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Err(wrong("a name begins with a letter or a digit".into()));
    }
    if name.parse::<std::net::IpAddr>().is_ok() {
        return Err(wrong("it is an address".into()));
    }
    Ok(name.to_owned())
}

fn checked_address(address: &str) -> Result<String, Error> {
    match address.parse::<Machine>() {
        Ok(_) => Ok(address.to_ascii_lowercase()),
        Err(_) => Err(Error::BadAddress(address.to_owned())),
    }
}

fn checked_archive(dest: &str, is_local: bool) -> Result<String, Error> {
    match dest.split_once("://") {
        Some(("s3", bucket)) if !bucket.is_empty() && !bucket.starts_with('/') => Ok(dest.to_owned()),
        Some(_) => Err(Error::BadArchive(dest.to_owned())),
        None => checked_path("--archive", dest, is_local),
    }
}

/// An absolute path. A relative one has a meaning only if the group runs on this machine.
fn checked_path(option: &'static str, path: &str, is_local: bool) -> Result<String, Error> {
    if Path::new(path).is_absolute() {
        Ok(path.to_owned())
    } else if is_local && !path.is_empty() {
        files::absolute(Path::new(path))
    } else {
        Err(Error::RelativePath { option, path: path.to_owned() })
    }
}

fn next_steps(group: &GroupFile, root: &Path, has_key: bool) -> String {
    let mut names: Vec<String> = group.machines.iter().map(folders::name_of).collect();
    names.extend((!group.has_shards()).then(|| app_folder::name_in(group).to_owned()));
    names.extend(group.archive.as_ref().map(|_| ARCHIVER.to_owned()));
    names.push(ADMIN.to_owned());
    let admin = root.join(ADMIN);
    let mut text = format!("Wrote {}.\n\n", list(names.iter().map(|name| root.join(name).display().to_string())));
    if group.has_tls && !has_key {
        text += &format!(
            "The machines have no certificates yet. Have your CA sign each {}, and save the result as {SIGNED} beside it.\n\
             Then check and install them:\n     rekindle init {} --renew\n\n",
            root.join("HOST").join(REQUEST).display(),
            group.name
        );
    }
    let starts: Vec<Start> = group.machines.iter().map(|machine| (machine.clone(), group.shards_on(machine))).collect();
    text += &format!("1. {}\n", how_to_start(root, &starts));
    text += &format!(
        "2. Bootstrap the group:\n     export {VARIABLE}=$PWD/{}\n     rekindle group found\n",
        admin.display()
    );
    if group.archive.is_some() {
        let folder = root.join(ARCHIVER);
        text += &format!(
            "3. Start the archiver, here or from a copy of its directory on another machine:\n     {VARIABLE}={} rekindle archive run\n",
            folder.display()
        );
    }
    if !group.has_shards() {
        let step = if group.archive.is_some() { 4 } else { 3 };
        text += &format!("{step}. {}\n", how_to_connect(group, root));
    }
    if group.address.is_some() {
        text += &format!("\n{}\n", how_to_balance(&admin, group));
    }
    if group.has_shards() {
        text += "\nApplications need a cluster client, and must reach each server's own port. docs/shards.md has the ports and the code.\n";
    }
    if let Some(note) = shards::memory_note(group) {
        text += &format!("{note}\n");
    }
    let secrets = if has_key { "all passwords and the CA's key" } else { "all passwords" };
    text += &format!("\n{} has {secrets}. Back it up, and keep it off the servers.", admin.display());
    if group.has_shards() && group.address.is_none() && !group.machines.iter().all(machines::is_loopback) {
        text += &format!(
            "\nWithout --address, the URL in {} names only {}, and fails while that machine is down.",
            admin.join(folders::APP_URL).display(),
            group.machines[0]
        );
    }
    text
}

/// Names the one URL for the applications of a group without shards, as `rekindle group found` will.
fn how_to_connect(group: &GroupFile, root: &Path) -> String {
    let folder = root.join(app_folder::name_in(group));
    let Some(address) = &group.address else { return app_folder::how_to_connect(&folder) };

    format!(
        "Connect the applications through {address}, with the URL in {}.\n   \
         To use a proxy instead, see rekindle proxy --help.",
        root.join(ADMIN).join(folders::APP_URL).display()
    )
}

/// Tells the operator what the load balancer needs.
fn how_to_balance(admin: &Path, group: &GroupFile) -> String {
    let beside = if group.has_tls { format!(", with {AUTHORITY} beside it") } else { String::new() };
    let task = if group.has_shards() {
        format!("forward to shard 1, at port {}, and check /primary", group.servers()[0].port())
    } else {
        "check /readyz?for=clients".to_owned()
    };
    format!(
        "HAProxy can use {}{beside}. Any other load balancer should {task} on the monitoring port.",
        admin.join(balancer::FILE).display()
    )
}

/// A machine, and the shards whose servers are to start there. In a group without shards that list is empty.
pub(crate) type Start = (Machine, Vec<ShardNumber>);

/// Tells the operator how to start these servers from their folders below `root`.
pub(crate) fn how_to_start(root: &Path, starts: &[Start]) -> String {
    let folder = |machine: &Machine| root.join(folders::name_of(machine));
    if starts.iter().all(|(machine, _)| machines::is_loopback(machine)) {
        let mut text = "Start each server:".to_owned();
        for (machine, shards) in starts {
            for shard in if shards.is_empty() { &[ShardNumber::FIRST] } else { &shards[..] } {
                text += &format!("\n     rekindle server {} &", folder(machine).join(shard.file()).display());
            }
        }
        return text;
    }

    let mut text = "Copy each directory to its machine, for the user that runs the server:".to_owned();
    for (machine, _) in starts {
        text += &format!("\n     {}  to /etc/rekindle on {}", folder(machine).display(), machine.host());
    }

    text += "\n   Start each server under a supervisor that always restarts it:";
    if starts.iter().all(|(_, shards)| shards.is_empty()) {
        text += &format!("\n     rekindle server /etc/rekindle/{SERVER_FILE}");
    }
    for shard in ShardNumber::all() {
        let hosts: Vec<&Machine> =
            starts.iter().filter(|(_, own)| own.contains(&shard)).map(|(host, _)| host).collect();
        if !hosts.is_empty() {
            text += &format!(
                "\n     rekindle server /etc/rekindle/{:13}  on {} (the unit {})",
                shard.file(),
                list(hosts),
                shard.unit()
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn the_options_give_a_group_or_the_first_refusal() {
        for (words, expected) in [
            ("shop a b c", "group shop a b c\ntls yes\n"),
            (
                "shop a b c d e --no-tls --address LB:7000 --durability memory",
                "group shop a b c d e\ntls no\nsave-points no\nmaxmemory 45%\n\
                 durability memory\nauth-fallback-user app\naddress lb:7000\n",
            ),
            (
                "shop a a:6382 b --archive s3://x/y --data-dir /d",
                "group shop a a:6382 b\ntls yes\nsave-points no\nmaxmemory 45%\n\
                 auth-fallback-user app\narchive s3://x/y\ndata-dir /d\n",
            ),
            ("_shop a b c", "BadName"),
            ("shop a b c,d", "BadHost"),
            ("shop a b A:6379", "NamedTwice"),
            ("shop a b", "TooFewMachines"),
            ("shop a b c d", "EvenCount"),
            ("shop a b localhost", "Loopback"),
            ("shop a b archiver", "ReservedFolder"),
            ("shop a b a:6381", "SamePort"),
            ("shop a b:7000 b-7000", "SameFolder"),
            ("shop a b c --zones x,y", "ZoneCount"),
            ("shop a b c --zones x,y,", "BadZone"),
            ("shop a b c --address a/b", "BadAddress"),
            ("shop a b c --archive s3:///y", "BadArchive"),
            ("shop a b c --archive backups", "RelativePath"),
        ] {
            let options = Options::parse_from(["init"].into_iter().chain(words.split(' ')));
            let outcome = describe(&options).map_or_else(|error| format!("{error:?}"), |(group, _)| group.to_string());
            assert!(outcome.starts_with(expected), "{words}: {outcome}");
        }
    }
}
