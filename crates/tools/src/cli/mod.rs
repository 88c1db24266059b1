//! `rekindle cli`: commands from a terminal or a script, with redis-cli's options and, byte for byte, its output.
//!
//! [`options`] are parsed by hand, since they end where the command begins; [`session`] keeps the connection;
//! [`mod@format`] prints; [`hints`] knows commands; [`repl`] is the interactive part, with [`history`], [`preferences`] and [`messages`];
//! [`debugger`] debugs scripts; [`scan`], [`lru`] and [`modes`] are the special modes; [`cluster`] manages clusters.

mod cluster;
mod debugger;
mod download;
pub(crate) mod format;
#[cfg(any(test, feature = "fuzz"))]
mod fuzz;
mod hints;
mod history;
mod lru;
mod messages;
mod modes;
mod options;
mod preferences;
mod repl;
mod scan;
mod session;
mod shards;

#[cfg(any(test, feature = "fuzz"))]
pub use fuzz::fuzz_cli;

pub use repl::unlock;

use crate::links::Name;
use client::output;
use format::Style;
use options::{Mode, Options, Stop};
use session::{Ended, Session};
use std::ffi::OsString;
use std::io::{IsTerminal, Read};
use std::process::ExitCode;

/// What `--help` prints.
pub const HELP: &str = "\
Usage: rekindle cli [options] [COMMAND [argument ...]]

Without a command: an interactive session. Options come before the command.

The server
  -h HOST, -p PORT        where it is (127.0.0.1, 6379); -h alone prints this help
  -4, -6                  try its IPv4 or its IPv6 addresses first (-4)
  -t SECONDS              how long connecting may take (10; 0: as long as the system tries)
  -s PATH                 its Unix socket instead
  -u URI                  redis://user:password@host:port/db
  -a PASSWORD, --pass     log in; the variable REDISCLI_AUTH keeps the password out of the process list
  --user NAME             as this ACL user
  --askpass               ask for the password
  --no-auth-warning       do not warn of a password among the arguments
  -n DB                   the database
  -2, -3                  the protocol
  -c                      follow MOVED and ASK to other nodes of a cluster

  With REKINDLE_GROUP and no address, the server is the primary of that group. The group's machines get
  its TLS and its operator's login, or that of --user app, --user monitor or --user archiver.
  The application's directory, such as shop/app, gives its own login, also to its proxy.
  Started as redis-cli or valkey-cli, the program ignores the variable unless it is given an address.
  With shards, each command goes to the shard of its keys. DBSIZE, KEYS,
  FLUSHALL, FLUSHDB, --scan and --bigkeys cover all shards.

Encryption
  --tls                   connect with TLS; so does a URI with rediss://
  --cacert FILE, --cacertdir DIR
                          the CAs to trust (those of the system)
  --cert FILE, --key FILE the client's certificate and its private key
  --sni NAME              the server name to ask for
  --insecure              do not check the server's certificate
  --tls-ciphers LIST, --tls-ciphersuites LIST
                          the ciphers for TLS 1.2, and for TLS 1.3

The command
  -r N, -i SECONDS        run it N times (-1: for ever), with pauses
  -x                      its last argument is the standard input
  -X TAG                  the argument TAG is the standard input
  --quoted-input          arguments are quoted strings
  -e                      exit with status 1 if it fails
  --eval FILE KEY ... , ARG ...
                          run the script in FILE with these keys and arguments
  --ldb                   debug that script, on a copy of the data
  --ldb-sync-mode         debug it on the data itself; other clients wait meanwhile

The output
  --raw, --no-raw         bare values, or with types (the default on a terminal)
  --csv, --json, --quoted-json
  -d TEXT, -D TEXT        what stands between values, and after a reply, in raw output
  --show-pushes YN        whether to print out-of-band messages

