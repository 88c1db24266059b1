//! What a server needs in order to keep running: its disk, its memory, its archive and its certificates.

use crate::Info;

/// The state of a server's files.
#[derive(Clone, Debug)]
pub struct Disk {
    /// The append-only file is in use. Redis reports `false` during a full sync.
    pub has_append_only_file: bool,
    /// The last write to the append-only file has failed.
    pub append_fails: bool,
    /// The error of that write. Only Rekindle reports it.
    pub append_error: Option<String>,
    /// That write has failed for lack of room. Only Rekindle reports that.
    pub is_full: bool,
    /// The size of the append-only file after its last rewrite.
    pub base_bytes: u64,
    /// The room on the file system. Only Rekindle reports it.
    pub room: Option<Room>,
    /// The last snapshot has failed.
    pub save_fails: bool,
    /// The last rewrite of the append-only file has failed.
    pub rewrite_fails: bool,
    /// The disk has not answered for ten seconds. Only a member of a commit quorum reports that.
    pub hangs: bool,
    /// For how many seconds the running rewrite has run.
    pub rewriting_s: Option<u64>,
    /// The copies of data that a full sync has replaced.
    pub kept_copies: Option<KeptCopies>,
    /// The files that the server started from as a primary, and that a full sync has kept.
    pub kept_start_files: Option<KeptStartFiles>,
}

/// The room on a file system.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// What the server may still write.
    pub free_bytes: u64,
    /// That, together with what is in use.
    pub size_bytes: u64,
}

/// The copies of data that a full sync has replaced.
#[derive(Clone, Debug)]
pub struct KeptCopies {
    /// How many there are.
    pub count: u64,
    /// The size of all copies.
    pub bytes: u64,
    /// The file name of the newest.
    pub newest: String,
}

/// Files such as `dump.rdb.replaced`.
#[derive(Clone, Debug)]
pub struct KeptStartFiles {
    /// Their names, with commas between them.
    pub names: String,
    /// The size of all of them.
    pub bytes: u64,
}

/// A server's memory.
#[derive(Clone, Debug)]
pub struct Memory {
    /// The bytes that the server has allocated.
    pub used_bytes: u64,
    /// Those of them that count for `maxmemory`.
    pub counted_bytes: u64,
    /// Those of them that hold keys and values.
    pub dataset_bytes: u64,
    /// `maxmemory`, where 0 is no limit.
    pub limit: Option<u64>,
    /// Whether `maxmemory` is a percentage of [`Memory::ceiling_bytes`].
    pub is_limit_relative: bool,
    /// Why the limit that `group` has implied does not suit the server, if it has such a limit and that does not.
    pub misfit: Option<Misfit>,
    /// Which keys the server can evict.
    pub eviction: Eviction,
    /// The resident memory of the process.
    pub resident_bytes: u64,
    /// The machine's memory, or the container's limit if the server reports a lower one. 0 if unknown.
    pub ceiling_bytes: u64,
    /// The machine's memory, which all its containers share. 0 if unknown.
    pub machine_bytes: u64,
}

/// Why a server needs a `maxmemory` that its operator has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misfit {
    /// The server has raised its implied limit, because its data was larger.
    Raised,
    /// The server has a policy that evicts, which an implied limit never does.
    Evicts,
}

/// Which keys a server can evict at its `maxmemory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// The policy evicts nothing, or only keys with an expiry, of which there are none.
    Nothing,
    /// The keys that have an expiry.
    Expiring,
    /// Any key.
    AllKeys,
}

/// How far the archive of a server is behind. Only Rekindle reports this lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveLag {
    /// The age of the oldest write that the archive may lack, milliseconds.
    pub ms: u64,
    /// The bytes of the stream that the archive lacks. Unknown until a snapshot is stored.
    pub bytes: Option<u64>,
    /// An archiver is connected.
    pub has_archiver: bool,
    /// The age of the archive's newest base.
    pub base_age_ms: u64,
    /// For how long the archiver has tried to store a newer base.
    pub base_overdue_ms: u64,
}

/// When a certificate expires.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// The seconds until then.
    pub left_s: u64,
    /// For how many seconds the certificate is valid in all. Valkey does not say.
    pub lifetime_s: Option<u64>,
}

/// The expiry of each of a server's certificates, if the server has that certificate and reports it.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The certificate that the server shows to its clients.
    pub server: Option<Expiry>,
    /// The one that it shows to other servers.
    pub client: Option<Expiry>,
    /// The authority's certificate.
    pub ca: Option<Expiry>,
    /// Why the files, which have changed since the server read them, cannot be used.
    pub files_error: Option<String>,
}

