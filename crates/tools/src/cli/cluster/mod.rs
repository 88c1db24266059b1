//! `rekindle cli --cluster`: creates, checks and changes a cluster, with the options, texts and exit codes of `redis-cli --cluster`.
//! Unlike that, a subcommand fails if it has done only a part of its job.
//!
//! It needs only commands that Redis 7.0 has, so the nodes may be Redis, Valkey or Rekindle. [`node`] talks to one node, and [`group`] to
//! all of them.

mod atomic;
mod backup;
mod carrying;
mod check;
mod create;
mod fix;
mod group;
mod import;
mod members;
mod moving;
mod node;
mod options;
mod quorum;
mod reshard;

pub use options::ClusterOptions;

use super::SaveData;
use super::options::Options;
use client::AccessError;
use client::listing::Address;
use client::uri::Target;
use group::Group;
use indicatif::ProgressBar;
use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;

/// What `--cluster help` prints.
const HELP: &str = "\
Cluster Manager Commands:
  create         host1:port1 ... hostN:portN
                 --cluster-replicas <count>
  check          host:port
                 --cluster-search-multiple-owners
  info           host:port
  fix            host:port
                 --cluster-search-multiple-owners
                 --cluster-fix-with-unreachable-masters
                 --cluster-replace
  reshard        host:port
                 --cluster-from <id,id,...|all>
                 --cluster-to <id>
                 --cluster-slots <count>
                 --cluster-timeout <milliseconds>
                 --cluster-pipeline <keys>
                 --cluster-replace
                 --cluster-use-atomic-slot-migration
                 --cluster-use-classic-slot-migration
  rebalance      host:port
                 --cluster-weight <id1=weight1 ... idN=weightN>
                 --cluster-use-empty-masters
                 --cluster-threshold <percent>
                 --cluster-simulate
                 --cluster-timeout <milliseconds>
                 --cluster-pipeline <keys>
                 --cluster-replace
                 --cluster-use-atomic-slot-migration
                 --cluster-use-classic-slot-migration
  add-node       new_host:new_port existing_host:existing_port
                 --cluster-slave
                 --cluster-master-id <id>
  del-node       host:port node_id
  call           host:port command arg ...
                 --cluster-only-masters
                 --cluster-only-replicas
  set-timeout    host:port milliseconds
  import         host:port
                 --cluster-from <host:port>
                 --cluster-from-user <user>
                 --cluster-from-pass <password>
                 --cluster-from-askpass
                 --cluster-copy
                 --cluster-replace
  backup         host:port backup_directory
  help

host:port is any working node of the cluster. With REKINDLE_GROUP it may be
left out, except for create, add-node and import, and the TLS and the login are
those of that group. Slots move atomically where both nodes can, and else key by key.

Cluster Manager Options:
  --cluster-yes  Answer yes, except where fix asks for the owners of slots
";

/// Why a subcommand ends with status 1.
#[derive(Debug)]
enum Failure {
    /// A finding about the cluster. It goes to the standard output, where `redis-cli` prints it.
    Finding(String),
    /// Wrong arguments, or a broken connection. It goes to the standard error.
    Complaint(String),
    /// A node has answered with an error.
    Refused { by: Address, error: String },
    /// The reason has been printed, or the operator has said no.
    Quiet,
}

type Result<T = ()> = std::result::Result<T, Failure>;

fn complaint(text: impl Into<String>) -> Failure {
    Failure::Complaint(text.into())
}

/// Takes the TLS and the login from `REKINDLE_GROUP` if the nodes are in that group, and a node too if none is named.
pub fn enter_group(options: &mut Options) -> std::result::Result<(), AccessError> {
    let words: Vec<String> = options.command.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
    let nodes: Vec<&[String]> = match (options.manager.subcommand.as_deref().unwrap_or_default(), &words[..]) {
        ("check" | "info" | "fix" | "reshard" | "rebalance", []) => Vec::new(),
        ("check" | "info" | "fix" | "reshard" | "rebalance", all) => vec![all],
        ("del-node" | "set-timeout" | "backup", [first]) | ("call", [first, ..])
            if !client::access::is_like_address(first) =>
        {
            Vec::new()
        }
        ("del-node" | "set-timeout" | "backup" | "call", [_, ..]) => vec![&words[..1]],
        ("add-node" | "create", [_, ..]) => words.chunks(1).collect(),
        // `import` would hand the group's password to its source.
        _ => return Ok(()),
    };
    // Whoever names a server with -h does not mean the group.
    if nodes.is_empty() && options.has_address {
        return Ok(());
    }
    let Ok(nodes) = nodes.into_iter().map(address).collect::<Result<Vec<Address>>>() else { return Ok(()) };
    let Some(group) = options.started_as.group(!nodes.is_empty())? else { return Ok(()) };

    let has_password = options.password_seen || options.ask_password;
    let password = if has_password { options.target.password.clone() } else { None };
    let given = Target { password, ..options.target.clone() };
    if nodes.is_empty() {
        options.target = group.primary(&given)?;
        options.command.insert(0, options.target.address().bracketed().into_bytes());
    } else if nodes.iter().all(|node| group.contains(&given.at(node))) {
        options.target = group.complete(given.at(&nodes[0]))?;
    }
    Ok(())
}