Instead of a command
  --stat                  a line of figures every -i seconds
  --latency, --latency-history, --latency-dist
  --intrinsic-latency S   how long this machine itself stalls a process
  --scan                  list keys (--pattern P, --quoted-pattern P, --count N)
  --bigkeys, --memkeys, --memkeys-samples N, --hotkeys
  --lru-test KEYS         how many reads find their key in a full cache
  --pipe                  send the standard input as it is (--pipe-timeout S)
  --rdb FILE              fetch a snapshot (- for the standard output)
  --functions-rdb FILE    fetch a snapshot of the functions only
  --replica               print the commands that a replica gets
  --cluster SUBCOMMAND    create, check or change a cluster; --cluster help lists the subcommands
  --verbose, --help, --version
";

/// Saves a server's data in a verified RDB file. `--cluster backup` needs it, and the crate `backup` has it.
pub type SaveData = fn(client::Connection, &std::path::Path) -> Result<(), String>;

/// Runs the command with these arguments.
pub fn main(args: &[OsString], started_as: Name, save: SaveData) -> ExitCode {
    let terminal = std::io::stdout().is_terminal() || std::env::var_os("FAKETTY").is_some();
    let options = match options::parse(args, terminal) {
        Ok(options) => Options { started_as, ..options },
        Err(Stop::Help) => {
            print!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(Stop::Version) => {
            // Scripts, such as Pacemaker's agent, take the last word of a peer's line for its version.
            match started_as {
                Name::Own => {
                    client::version::print(&format!("redis-cli 7.4.0 (rekindle {})", env!("CARGO_PKG_VERSION")))
                }
                Name::Redis => println!("redis-cli 7.4.0"),
                Name::Valkey => println!("valkey-cli {}", base::VALKEY_VERSION),
            }
            return ExitCode::SUCCESS;
        }
        Err(Stop::Error(error)) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    match run(options, save) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            if !error.is_empty() {
                eprintln!("{error}");
            }
            ExitCode::FAILURE
        }
    }
}

fn run(mut options: Options, save: SaveData) -> Result<bool, String> {
    if options.ask_password {
        options.target.password =
            Some(repl::ask_password("Please input password: ").map_err(|e| format!("Error: {e}"))?);
    } else if options.password_seen && options.auth_warning {
        eprintln!("Warning: Using a password with '-a' or '-u' option on the command line interface may not be safe.");
    }
    if options.target.is_secure {
        unlock(&mut options.target.tls).map_err(|error| format!("Error: {error}"))?;
    }
    if options.manager.subcommand.is_some() {
        cluster::enter_group(&mut options)?;
        return cluster::run(&options, save).map(|()| true);
    }
    let mode = options.mode.clone();
    if let Mode::Intrinsic(seconds) = mode {
        return modes::intrinsic(seconds).map(|()| true);
    }
    if let Mode::TestHints(file) = &mode {
        let mut docs = hints::Docs::own();
        let mut session = Session::new(options);
        // Without a server the built-in table is used.
        if session.connect().is_ok()
            && let Ok(reply) = session.call(&[b"COMMAND", b"DOCS"])
        {
            docs.learn(&reply);
        }
        return hints::test_file(&docs, file);
    }
    if mode == Mode::Commands
        && options.command.is_empty()
        && options.script.is_none()
        && !options.last_from_stdin
        && options.tag_from_stdin.is_none()
    {
        repl::run(&mut Session::new(options));
        return Ok(true);
    }
    if mode == Mode::Commands {
        let is_help = |word: &Vec<u8>| word.eq_ignore_ascii_case(b"help") || word == b"?";
        if options.script.is_none() && options.command.first().is_some_and(is_help) {
            repl::help(&hints::Docs::own(), &options.command[1..]);
            return Ok(true);
        }
        return match options.debug {
            Some(on) => debugger::run(options, on),
            None => one_shot(options),
        };
    }
    let mut session = Session::new(options);
    session.connect()?;
    shards::check_mode(&mut session, &mode)?;
    match mode {
        Mode::Stat => modes::stat(&mut session),
        Mode::Latency => modes::latency(&mut session, false),
        Mode::LatencyHistory => modes::latency(&mut session, true),
        Mode::LatencyDist => modes::latency_dist(&mut session),
        Mode::Scan => scan::scan(&mut session),
        Mode::BigKeys => scan::big_keys(&mut session, false, None),
        Mode::MemKeys(samples) => scan::big_keys(&mut session, true, samples),
        Mode::HotKeys => scan::hot_keys(&mut session),
        Mode::LruTest(keys) => lru::run(&mut session, keys),
        Mode::Pipe => modes::pipe(&mut session),
        Mode::Rdb(file) => modes::rdb(&mut session, &file, false),
        Mode::FunctionsRdb(file) => modes::rdb(&mut session, &file, true),
        Mode::Replica => modes::replica(&mut session),
        Mode::Commands | Mode::Intrinsic(_) | Mode::TestHints(_) => Ok(()),
    }
    .map(|()| true)
}

