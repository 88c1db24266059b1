//! What a start with the option `group` reads and checks: the secrets, and whether the folder is on the right machine.

use crate::os::{dialer, worker};
use base::machine::{Machine, files};
use datafiles::disk;
use options::{Config, Place, Secrets, Source};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fmt, io};

const LOCAL_FILE: &str = "local.conf";
/// How long the start waits for the resolver of host names.
const RESOLVER_WAIT: Duration = Duration::from_secs(2);

/// Why a server with the option `group` does not start.
#[derive(Debug)]
pub enum GroupError {
    /// A file of `group-secrets` cannot be used.
    Secret(PathBuf, io::Error),
    /// The folder was written for the machine in the first field, but the server runs on the machine in the second.
    WrongMachine(Machine, Machine),
    /// `local.conf` has this option, in which the servers of a machine must differ.
    ForOneServer(&'static str),
}

impl fmt::Display for GroupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret(path, error) if error.kind() == io::ErrorKind::PermissionDenied => write!(
                f,
                "Can't read {}: {error}. Give the folder and its files to the user that runs the server.",
                path.display()
            ),
            Self::Secret(path, error) => write!(
                f,
                "Can't use {}: {error}. Copy the whole folder that `rekindle init` has written for this machine.",
                path.display()
            ),
            Self::ForOneServer(option) => write!(
                f,
                "{LOCAL_FILE} must not set `{option}`, because the servers of all shards on a machine read that file. \
                 Give the option to one server, in its own file or on its command line."
            ),
            Self::WrongMachine(owner, here) => write!(
                f,
                "This folder is for the machine {owner}, but this machine is {here}: that name leads here, and {} does not. \
                 Copy the folder of {here} to this machine.",
                owner.host()
            ),
        }
    }
}

/// A relative path is resolved against the configuration file's folder, because that folder is copied as a whole.
fn secrets_folder(config: &Config) -> PathBuf {
    let beside = config.file.as_deref().and_then(|file| Path::new(file).parent()).unwrap_or(Path::new("."));
    beside.join(config.group_secrets.get())
}

/// The file with the operator's own options, if the folder of `group-secrets` has one. No tool writes it, so it outlasts each new copy of
/// the folder. A link that leads nowhere counts as a file, so that the start fails and the options are not dropped in silence.
pub fn local_file(config: &Config) -> Option<PathBuf> {
    let file = secrets_folder(config).join(LOCAL_FILE);
    (!config.group_secrets.get().is_empty() && file.symlink_metadata().is_ok()).then_some(file)
}

/// Checks the options from `local.conf`. `is_later` tells those that were read after the main file, which may also have
/// included `local.conf` itself.
///
/// # Errors
/// An option would hit each server of the machine.
pub fn check_local_options(config: &Config, is_later: impl Fn(&str, &Place) -> bool) -> Result<(), GroupError> {
    if local_file(config).is_none() {
        return Ok(());
    }

    for (option, place) in &config.given {
        let is_included = matches!(&place.source, Source::File(name) if Path::new(name).ends_with(LOCAL_FILE));
        if (is_included || is_later(option, place)) && config.is_for_one_server(option) {
            return Err(GroupError::ForOneServer(option));
        }
    }
    Ok(())
}

/// Reads the folder of `group-secrets`, if the option is given.
///
/// # Errors
/// A file is missing or malformed. The server must not start with less protection than its folder asks for.
pub fn read_secrets(config: &Config) -> Result<Option<Secrets>, GroupError> {
    if config.group_secrets.get().is_empty() {
        return Ok(None);
    }
    let given = secrets_folder(config);
    let folder = std::path::absolute(&given).map_err(|error| GroupError::Secret(given, error))?;
    let read = |name: &str, parse: fn(&str) -> Result<String, &'static str>| {
        let path = folder.join(name);
        let secret = super::logins::read_secret(&path).and_then(|line| parse(&line).map_err(io::Error::other));
        secret.map_err(|error| GroupError::Secret(path, error))
    };
    let secrets = Secrets {
        folder: folder.display().to_string(),
        server_password: read(files::SERVER_PASSWORD, |line| Ok(line.into()))?,
        admin_hash: read(files::ADMIN_HASH, parse_hash)?,
        admin_token: read(files::ADMIN_TOKEN, |line| Ok(line.into()))?,
    };
    let tls_files =
        [("tls-ca-cert-file", files::AUTHORITY), ("tls-cert-file", files::CERTIFICATE), ("tls-key-file", files::KEY)];
    for (option, name) in tls_files {
        if config.group_tls && !config.given.contains_key(option) {
            disk::read_regular(&folder.join(name), 1).map_err(|error| GroupError::Secret(folder.join(name), error))?;
        }
    }
    Ok(Some(secrets))
}

/// Accepts the output of `sha256sum` too, which has a file name after the hash.
fn parse_hash(line: &str) -> Result<String, &'static str> {
    let word = line.split_whitespace().next().unwrap_or_default();
    if word.len() == 64 && word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(word.to_ascii_lowercase())
    } else {
        Err("it must hold a SHA-256 hash, which has 64 hexadecimal digits")
    }
}

/// Checks that this is the machine of `group-machine`. A name that leads elsewhere proves nothing by itself, because the machine may be
/// behind NAT. So the check fails only if the name of another machine of the group leads here instead.
///
/// # Errors
/// The folder has been copied to another machine.
pub fn check_machine(config: &Config) -> Result<(), GroupError> {
    let Some(owner) = &config.group_machine.0 else { return Ok(()) };
    // Without an answer for its own name, the server cannot tell.
    if first_here(std::slice::from_ref(owner)) != Lookup::Elsewhere {
        return Ok(());
    }
    match first_here(config.group.seeds()) {
        Lookup::Here(here) => Err(GroupError::WrongMachine(owner.clone(), here)),
        Lookup::Elsewhere | Lookup::Unknown => Ok(()),
    }
}

#[derive(PartialEq, Eq)]
enum Lookup {
    Here(Machine),
    Elsewhere,
    Unknown,
}

/// Finds a machine whose host has an address of this machine. The names are resolved at the same time.
fn first_here(machines: &[Machine]) -> Lookup {
    let (sender, answers) = mpsc::channel();
    for machine in machines {
        let (sender, machine) = (sender.clone(), machine.clone());
        let work = move || {
            if let Ok(addresses) = dialer::look_up_host(machine.host()) {
                _ = sender.send(addresses.into_iter().any(dialer::is_local).then_some(machine));
            }
        };
        // A name that gets no thread stays unknown.
        _ = worker::run("rk-resolve", work, || {});
    }
    drop(sender);
    let (deadline, mut answered) = (Instant::now() + RESOLVER_WAIT, 0);
    while let Ok(answer) = answers.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        if let Some(machine) = answer {
            return Lookup::Here(machine);
        }
        answered += 1;
    }
    if answered == machines.len() { Lookup::Elsewhere } else { Lookup::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_has_64_hexadecimal_digits() {
        let hash = "0123456789abcdef".repeat(4);
        for line in [hash.clone(), hash.to_uppercase(), format!("{hash}  -")] {
            assert_eq!(parse_hash(&line), Ok(hash.clone()));
        }
        assert!(parse_hash(&hash[1..]).is_err() && parse_hash(&hash.replace('a', "g")).is_err());
    }
}
