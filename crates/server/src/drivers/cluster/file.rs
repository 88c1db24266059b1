//! `nodes.conf` on the disk: the lock, reading at the start, and atomic saves on a thread.
//!
//! Each save replaces the file, which would end a lock on the file itself. So the lock is on `nodes.conf.lock`.

use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use cluster::file::NodesFile;
use cluster::{SaveError, SaveId};
use datafiles::disk::RealDisk;
use datafiles::files;
use options::Config;
use persist::disk::{Disk, Handle, found, parent};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The maximum size of `nodes.conf`. Even 1,000 nodes take less than a megabyte.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A save has ended.
pub struct Saved(pub SaveId, pub Result<(), SaveError>);

/// The locked `nodes.conf`.
pub struct File {
    path: Arc<Path>,
    /// Whether the final save of the process has begun. Each background save holds the mutex, so an older save cannot overwrite the final
    /// one.
    is_final: Arc<Mutex<bool>>,
    threads: LoopHandle<Saved>,
    _lock: Option<Handle>,
}

impl File {
    /// Locks the file.
    ///
    /// # Errors
    /// If another node uses it, or its folder cannot be written.
    pub fn lock(config: &Config, threads: LoopHandle<Saved>) -> Result<Self, String> {
        let path = Path::new(config.dir.get()).join(config.cluster_config_file.get());
        let (shown, mut lock_path) = (path.display(), path.clone().into_os_string());
        lock_path.push(".lock");
        let is_in_use = || {
            format!(
                "Sorry, the cluster configuration file {shown} is already used by a different cluster node. Give each node its own `dir` or `cluster-config-file`."
            )
        };
        // Redis and Valkey lock the file itself.
        if RealDisk.stat(&path).is_ok_and(|stat| stat.is_file)
            && RealDisk.lock(&path).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        {
            return Err(is_in_use());
        }
        let lock = match RealDisk.lock(&PathBuf::from(lock_path)) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(is_in_use()),
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                log!(Warning, "{shown} cannot be locked: {error}. Make sure that no other node uses it");
                None
            }
            Err(error) => return Err(format!("Can't lock {shown}: {error}.{}", files::cure(parent(&path), &error))),
        };
        Ok(Self { path: path.into(), is_final: Arc::default(), threads, _lock: lock })
    }

    /// What the last run saved, or nothing for a new node. `data` is a data file, if there is one.
    ///
    /// # Errors
    /// If the file is damaged, or is empty although a data file exists: with a new ID the node would lose its slots and could vote twice.
    pub fn recall(&self, tls_cluster: bool, data: Option<&Path>) -> Result<Option<NodesFile>, String> {
        let (shown, copy) = (self.path.display(), files::copy_of(&self.path));
        let Some(bytes) = read(&self.path)? else { return Ok(None) };
        let error = match NodesFile::parse(&bytes, tls_cluster) {
            Ok(file) => return Ok(Some(file)),
            Err(error) => error,
        };
        // A file that is a mount point is written in place, with a complete copy beside it.
        if let Some(file) = read(&copy)?.and_then(|bytes| NodesFile::parse(&bytes, tls_cluster).ok()) {
            log!(Warning, "{shown} is damaged ({error}). The node continues from the copy {}", copy.display());
            return Ok(Some(file));
        }
        let problem = match (bytes.trim_ascii().is_empty(), data) {
            // Redis leaves an empty file when its first start fails, and some deployments create one.
            (true, None) => return Ok(None),
            (true, Some(data)) => format!("it is empty, but there is data in {}", data.display()),
            (false, _) => error.to_string(),
        };
        Err(format!(
            "Unrecoverable error: corrupted cluster config file {shown}: {problem}. Restore or correct the file. Or remove it: the server then \
             starts as a new node, and the other nodes need CLUSTER FORGET for the old one."
        ))
    }

    /// Saves on a thread, which reports [`Saved`].
    pub fn save(&self, id: SaveId, text: String) {
        let (path, is_final) = (self.path.clone(), self.is_final.clone());
        let work = move |handle: &LoopHandle<_>| {
            let is_final = is_final.lock().unwrap_or_else(PoisonError::into_inner);
            if !*is_final {
                handle.send(Saved(id, write(&path, &text)));
            }
        };
        worker::start("rk-nodes", self.threads.clone(), work, move |why| {
            vec![Saved(id, Err(SaveError::Thread(why.into())))]
        });
    }

    /// Saves on this thread. Call it only while no other save is under way.
    ///
    /// # Errors
    /// The path and the system's error.
    pub fn save_first(&self, text: &str) -> Result<(), SaveError> {
        write(&self.path, text)
    }

    /// Saves on this thread. No other save follows.
    ///
    /// # Errors
    /// The path and the system's error.
    pub fn save_last(&self, text: &str) -> Result<(), SaveError> {
        *self.is_final.lock().unwrap_or_else(PoisonError::into_inner) = true;
        write(&self.path, text)
    }
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let failed = |error| format!("Can't read {}: {error}.{}", path.display(), files::cure(path, &error));
    match found(RealDisk.stat(path)).map_err(failed)? {
        None => Ok(None),
        Some(stat) if stat.is_file && stat.len <= FILE_BYTES_MAX => RealDisk.read(path).map(Some).map_err(failed),
        Some(_) => Err(format!("{} is no file of a cluster's nodes: correct `cluster-config-file`.", path.display())),
    }
}

fn write(path: &Path, text: &str) -> Result<(), SaveError> {
    files::replace(path, text.as_bytes())
        .map_err(|error| SaveError::Disk { path: path.display().to_string(), cause: error.to_string() })
}
