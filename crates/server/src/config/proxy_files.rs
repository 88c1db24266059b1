//! The files in which `rekindle proxy` keeps what it has learned of its group. Both are in `dir`.

use crate::os::file_thread;
use crate::os::log::log;
use base::HostPort;
use base::machine::Machine;
use datafiles::disk::RealDisk;
use options::Config;
use persist::Disk;
use relay::proxy::{BadLine, Epochs, Memory};
use std::io;
use std::path::{Path, PathBuf};

/// The machines that the primary has last listed: the group's name, and then one `HOST:PORT` on each line. They let a
/// proxy find its group after a restart, although the machines of its options may all have been replaced.
const MACHINES_FILE: &str = "machines";
/// See [`Epochs`].
const EPOCHS_FILE: &str = "epochs";

/// Why one of the files cannot be used.
#[derive(Debug, thiserror::Error)]
enum Unreadable {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Epoch(BadLine),
    #[error("it is not text")]
    NotText,
    #[error("it belongs to another group")]
    OtherGroup,
    #[error("'{}' is no machine: {why}", .line.escape_debug())]
    Machine { line: String, why: String },
}

/// The file of the epochs cannot be used, so the proxy does not start.
#[derive(Debug, thiserror::Error)]
#[error(
    "Can't read {file}: {why}. That file keeps the proxy away from a site that has been replaced. If no such site runs, \
     delete it"
)]
pub struct NoEpochs {
    file: String,
    why: Unreadable,
}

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
    pub fn open(config: &Config) -> Result<(Self, Memory), NoEpochs> {
        let dir = Path::new(config.dir.get());
        let group_name = config.group_name.to_string();
        let files = Self { machines: dir.join(MACHINES_FILE), epochs: dir.join(EPOCHS_FILE), group_name };

        // The machines are only a hint.
        let machines = read(&files.machines, |bytes| parse(bytes, &files.group_name)).unwrap_or_else(|why| {
            log!(Warning, "The proxy ignores {}: {why}", files.machines.display());
            Vec::new()
        });

        let epochs_file = base::text::as_line(&files.epochs.to_string_lossy()).to_string();
        let epochs = read(&files.epochs, |bytes| Epochs::parse(bytes).map_err(Unreadable::Epoch));
        let epochs = epochs.map_err(|why| NoEpochs { file: epochs_file.clone(), why })?;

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
fn read<T: Default>(path: &Path, parse: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<T, Unreadable> {
    match persist::disk::found(RealDisk.read(path))? {
        Some(bytes) => parse(&bytes),
        None => Ok(T::default()),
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

fn parse(bytes: &[u8], group_name: &str) -> Result<Vec<HostPort>, Unreadable> {
    let text = str::from_utf8(bytes).map_err(|_| Unreadable::NotText)?;
    let mut lines = text.trim_start_matches('\u{FEFF}').lines().map(str::trim).filter(|line| !line.is_empty());
    if lines.next() != Some(group_name) {
        return Err(Unreadable::OtherGroup);
    }

    let mut machines = Vec::new();
    for line in lines.take(relay::proxy::MACHINES_MAX) {
        let machine =
            line.parse::<Machine>().map_err(|why| Unreadable::Machine { line: line.into(), why: why.to_string() })?;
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
            assert!(parse(bytes, "shop").unwrap_err().to_string().contains(why), "{why}");
        }
    }
}
