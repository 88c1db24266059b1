//! Rekindle, one binary: the server, and (by subcommand or by the name it is started by) its tools.

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

// These replace the macros of the standard library, which panic when the output is closed.
#[macro_use(eprint, eprintln, print)]
extern crate client;

mod manuals;

use backup::{archive, check_aof, check_rdb, restore};
use std::ffi::OsString;
use std::process::ExitCode;
use tools::links::Name;
use tools::{benchmark, cli, diff, doctor, group, init, links, migrate, top, up};

#[global_allocator]
static ALLOCATOR: sys::allocator::Reporting<tikv_jemallocator::Jemalloc> =
    sys::allocator::Reporting(tikv_jemallocator::Jemalloc);

const USAGE: &str = "Usage: rekindle COMMAND [options]

Start:
  up            start a primary, two replicas and three sentinels on this machine and show them live
  init          write the configuration, certificates and passwords for production: machines in a commit quorum
  server        run a server (redis-server's options and files)
  proxy         run beside an application, which then sees such a group as one server, also in a failover
  sentinel      watch primaries and their replicas, and fail over (redis-sentinel's files)
  migrate       move a running Redis or Valkey to Rekindle, or back, without losing a write

Operate:
  group         show a commit quorum's health; found, grow, shrink, restart and recover it
  app           give each application its own login and data; list them, rotate their passwords, remove them
  cli           send commands to a server, interactively or one by one (redis-cli's options)
  doctor        examine a whole group or cluster, and say what is wrong and how to fix it
  top           show a running group or cluster live
  archive       back up a server, a group or a cluster continuously, and examine that backup
  backup        copy a running server's data into an RDB file
  restore       bring an archive, a backup or an append-only file back, into a directory or into running servers
  diff          list the keys that differ between two servers

Reference and other tools:
  manuals       write man pages and shell completions into a directory
  benchmark     measure a server's throughput and latency (redis-benchmark's options)
  check-rdb     read an RDB file and say whether it is good
  check-aof     read an append-only file, say whether it is good, and repair its end
  links         create links named redis-server, redis-cli and so on in a directory

A link to this program named redis-server, valkey-server or rekindle-server acts as the command after the dash;
so do links for the other commands.
Try: rekindle help COMMAND; rekindle --version
";

const COMMANDS: [&str; 22] = [
    "server",
    "sentinel",
    "proxy",
    "init",
    "group",
    "app",
    "cli",
    "benchmark",
    "check-rdb",
    "check-aof",
    "backup",
    "archive",
    "restore",
    "doctor",
    "diff",
    "migrate",
    "top",
    "up",
    "links",
    "manuals",
    "help",
    "version",
];

fn main() -> ExitCode {
    client::version::set_commit(env!("REKINDLE_COMMIT"));

    let mut args: Vec<OsString> = std::env::args_os().collect();
    let called =
        args.first().map_or(String::new(), |a| a.to_string_lossy().rsplit('/').next().unwrap_or("").to_owned());
    let (started_as, command) = match called.split_once('-') {
        Some(("redis", command)) => (Name::Redis, Some(command)),
        Some(("valkey", command)) => (Name::Valkey, Some(command)),
        Some(("rekindle", command)) => (Name::Own, Some(command)),
        _ => (Name::Own, None),
    };

    let command = match command {
        Some(command) => {
            args.remove(0);
            command.to_owned()
        }
        None if args.len() > 1 => {
            let command = args.remove(1).to_string_lossy().into_owned();
            args.remove(0);
            command
        }
        None => {
            print!("{USAGE}");
            return ExitCode::FAILURE;
        }
    };
    // `help COMMAND` is the command's own help.
    let status = match (command.as_str(), args.first()) {
        // Only these have subcommands. Any other command would take the further words for its arguments.
        ("help", Some(about)) if about == "group" || about == "app" || about == "archive" => {
            let mut words: Vec<OsString> = args.get(1).cloned().into_iter().collect();
            words.push("--help".into());
            run(&about.to_string_lossy(), &words, started_as)
        }
        ("help", Some(about)) if about != "help" => {
            run(&about.to_string_lossy(), &[&["--help".into()], &args[1..]].concat(), started_as)
        }
        _ => run(&command, &args, started_as),
    };
    client::output::finish(status)
}

fn run(command: &str, args: &[OsString], started_as: Name) -> ExitCode {
    if command == "cli" {
        // Keys and values are bytes.
        return cli::main(args, started_as, backup::backup::save);
    }
    let texts = args.iter().cloned().map(OsString::into_string).collect::<Result<Vec<String>, OsString>>();
    let args = match &texts {
        Ok(texts) => texts,
        Err(arg) => {
            eprintln!("rekindle {command}: the argument '{}' is not UTF-8", arg.display());
            return ExitCode::FAILURE;
        }
    };
    let is_sentinel = command == "sentinel" || args.iter().any(|arg| arg == "--sentinel");
    let names: Vec<&str> = args.iter().skip(1).map(String::as_str).filter(|arg| *arg != "--sentinel").collect();
    match command {
        "server" | "sentinel" if !names.is_empty() && matches!(args[0].as_str(), "-h" | "--help") => {
            manuals::explain(if is_sentinel { manuals::Role::Sentinel } else { manuals::Role::Server }, &names)
        }
        "server" => server::main(args),
        "sentinel" => server::sentinel_main(args),
        "proxy" => server::proxy_main(args),
        "init" => init::main(args),
        "group" => group::main(args),
        "app" => group::applications::main(args),
        "benchmark" => benchmark::main(args, started_as),
        "check-rdb" => check_rdb::main(args),
        "check-aof" => check_aof::main(args),
        "backup" => backup::backup::main(args),
        "archive" => archive::main(args),
        "restore" => restore::main(args),
        "doctor" => doctor::main(args),
        "diff" => diff::main(args),
        "migrate" => migrate::main(args),
        "top" => top::main(args),
        "up" => up::main(args),
        "links" => links::main(args),
        "manuals" => manuals::main(args),
        "-h" | "--help" | "help" => {
            print!("{USAGE}");
            ExitCode::SUCCESS
        }
        "-v" | "-V" | "--version" | "version" => {
            let version = env!("CARGO_PKG_VERSION");
            client::version::print(&format!("rekindle {version} (compatible with Redis {})", engine::REDIS_VERSION));
            ExitCode::SUCCESS
        }
        other => {
            eprint!("rekindle: '{other}' is not a command");
            match options::nearest::nearest(other.trim_start_matches('-'), COMMANDS) {
                Some(near) => eprintln!(". Did you mean '{near}'?\nTry: rekindle help"),
                None => eprintln!("\n\n{USAGE}"),
            }
            ExitCode::FAILURE
        }
    }
}
