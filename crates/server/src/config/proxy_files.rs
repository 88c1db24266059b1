//! The files in which `rekindle proxy` keeps what it has learned of its group. Both are in `dir`.

use crate::os::file_thread;
use crate::os::log::log;
use base::HostPort;
use base::machine::Machine;
use datafiles::disk::RealDisk;
use options::Config;
use persist::Disk;
use relay::proxy::{Epochs, Memory};
use std::path::{Path, PathBuf};

/// The machines that the primary has last listed: the group's name, and then one `HOST:PORT` on each line. They let a
/// proxy find its group after a restart, although the machines of its options may all have been replaced.
const MACHINES_FILE: &str = "machines";
/// See [`Epochs`].
const EPOCHS_FILE: &str = "epochs";

/// Where a proxy stores its [`Memory`].
pub struct ProxyFiles {
    machines: PathBuf,
    epochs: PathBuf,
    group_name: String,
}

impl ProxyFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// If the epochs are unreadable. The proxy could lose writes without them.
    pub fn open(config: &Config) -> Result<(Self, Memory), String> {
        let dir = Path::new(config.dir.get());
        let group_name = config.group_name.to_string();
        let files = Self { machines: dir.join(MACHINES_FILE), epochs: dir.join(EPOCHS_FILE), group_name };

        // The machines are only a hint.
        let machines = read(&files.machines, |bytes| parse(bytes, &files.group_name)).unwrap_or_else(|why| {
            log!(Warning, "The proxy ignores {}: {why}", files.machines.display());
            Vec::new()
        });

        let epochs_file = base::text::as_line(&files.epochs.to_string_lossy()).to_string();
        let epochs = read(&files.epochs, |bytes| Epochs::parse(bytes).map_err(|error| error.to_string()));
        let epochs = epochs.map_err(|why| {
            format!(
                "Can't read {epochs_file}: {why}. That file keeps the proxy away from a site that has been replaced. \
                 If no such site runs, delete it"
            )
        })?;

        Ok((files, Memory { machines, epochs, epochs_file }))
    }

    /// Replaces the file of the machines.
    pub fn store_machines(&self, machines: &[HostPort]) {
        let text = encode(&self.group_name, machines);
        store(self.machines.clone(), text, "machines", "knows only those of its options");
    }

    /// Replaces the file of the epochs.
    pub fn store_epochs(&self, epochs: &Epochs) {
        store(self.epochs.clone(), epochs.encode(), "epoch", "could return to a site that has been replaced");
    }
}

/// A missing file counts as empty.
fn read<T: Default>(path: &Path, parse: impl Fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    match persist::disk::found(RealDisk.read(path)) {
        Ok(Some(bytes)) => parse(&bytes),
        Ok(None) => Ok(T::default()),
        Err(error) => Err(error.to_string()),
    }
}

fn store(path: PathBuf, text: String, what: &'static str, harm: &'static str) {
    let is_queued = file_thread::PROXY.run(move || {
        if let Err(error) = datafiles::files::replace(&path, text.as_bytes()) {
            log!(
                Warning,
                "Can't store the group's {what} in {}: {error}. After a restart the proxy {harm}. Give it a writable \
                 directory with --dir",
                path.display()
            );
        }
    });

    if !is_queued {
        log!(Warning, "Can't store the group's {what}, since the disk hangs. After a restart the proxy {harm}");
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
