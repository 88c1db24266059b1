//! Keeps the data file of a primary that may have been restored from a backup, before a full sync replaces it.
//!
//! Sentinels cannot tell a restore from a loss of data: they promote a replica, and the restored server copies from that one. Nor can
//! the server always tell, so it keeps every file that it has not saved itself at a proper stop.
//!
//! | the file | is kept as |
//! |---|---|
//! | has no replication position, like those of `rekindle restore` | `dump.rdb.restored-N`, never replaced |
//! | has one: a backup, or the last save before a crash | `dump.rdb.replaced`, until the next time |

use crate::os::log::log;
use datafiles::disk::{self, RealDisk};
use persist::disk::{Disk, found, parent};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// How long after the start a file counts as just restored.
const RECENT_MS: i64 = 10 * 60 * 1000;

/// The data file that a server configured as a primary has started from.
#[derive(Clone, Debug)]
pub struct StartFile {
    path: PathBuf,
    /// The replication offset of its data, if it has one.
    offset: Option<u64>,
    loaded_ms: i64,
    /// Set by the thread that has kept it, so that a repeated attempt makes no second copy.
    is_kept: Arc<AtomicBool>,
}

impl StartFile {
    /// A file that was loaded just now.
    pub fn new(path: PathBuf, offset: Option<u64>, now_ms: i64) -> Self {
        Self { path, offset, loaded_ms: now_ms, is_kept: Arc::default() }
    }

    /// Whether it is the one that the server saved when it stopped at this offset.
    pub fn is_from_stop_at(&self, offset: u64) -> bool {
        self.offset == Some(offset)
    }

    /// Whether a full sync that begins now has to keep it.
    pub fn is_due(&self, now_ms: i64) -> bool {
        !self.is_kept.load(Ordering::Relaxed) && now_ms - self.loaded_ms < RECENT_MS
    }

    /// Gives the file a second name, or copies it where that is not possible.
    ///
    /// # Errors
    /// If neither works. The full sync must not begin then.
    pub fn keep(&self) -> io::Result<()> {
        if !found(RealDisk.stat(&self.path))?.is_some_and(|stat| stat.is_file) {
            return Ok(());
        }
        let named = |end: &str| PathBuf::from(format!("{}.{end}", self.path.display()));
        let mut numbered = (1u64..).map(|number| named(&format!("restored-{number}")));
        let copy = match self.offset {
            Some(_) => named("replaced"),
            None => numbered.find(|name| RealDisk.stat(name).is_err()).expect("a directory is finite"),
        };
        disk::link_or_copy(&self.path, &copy)?;
        RealDisk.sync_dir(parent(&copy))?;
        self.is_kept.store(true, Ordering::Relaxed);
        log!(
            Warning,
            "A full sync replaces the data that this server started with as a primary. To restore a group, stop its sentinels first. The file is kept as {}",
            copy.display()
        );
        Ok(())
    }
}
