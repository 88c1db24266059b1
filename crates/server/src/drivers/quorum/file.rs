//! The voter file, `quorum-PORT.voter` beside the data.
//!
//! Servers that share a folder may have the same port on different addresses. Only the server that has locked `quorum-PORT.lock` uses the
//! file.

use crate::os::log::log;
use datafiles::disk::{self, RealDisk};
use datafiles::voter::FILE_BYTES_MAX;
use member::quorum::{Start, StoredVoter};
use options::Config;
use persist::disk::{Disk, Handle, found, parent};
use rustix::io::Errno;
use std::path::{Path, PathBuf};
use std::{fmt, io};

/// A file of the commit quorum that cannot be read at the start.
#[derive(Debug)]
pub struct Unreadable {
    path: PathBuf,
    error: io::Error,
}

impl Unreadable {
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self { path: path.to_owned(), error }
    }

    /// Whether a start could overwrite a file that is intact, as one without read permission is.
    pub(super) fn stops_start(&self) -> bool {
        match Errno::from_io_error(&self.error) {
            // The server's own checks have rejected the file, or it cannot be locked and so is never written.
            None => false,
            // The file is gone, has a bad sector, or cannot be overwritten.
            Some(Errno::NOENT | Errno::IO | Errno::ROFS) => false,
            Some(_) => true,
        }
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, error } = self;
        write!(
            f,
            "Can't open {}: {error}. The server needs it to stay the same voter, and has left it as it is.{}",
            path.display(),
            datafiles::files::cure(path, error)
        )
    }
}

/// Reads and writes the voter file.
pub struct VoterFile {
    path: PathBuf,
    lock: Option<Handle>,
    /// The option `aof-require-lock`. By turning it off, the operator vouches that only one server uses a folder that cannot be locked.
    requires_lock: bool,
    /// The last error that was logged, so that it is not logged again when the member retries each second.
    reported: Option<String>,
}

impl VoterFile {
    pub(super) fn new(path: PathBuf, config: &Config) -> Self {
        Self { path, lock: None, requires_lock: config.aof_require_lock, reported: None }
    }

    /// Whether an earlier run may have been in a group.
    fn exists(&self) -> bool {
        !matches!(found(RealDisk.stat(&self.path)), Ok(None))
    }

    /// Locks the voter file for this process. Fails if another process holds the lock.
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_none() {
            match RealDisk.lock(&self.path.with_extension("lock")) {
                Ok(lock) => self.lock = Some(lock),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::Error::new(error.kind(), "another server with this port uses the folder"));
                }
                Err(error) if self.requires_lock => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn read(&mut self) -> Result<Vec<u8>, Unreadable> {
        self.lock().map_err(Unreadable::at(&self.path.with_extension("lock")))?;

        // The last run may have ended between replacing the file and syncing the folder. A power cut would then bring the older file back,
        // after this run has acted on the newer one.
        let folder = parent(&self.path);
        RealDisk.sync_dir(folder).map_err(Unreadable::at(folder))?;

        let failed = Unreadable::at(&self.path);
        let stat = RealDisk.stat(&self.path).map_err(&failed)?;
        if !stat.is_file || stat.len > FILE_BYTES_MAX {
            return Err(failed(io::Error::other("it is not a voter file")));
        }
        RealDisk.read(&self.path).map_err(failed)
    }

    pub(super) fn stored_voter(&mut self) -> Option<StoredVoter> {
        if !self.exists() {
            return None;
        }
        StoredVoter::parse(&self.read().ok()?)
    }

    /// The file's content, if there is a file. One that this server can never use counts as empty.
    fn content(&mut self) -> Result<Option<Vec<u8>>, Unreadable> {
        if !self.exists() {
            return Ok(None);
        }

        match self.read() {
            Ok(bytes) => Ok(Some(bytes)),
            Err(unreadable) if unreadable.stops_start() => Err(unreadable),
            Err(Unreadable { error, .. }) => {
                log!(Warning, "Commit quorum: {} cannot be used: {error}", self.path.display());
                Ok(Some(Vec::new()))
            }
        }
    }

    /// What the member needs to know at the start, except the commit note.
    pub(super) fn recall(&mut self, config: &Config) -> Result<Start, Unreadable> {
        let voter_file = if config.has_no_data() { None } else { self.content()? };
        // Without the lock another server could write the append-only file. So the boot ID is withheld, and the voter file states no
        // durability.
        let boot_id = disk::read_text("/proc/sys/kernel/random/boot_id").ok().filter(|_| config.aof_require_lock);
        // The voter file's durability describes these append-only files, whatever addresses the server has.
        let owner = format!("{}/{}", config.appenddirname.0, config.appendfilename.0).escape_default().to_string();
        // Earlier releases wrote the first address of `bind` as the owner.
        let bound = config.bind.0.iter().map(|word| word.trim_start_matches('-'));
        let bound = bound.chain(config.bind.0.is_empty().then_some("*"));
        // In a shard, seeds would let a server join the commit quorum without the cluster bus.
        let seeds = if config.shard().is_some() { &[] } else { config.group.seeds() };
        Ok(Start {
            voters: config.quorum_voters.get() as u8,
            group: config.quorum_group.to_string(),
            site: config.site.0.clone(),
            seeds: seeds.iter().map(|seed| (seed.host().to_owned(), seed.port())).collect(),
            commit_note: Vec::new(),
            voter_file,
            owner,
            former_owners: bound.map(|host| format!("{}:{}", host.escape_default(), config.any_port())).collect(),
            boot_id,
        })
    }

    /// Replaces the file, or removes it if `text` is `None`. Returns whether the change is durable.
    pub fn store(&mut self, text: Option<&str>) -> bool {
        let result = match text {
            Some(text) => self.lock().and_then(|()| datafiles::files::replace(&self.path, text.as_bytes())),
            None if !self.exists() => return true,
            // The file belongs to another server, so it states no durability for this server and can stay.
            None if self.lock().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) => return true,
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
