//! The file of the known sentinels, `dump.rdb.HOST-PORT.sentinels`. It is stored next to the data, and is named after
//! its server because several servers may share a folder. Earlier releases wrote `dump.rdb.sentinels`, which is read if
//! the newer file does not exist.

use crate::dispatch::dataset::data_path;
use crate::os::log::log;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use member::{KnownSentinels, Recalled};
use persist::disk::{Disk, found};
use std::io;
use std::path::{Path, PathBuf};

/// A longer file was not written by this program.
const FILE_BYTES_MAX: u64 = 1 << 16;
/// The maximum length of the part of the file name that identifies the server.
const TAG_BYTES_MAX: usize = 100;

/// The host and port by which a server recognizes its own file. A file copied to another machine with the data names
/// sentinels that never watched the server there, and that server must not join their group.
fn identity(engine: &Engine) -> String {
    let announced = engine.config().replica_announce_ip.get();
    let host = match announced.is_empty() {
        true => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        false => announced.to_owned(),
    };
    format!("{host}:{}", engine.config().any_port())
}

/// The files of one server.
pub struct Files {
    identity: String,
    own: PathBuf,
    /// The name that earlier releases used for every server of a folder.
    shared: PathBuf,
}

/// The file exists but cannot be read: the server was watched, but does not know by which sentinels.
struct Unreadable;

impl Files {
    /// The files of this server.
    pub fn of(engine: &Engine) -> Self {
        let identity = identity(engine);
        // Servers of one machine may have the same port on different addresses.
        let bound = engine.config().bind.0.first().map(|word| word.trim_start_matches('-'));
        let bound = bound.filter(|word| !["*", "::*", "0.0.0.0", "::", "127.0.0.1", "::1"].contains(word));
        let tag = format!("{identity}{}", bound.map_or(String::new(), |word| format!("-{word}")));
        let tag = tag.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let tag = &tag[tag.len().saturating_sub(TAG_BYTES_MAX)..];
        let named = |end: &str| {
            let mut path = data_path(engine).into_os_string();
            path.push(end);
            PathBuf::from(path)
        };
        Self { own: named(&format!(".{tag}.sentinels")), shared: named(".sentinels"), identity }
    }

    fn read(&self, path: &Path, now_ms: i64) -> Result<Option<KnownSentinels>, Unreadable> {
        let Some(stat) = found(RealDisk.stat(path)).map_err(|_| Unreadable)? else { return Ok(None) };
        let text = (stat.len <= FILE_BYTES_MAX).then(|| datafiles::disk::read_text(path).ok()).flatten();
        text.and_then(|text| KnownSentinels::read(&text, &self.identity, now_ms)).map(Some).ok_or(Unreadable)
    }

    /// Stores the sentinels, or removes the file if there is nothing to remember.
    pub fn store(&self, known: &KnownSentinels) -> io::Result<()> {
        if known.is_empty() {
            found(RealDisk.remove(&self.own))?;
        } else {
            datafiles::files::replace(&self.own, known.write(&self.identity).as_bytes())?;
        }
        if matches!(self.read(&self.shared, 0), Ok(Some(_))) {
            found(RealDisk.remove(&self.shared))?;
        }
        Ok(())
    }

    /// The file that is written.
    pub fn path(&self) -> &Path {
        &self.own
    }

    /// The file that [`Files::recall`] reads.
    pub fn existing_path(&self) -> &Path {
        if RealDisk.stat(&self.own).is_ok() { &self.own } else { &self.shared }
    }

    /// What the last run of this server stored.
    pub fn recall(&self, now_ms: i64) -> Recalled {
        let Ok(own) = self.read(&self.own, now_ms) else {
            log!(
                Warning,
                "{} is unreadable or damaged: the sentinels of this server cannot be asked",
                self.own.display()
            );
            return Recalled::Unreadable;
        };
        let shared = || {
            self.read(&self.shared, now_ms).unwrap_or_else(|Unreadable| {
                log!(Notice, "{} is not of this server: its sentinels are not asked", self.shared.display());
                None
            })
        };
        own.or_else(shared).map_or(Recalled::Nothing, Recalled::Known)
    }
}