/// Runs the subcommand.
///
/// # Errors
/// The text for the standard error, which may be empty.
pub fn run(options: &Options, save: SaveData) -> std::result::Result<(), String> {
    let finding = match dispatch(options, save) {
        Ok(()) => return Ok(()),
        Err(Failure::Complaint(text)) => return Err(text),
        Err(Failure::Quiet) => return Err(String::new()),
        Err(Failure::Finding(text)) => text,
        Err(Failure::Refused { by, error }) => format!("Node {by} replied with error:\n{error}"),
    };
    println!("{finding}");
    Err(String::new())
}

fn dispatch(options: &Options, save: SaveData) -> Result {
    let words: Vec<String> = options.command.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
    let load = |words: &[String]| Group::load(options, &address(words)?);
    match (options.manager.subcommand.as_deref().unwrap_or_default(), &words[..]) {
        ("create", [_, ..]) => create::create(options, &words),
        ("check", [_] | [_, _]) => check::check(&mut load(&words)?),
        ("info", [_] | [_, _]) => check::info_of_all(&mut load(&words)?),
        ("fix", [_] | [_, _]) => fix::fix(&mut load(&words)?),
        ("reshard", [_] | [_, _]) => reshard::reshard(&mut load(&words)?),
        ("rebalance", [_] | [_, _]) => reshard::rebalance(&mut load(&words)?),
        ("add-node", [_, _]) => members::add_node(options, &address(&words[..1])?, &address(&words[1..])?),
        ("del-node", [_, id]) => members::del_node(options, &address(&words[..1])?, id),
        ("call", [_, _, ..]) => members::call(&mut load(&words[..1])?, &options.command[1..]),
        ("set-timeout", [_, ms]) => members::set_timeout(options, &address(&words[..1])?, ms),
        ("import", [_] | [_, _]) => import::import(options, &address(&words)?),
        ("backup", [_, _]) => {
            backup::backup(&mut load(&words[..1])?, std::ffi::OsStr::from_bytes(&options.command[1]).as_ref(), save)
        }
        ("help", _) => {
            print!("{HELP}");
            Ok(())
        }
        (
            "create" | "check" | "info" | "fix" | "reshard" | "rebalance" | "add-node" | "del-node" | "call"
            | "set-timeout" | "import" | "backup",
            _,
        ) => Err(complaint("[ERR] Wrong number of arguments for specified --cluster sub command")),
        _ => Err(complaint("Unknown --cluster subcommand")),
    }
}

/// `host:port`, or the two as words of their own.
fn address(words: &[String]) -> Result<Address> {
    Address::parse(&words.join(":")).filter(|address| !address.host.is_empty()).ok_or(complaint(
        "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) or space separated IP and port (ie. 120.0.0.1 7000)",
    ))
}

/// Prints text without a line end at once.
fn show_progress(text: &str) {
    print!("{text}");
}

/// A bar that takes the place of the lines of progress on a terminal, and is hidden elsewhere. It disappears when it is dropped.
fn progress_bar(count: u64, unit: &str) -> ProgressBar {
    if !std::io::stdout().is_terminal() {
        return ProgressBar::hidden();
    }
    client::tool::progress_bar(&format!("{{wide_bar}} {{pos}}/{{len}} {unit} {{elapsed}} {{msg}}"), count)
}

/// The words for `MIGRATE` that let it overwrite keys, if it may, and log in to a node.
fn migrate_options(options: &Options) -> Vec<&str> {
    let mut words = Vec::from_iter(options.manager.replaces.then_some("REPLACE"));
    match (&options.target.user, &options.target.password) {
        (Some(user), Some(password)) => words.extend(["AUTH2", user, password]),
        (None, Some(password)) => words.extend(["AUTH", password]),
        (_, None) => {}
    }
    words
}

/// The line that the operator types. The end of the input ends the subcommand.
fn ask(question: &str) -> Result<String> {
    show_progress(question);
    let mut line = String::new();
    match std::io::stdin().read_line(&mut line) {
        Ok(1..) => Ok(line.trim().to_owned()),
        Ok(0) | Err(_) => Err(complaint("*** No answer, operation aborted.")),
    }
}

/// Fails unless the operator agrees, or has agreed in advance.
fn confirm(question: &str, has_agreed: bool) -> Result {
    if has_agreed || ask(&format!("{question} (type 'yes' to accept): "))? == "yes" {
        Ok(())
    } else {
        Err(Failure::Quiet)
    }
}

/// The items with commas between them.
fn joined<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
