//! The folder of `rekindle proxy`: its options, and the file in which it keeps the machines of its group.

use super::read::{at_line_of, include, option_lines};
use crate::os::file_thread;
use crate::os::log::log;
use base::HostPort;
use base::machine::{Machine, files};
use datafiles::disk::RealDisk;
use options::{Config, Source};
use persist::Disk;
use std::path::{Path, PathBuf};

/// The operator's own options, beside the file that `rekindle init` rewrites.
const LOCAL_FILE: &str = "local.conf";
/// The machines that the primary has last listed, in `dir`: the group's name, and then one `HOST:PORT` on each line.
const MACHINES_FILE: &str = "machines";

/// Reads the options from the folder that the first argument names, and from the other arguments.
///
/// # Errors
/// A message for the operator.
pub fn read(args: &[String]) -> Result<Config, String> {
    let Some((folder, options)) = args.split_first().filter(|(folder, _)| !folder.starts_with('-')) else {
        return Err(
            "Name the application's directory from `rekindle init` first, such as: rekindle proxy shop/app".into()
        );
    };
    let folder = datafiles::disk::canonicalize(folder).map_err(|error| format!("Can't open {folder}: {error}"))?;
    let mut include = |pattern: &str| include(&folder.join(pattern).to_string_lossy());

    let mut config = Config::default();
    for name in [files::PROXY_OPTIONS, LOCAL_FILE] {
        let path = folder.join(name);
        let text = match persist::disk::found(RealDisk.read(&path)) {
            Ok(Some(text)) => text,
            Ok(None) if name == LOCAL_FILE => continue,
            Ok(None) => {
                return Err(format!(
                    "{} has no {name}. Name the directory `app` from `rekindle init`. For an older group, `rekindle init \
                     --renew` adds it. A group with shards has none, and needs a cluster client",
                    folder.display()
                ));
            }
            Err(error) => return Err(format!("Can't read {}: {error}", path.display())),
        };
        config.source = Source::File(path.display().to_string());
        config.load(&text, &mut include).map_err(|error| error.to_string())?;
    }

    config.source = Source::CommandLine;
    config.load(option_lines(options).0.as_bytes(), &mut include).map_err(|error| error.to_string())?;
    config.become_proxy(&folder.to_string_lossy()).map_err(|(option, why)| at_line_of(option, &why, &config))?;

    // The proxy changes into `dir` before it opens its socket and reads its files.
    let Config { options, .. } = &mut config;
    for path in [
        &mut options.unixsocket.0,
        &mut options.primaryauth_file.0,
        &mut options.tls_ca_cert_file.0,
        &mut options.tls_cert_file.0,
        &mut options.tls_key_file.0,
        &mut options.logfile.0,
        &mut options.pidfile.0,
    ] {
        if !path.is_empty() {
            *path = std::path::absolute(&*path).map_err(|error| format!("{path}: {error}"))?.display().to_string();
        }
    }

    if let Some((_, why)) = config.password_conflicts().into_iter().next() {
        return Err(why);
    }
    if super::login(&config).is_none() {
        return Err(format!("The proxy needs a password in {}", config.primaryauth_file.get()));
    }
    Ok(config)
}

/// Lets a proxy find its group after a restart, although the machines of its options may all have been replaced.
pub struct MachinesFile {
    path: PathBuf,
    group_name: String,
}

impl MachinesFile {
    /// The file, and its machines. It is only a hint, so an unusable one counts as empty.
    pub fn open(config: &Config) -> (Self, Vec<HostPort>) {
        let path = Path::new(config.dir.get()).join(MACHINES_FILE);
        let group_name = config.group_name.to_string();

        let read = persist::disk::found(RealDisk.read(&path)).map_err(|error| error.to_string());
        let machines = read.and_then(|bytes| bytes.map_or(Ok(Vec::new()), |bytes| parse(&bytes, &group_name)));
        let machines = machines.unwrap_or_else(|why| {
            log!(Warning, "The proxy ignores {}: {why}", path.display());
            Vec::new()
        });
        (Self { path, group_name }, machines)
    }

    /// Replaces the file.
    pub fn store(&self, machines: &[HostPort]) {
        let path = self.path.clone();
        let text = encode(&self.group_name, machines);
        file_thread::MACHINES.run(move || {
            if let Err(error) = datafiles::files::replace(&path, text.as_bytes()) {
                log!(
                    Warning,
                    "Can't store the group's machines in {}: {error}. After a restart the proxy knows only those of its \
                     options. Give it a writable directory with --dir",
                    path.display()
                );
            }
        });
    }
}

fn encode(group_name: &str, machines: &[HostPort]) -> String {
    let mut text = format!("{group_name}\n");
    for machine in machines.iter().filter_map(|(host, port)| Machine::new(host, *port).ok()) {
        text += &format!("{machine}\n");
    }
    text
}

fn parse(bytes: &[u8], group_name: &str) -> Result<Vec<HostPort>, String> {
    let text = str::from_utf8(bytes).map_err(|_| "it is not text")?;
    let mut lines = text.trim_start_matches('\u{FEFF}').lines().map(str::trim).filter(|line| !line.is_empty());
    if lines.next() != Some(group_name) {
        return Err("it belongs to another group".into());
    }

    let mut machines = Vec::new();
    for line in lines.take(relay::proxy::MACHINES_MAX) {
        let machine: Machine = line.parse().map_err(|why| format!("'{}' is no machine: {why}", line.escape_debug()))?;
        machines.push((machine.host().to_owned(), machine.port()));
    }
    machines.sort();
    Ok(machines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machines_of_the_same_group_are_read_back() {
        let machines = [("::1", 7000), ("db1", 6379), ("db2", 6400)].map(|(host, port)| (host.to_owned(), port));
        let text = encode("shop", &machines);

        assert_eq!(parse(text.as_bytes(), "shop").unwrap(), machines);
        assert_eq!(parse(format!("\u{FEFF}{}", text.replace('\n', " \r\n")).as_bytes(), "shop").unwrap(), machines);
        for (bytes, why) in
            [(&b"cart\ndb1\n"[..], "another group"), (b"shop\nd b\n", "no machine"), (b"\xff", "not text")]
        {
            assert!(parse(bytes, "shop").unwrap_err().contains(why), "{why}");
        }
    }
}
