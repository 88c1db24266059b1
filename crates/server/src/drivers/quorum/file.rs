//! The voter file, `quorum-PORT.voter` beside the data. It is written on the event loop: that happens at elections and when its claim
//! changes, and what follows must wait for it anyway.

use crate::os::log::log;
use datafiles::disk::{self, RealDisk};
use engine::config::Config;
use member::quorum::Start;
use persist::disk::{Disk, found, parent};
use std::path::{Path, PathBuf};

/// A longer file was not written by this program.
const FILE_BYTES_MAX: u64 = 1 << 14;

/// See the module's description.
pub struct VoterFile {
    path: PathBuf,
    /// The last error in the log. The member retries each second.
    reported: Option<String>,
}

impl VoterFile {
    pub(super) fn new(config: &Config) -> Self {
        Self { path: datafiles::voter::path(Path::new(config.dir.get()), config.any_port()), reported: None }
    }

    /// Whether an earlier run may have been in a group.
    pub fn exists(&self) -> bool {
        !matches!(found(RealDisk.stat(&self.path)), Ok(None))
    }

    /// What the member needs to know at the start.
    pub fn recall(&self, config: &Config) -> Start {
        let read = || {
            RealDisk.stat(&self.path).ok().filter(|stat| stat.is_file && stat.len <= FILE_BYTES_MAX)?;
            disk::read_text(&self.path).ok().map(String::into_bytes)
        };
        // Without the lock another server could write the append-only file, so that supports no claim.
        let boot_id = disk::read_text("/proc/sys/kernel/random/boot_id").ok().filter(|_| config.aof_require_lock);
        // Servers of one folder may have the same port on different addresses.
        let bound = config.bind.0.first().map_or("*", |word| word.trim_start_matches('-'));
        Start {
            voters: config.quorum_voters.get() as u8,
            voter_file: (!config.sentinel && self.exists()).then(|| read().unwrap_or_default()),
            owner: format!("{}:{}", bound.escape_default(), config.any_port()),
            boot_id,
        }
    }

    /// Replaces or removes the file, and returns whether that is on the disk.
    pub fn store(&mut self, text: Option<&str>) -> bool {
        let result = match text {
            Some(text) => datafiles::files::replace(&self.path, text.as_bytes()),
            None if !self.exists() => return true,
            None => found(RealDisk.remove(&self.path)).and_then(|_| RealDisk.sync_dir(parent(&self.path))),
        };
        let error = result.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|error| self.reported.as_ref() != Some(error)) {
            let path = self.path.display();
            log!(
                Warning,
                "Commit quorum: {path} cannot be changed: {error}. After a restart this server may be a new voter"
            );
        }
        let is_stored = error.is_none();
        if !is_stored || text.is_some() {
            self.reported = error;
        }
        is_stored
    }
}