/// The request that runs a script with these keys, a comma, and these arguments.
fn script_call(text: Vec<u8>, mut words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let comma = words.iter().position(|word| word == b",");
    let keys = comma.unwrap_or(words.len());
    if let Some(comma) = comma {
        words.remove(comma);
    }
    words.splice(0..0, [b"EVAL".to_vec(), text, keys.to_string().into_bytes()]);
    words
}

/// The request that the options describe, except for any part that comes from standard input.
fn command(options: &Options) -> Result<Vec<Vec<u8>>, String> {
    let mut words = Vec::new();
    for word in &options.command {
        let word = if options.quoted_input {
            options::unquoted(word).map_err(|_| {
                // This goes to standard output, where scripts expect it from `redis-cli`.
                println!("Invalid quoted string");
                String::new()
            })?
        } else {
            word.clone()
        };
        words.push(word);
    }
    if let Some(file) = &options.script {
        let text = std::fs::read(file).map_err(|error| format!("Can't open file '{file}': {error}"))?;
        words = script_call(text, words);
    }
    Ok(words)
}

fn one_shot(options: Options) -> Result<bool, String> {
    let mut words = command(&options)?;
    if options.last_from_stdin || options.tag_from_stdin.is_some() {
        let mut text = Vec::new();
        std::io::stdin().read_to_end(&mut text).map_err(|e| format!("Error reading from stdin: {e}"))?;
        match &options.tag_from_stdin {
            None => words.push(text),
            Some(tag) => match words.iter_mut().find(|w| w.as_slice() == tag.as_bytes()) {
                Some(word) => *word = text,
                None => return Err("Using -X option but stdin tag not match.".into()),
            },
        }
    }
    let (repeat, interval, error_status, style) =
        (options.repeat, options.interval, options.error_status, options.style);
    let mut session = Session::new(options);
    session.connect()?;
    let mut done = 0;
    while repeat < 0 || done < repeat {
        output::check()?;
        match session.run(&words)? {
            Ended::Reply(true) if error_status => return Ok(false),
            Ended::Reply(_) => {}
            Ended::Streaming => {
                if style == Style::People && session.subscribed > 0 {
                    println!("Reading messages... (press Ctrl-C to quit)");
                }
                loop {
                    output::check()?;
                    session.print_next(false)?;
                }
            }
        }
        done += 1;
        if (repeat < 0 || done < repeat) && !interval.is_zero() {
            std::thread::sleep(interval);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_parts_the_keys_of_a_script_from_its_arguments() {
        let call = |words: &str| {
            let words = words.split_whitespace().map(|word| word.as_bytes().to_vec()).collect();
            let words = script_call(b"return 1".to_vec(), words);
            words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect::<Vec<_>>().join("|")
        };
        assert_eq!(call("a b , 1"), "EVAL|return 1|2|a|b|1");
        assert_eq!(call(", 1 2"), "EVAL|return 1|0|1|2");
        assert_eq!(call("a"), "EVAL|return 1|1|a");
        assert_eq!(call(""), "EVAL|return 1|0");
    }
}