impl Disk {
    pub(super) fn of(info: &Info) -> Self {
        let has_failed = |field| info.get(field) == "err";
        Self {
            has_append_only_file: info.is_on("aof_enabled"),
            append_fails: has_failed("aof_last_write_status"),
            append_error: info.text("aof_last_write_error"),
            is_full: info.is_on("aof_disk_is_full"),
            base_bytes: info.count("aof_base_size"),
            room: info
                .text("disk_free_bytes")
                .map(|_| Room { free_bytes: info.count("disk_free_bytes"), size_bytes: info.count("disk_size_bytes") }),
            save_fails: has_failed("rdb_last_bgsave_status"),
            rewrite_fails: has_failed("aof_last_bgrewrite_status"),
            hangs: info.is_on("quorum_disk_hangs"),
            rewriting_s: info.is_on("aof_rewrite_in_progress").then(|| info.count("aof_current_rewrite_time_sec")),
            kept_copies: (info.count("kept_copies") > 0).then(|| KeptCopies {
                count: info.count("kept_copies"),
                bytes: info.count("kept_copies_bytes"),
                newest: info.get("kept_copy_newest").into(),
            }),
            kept_start_files: info
                .text("kept_start_files")
                .map(|names| KeptStartFiles { names, bytes: info.count("kept_start_files_bytes") }),
        }
    }

    /// Whether a write that the server takes now would reach the disk.
    pub fn can_store(&self) -> bool {
        !self.append_fails && !self.hangs
    }
}

/// The share of a machine's memory that its data may take. What changes during a save or a full sync is in memory twice.
/// If that takes long, all the data can change, whether the server forks or not. The allocator and the buffers need the rest.
pub const SAFE_MEMORY_PERCENT: u64 = 45;
/// Machines of one type differ a little. One with less than this share of another's memory is smaller.
const SAME_SIZE_PERCENT: u64 = 90;

impl Memory {
    pub(super) fn of(info: &Info) -> Self {
        let (used_bytes, policy) = (info.count("used_memory"), info.get("maxmemory_policy"));
        let is_implied = info.is_on("maxmemory_is_implied");
        let misfit = if !is_implied {
            None
        } else if info.count("maxmemory") > info.count("memory_ceiling") / 100 * (SAFE_MEMORY_PERCENT + 1) {
            Some(Misfit::Raised)
        } else {
            (policy != "noeviction").then_some(Misfit::Evicts)
        };

        let eviction = if is_implied {
            Eviction::Nothing
        } else if policy.starts_with("allkeys") {
            Eviction::AllKeys
        } else if policy.starts_with("volatile") && info.sum_of_databases("expires") > 0 {
            Eviction::Expiring
        } else {
            Eviction::Nothing
        };
        Self {
            used_bytes,
            counted_bytes: used_bytes.saturating_sub(info.count("mem_not_counted_for_evict")),
            limit: info.get("maxmemory").parse().ok(),
            is_limit_relative: info.count("maxmemory_percent") > 0,
            misfit,
            eviction,
            dataset_bytes: info.count("used_memory_dataset"),
            resident_bytes: info.count("used_memory_rss"),
            machine_bytes: info.count("total_system_memory").max(info.count("memory_ceiling")),
            ceiling_bytes: info.get("memory_ceiling").parse().unwrap_or(info.count("total_system_memory")),
        }
    }

    /// Whether a percentage leaves this server clearly less room than a primary with this memory gives the data.
    pub fn is_too_small_for(&self, primary: &Self) -> bool {
        let is_relative = self.is_limit_relative || primary.is_limit_relative;
        let is_smaller = self.ceiling_bytes < primary.ceiling_bytes / 100 * SAME_SIZE_PERCENT;

        is_relative && is_smaller && primary.limit.unwrap_or(0) > self.ceiling_bytes / 100 * SAFE_MEMORY_PERCENT
    }

    /// What sets the ceiling: `container` or `machine`.
    pub fn ceiling_name(&self) -> &'static str {
        if self.ceiling_bytes < self.machine_bytes { "container" } else { "machine" }
    }
}

impl ArchiveLag {
    pub(super) fn of(info: &Info) -> Option<Self> {
        Some(Self {
            ms: info.get("archive_lag_ms").parse().ok()?,
            bytes: info.get("archive_lag_bytes").parse().ok(),
            has_archiver: info.count("connected_archivers") > 0,
            base_age_ms: info.count("archive_base_age_ms"),
            base_overdue_ms: info.count("archive_base_overdue_ms"),
        })
    }

    /// Whether the lag is too long to blame on one slow request to the archive's store. The alert `RekindleArchiveStalls` has the same limit.
    pub fn is_stalled(self) -> bool {
        self.ms > 60_000
    }
}

impl Certificates {
    pub(super) fn of(info: &Info) -> Self {
        let expiry = |which: &str| {
            // Valkey reports 0 seconds for a certificate that it does not have.
            let is_there = !["", "none"].contains(&info.get(&format!("tls_{which}_cert_serial")));
            let left_s = info.get(&format!("tls_{which}_cert_expires_in_seconds")).parse().ok().filter(|_| is_there)?;
            Some(Expiry { left_s, lifetime_s: info.get(&format!("tls_{which}_cert_lifetime_seconds")).parse().ok() })
        };
        Self {
            server: expiry("server"),
            client: expiry("client"),
            ca: expiry("ca"),
            files_error: info.text("tls_files_error"),
        }
    }
}
