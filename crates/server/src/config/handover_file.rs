//! The file `dump.rdb.PORT.role`, which keeps the outcome of a handover if the configuration file cannot be rewritten.
//!
//! Without it, a restarted server would take back the role of primary that it has handed over, and its successor would follow it again.
//! The file lies with the data, so a container without a volume starts as its configuration says, as one of Redis does.
//!
//! The file has two `replicaof` lines. The first is the role that the configuration gave at the time, and the second is the role to take.

use crate::os::log::log;
use base::config_file::Text;
use datafiles::disk::RealDisk;
use options::Config;
use options::values::{OptionValue, ReplicaOf};
use persist::disk::{Disk, found, parent};
use std::io;
use std::path::{Path, PathBuf};

const HEADER: &str = "# A handover has changed this server's role from the first line to the second.\n";

/// Why the file stops a start. A server that ignored it could become a second primary.
#[derive(Debug, thiserror::Error)]
#[error("Can't read this server's role in {}: {cause}. Correct `replicaof` in the configuration, and delete that file", path.display())]
pub struct Unreadable {
    path: PathBuf,
    cause: io::Error,
}

/// The file of one server, which need not exist.
#[derive(Debug)]
pub struct HandoverFile {
    path: PathBuf,
    /// The role that the configuration gives.
    configured: ReplicaOf,
    /// The role in the file, if the file exists.
    recorded: Option<ReplicaOf>,
}

impl HandoverFile {
    /// Reads the file, and puts its role into `config`.
    ///
    /// # Errors
    /// If the file exists, but is unreadable or damaged.
    pub fn apply(config: &mut Config) -> Result<Self, Unreadable> {
        // Several servers may share a folder, so the name has the port.
        let path = Path::new(config.dir.get()).join(format!("{}.{}.role", config.dbfilename.0, config.any_port()));
        let mut file = Self { path, configured: config.replicaof.clone(), recorded: None };
        if config.has_no_data() || !keeps_role_in_configuration(config) {
            return Ok(file);
        }

        let roles = read(&file.path).map_err(|cause| Unreadable { path: file.path.clone(), cause })?;
        let Some([before, after]) = roles else { return Ok(file) };
        file.recorded = Some(after.clone());
        if before == file.configured {
            log!(Notice, "{} has the role from the last handover: {}", file.path.display(), line(&after));
            config.replicaof = after;
        } else {
            // The operator has chosen another role since then.
            file.remove();
        }
        Ok(file)
    }

    /// Stores the role that a handover has given this server.
    pub fn record(&mut self, role: &ReplicaOf) {
        if *role == self.configured {
            return self.remove();
        }

        let text = format!("{HEADER}{}\n{}\n", line(&self.configured), line(role));
        match datafiles::files::replace(&self.path, text.as_bytes()) {
            Ok(()) => {
                self.recorded = Some(role.clone());
                log!(Notice, "The configuration file cannot keep the new role, so {} keeps it", self.path.display());
            }
            Err(error) => {
                log!(Warning, "A restart would undo the handover. Can't write {}: {error}", self.path.display())
            }
        }
    }

    /// Stores a role that the operator has chosen since the handover, so that the file never brings an outdated role back.
    pub fn update(&mut self, role: &ReplicaOf) {
        if self.is_outdated_by(role) {
            self.record(role);
        }
    }

    /// Removes the file if sentinels or an election have given this server another role. They find its role after a restart too. If only
    /// some servers of a group recorded such a failover, they could start in a circle.
    pub fn remove_if_outdated(&mut self, role: &ReplicaOf) {
        if self.is_outdated_by(role) {
            self.remove();
        }
    }

    /// Notes that the configuration file now has this role, which makes this file needless.
    pub fn note_rewrite(&mut self, role: &ReplicaOf) {
        self.configured = role.clone();
        self.remove();
    }

    fn is_outdated_by(&self, role: &ReplicaOf) -> bool {
        self.recorded.as_ref().is_some_and(|recorded| recorded != role)
    }

    fn remove(&mut self) {
        if self.recorded.is_none() {
            return;
        }

        match found(RealDisk.remove(&self.path)).and_then(|_| RealDisk.sync_dir(parent(&self.path))) {
            Ok(()) => self.recorded = None,
            Err(error) => log!(Warning, "Can't remove {}, which has an outdated role: {error}", self.path.display()),
        }
    }
}

/// Whether a restart takes the role from the configuration file. A cluster has `nodes.conf` for that, and a group has its voter file.
pub fn keeps_role_in_configuration(config: &Config) -> bool {
    config.file.is_some() && !config.is_cluster() && !config.group.is_set()
}

fn line(role: &ReplicaOf) -> String {
    role.lines("replicaof").pop().unwrap_or_else(|| "replicaof no one".into())
}

fn read(path: &Path) -> io::Result<Option<[ReplicaOf; 2]>> {
    let Some(bytes) = found(RealDisk.read(path))? else { return Ok(None) };
    parse(&bytes).map(Some).ok_or_else(|| io::Error::other("it must have two valid `replicaof` lines"))
}

fn parse(bytes: &[u8]) -> Option<[ReplicaOf; 2]> {
    let mut roles = Vec::new();
    for line in Text::new(bytes).lines().filter(|line| !line.is_comment() && !line.content().is_empty()) {
        if line.keyword(0) != b"replicaof" {
            return None;
        }

        let mut config = Config::default();
        config.load(line.bytes, &mut |_| Ok(Vec::new())).ok()?;
        roles.push(config.replicaof.clone());
    }
    roles.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_file_opens_also_after_an_editor_has_saved_it() {
        let released = include_str!("../../../../tests/fixtures/released/a3d22533/handover.role");
        for text in [released.to_owned(), format!("\u{feff}{}", released.replace('\n', "\r\n\r\n"))] {
            assert_eq!(parse(text.as_bytes()), Some([ReplicaOf(None), ReplicaOf(Some(("127.0.0.1".into(), 6380)))]));
        }
    }

    #[test]
    fn a_file_without_two_roles_is_refused() {
        for text in ["", "replicaof no one\n", "replicaof no one\nreplicaof a\n", "replicaof no one\nport 1\n"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
