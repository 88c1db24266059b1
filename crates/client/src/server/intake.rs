//! What a server reports while it loads its files or receives a full sync.

use crate::Info;

/// The figures of a load or a full sync that is running. A total of 0 is unknown.
#[derive(Clone, Debug)]
pub struct Intake {
    /// The load of files. Redis and Valkey also report the file of a full sync here.
    pub files: Option<FileLoad>,
    /// The size that the source has announced for a full sync. A diskless transfer has none.
    pub announced_bytes: u64,
    /// The pass over the keys of a full sync. Only Rekindle reports it.
    pub pass: Option<Pass>,
}

/// A load of files whose size is known.
#[derive(Clone, Copy, Debug)]
pub struct FileLoad {
    /// What has been read.
    pub bytes: u64,
    /// The size of all files.
    pub total_bytes: u64,
    /// The server's estimate of the time that remains.
    pub left_s: Option<u64>,
}

/// A pass over the keys of a full sync.
#[derive(Clone, Copy, Debug)]
pub struct Pass {
    /// The pass only checks the data, and another one will load it.
    pub is_check: bool,
    /// The time since it began.
    pub elapsed_ms: u64,
    /// The keys that it has read.
    pub keys: u64,
    /// The keys of the databases that have begun.
    pub announced_keys: u64,
}

impl Intake {
    pub(super) fn of(info: &Info) -> Self {
        Self { files: FileLoad::of(info), announced_bytes: info.count("master_sync_total_bytes"), pass: Pass::of(info) }
    }
}

impl FileLoad {
    fn of(info: &Info) -> Option<Self> {
        let bytes = info.count("loading_loaded_bytes");
        let total_bytes = info.count("loading_total_bytes");
        if total_bytes == 0 {
            return None;
        }

        // Before its first byte, a server reports one second whatever the size.
        let left_s = if bytes == 0 { None } else { info.get("loading_eta_seconds").parse().ok() };
        Some(Self { bytes, total_bytes, left_s })
    }
}

impl Pass {
    fn of(info: &Info) -> Option<Self> {
        Some(Self {
            is_check: info.text("master_sync_pass")? == "check",
            elapsed_ms: info.count("master_sync_pass_ms"),
            keys: info.count("master_sync_read_keys"),
            announced_keys: info.count("master_sync_announced_keys"),
        })
    }
}
