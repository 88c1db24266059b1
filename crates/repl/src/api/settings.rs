//! The options that replication acts on, as the operator has set them.

/// When a replica that is behind is cut off; `client-output-buffer-limit replica`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagLimit {
    /// A replica is cut off at once when it lags by this many bytes. 0 means no limit.
    pub hard_bytes: i64,
    /// A replica is cut off when it lags by this many bytes for longer than `soft_ms`. 0 means no limit.
    pub soft_bytes: i64,
    /// How long a replica may stay over `soft_bytes`, milliseconds.
    pub soft_ms: i64,
}

/// What happens to the old data while a full sync is received; `repl-diskless-load`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPolicy {
    /// The old data stays until the new data is complete in a file.
    Disabled,
    /// Like `Disabled`, except that no file is needed if there is no old data.
    OnEmptyDb,
    /// The old data stays beside the new data until the new data is complete.
    SwapDb,
    /// The old data is dropped first.
    FlushBeforeLoad,
}

/// `repl-backlog-disk-size`: how much of the stream may be on the disk for replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskLimit {
    /// The option's value.
    pub bytes: u64,
    /// The operator has not set the option. More data takes longer to load, so the limit then grows with the data.
    pub grows: bool,
}

impl DiskLimit {
    /// A limit that does not depend on the data.
    pub const fn fixed(bytes: u64) -> Self {
        Self { bytes, grows: false }
    }

    /// The limit of a server whose append-only file has a base of this size.
    pub fn bytes_for(self, base_bytes: u64) -> u64 {
        if self.grows { self.bytes.max(base_bytes / 10) } else { self.bytes }
    }
}

/// The options of replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long either side may be silent, milliseconds; `repl-timeout`.
    pub timeout_ms: i64,
    /// The interval between heartbeats in the stream, seconds; `repl-ping-replica-period`.
    pub heartbeat_s: i64,
    /// Bytes of the stream that are kept for partial resyncs; `repl-backlog-size`.
    pub backlog_bytes: u64,
    /// How long the backlog is kept without any replica, milliseconds, or 0 for ever; `repl-backlog-ttl`.
    pub backlog_ttl_ms: i64,
    /// Whether full syncs go straight to the sockets of replicas that support that; `repl-diskless-sync`.
    pub diskless_sync: bool,
    /// How long a replica waits for others to share its full sync, milliseconds; `repl-diskless-sync-delay`.
    pub sync_delay_ms: i64,
    /// The number of waiting replicas that ends the delay early, or 0 for no such number;
    /// `repl-diskless-sync-max-replicas`.
    pub sync_replicas_max: usize,
    /// When a replica that is behind is cut off.
    pub lag_limit: LagLimit,
    /// How far a replica that keeps reading may lag, despite `lag_limit`, while the log is on the disk;
    /// `repl-backlog-disk-size`.
    pub disk_limit: DiskLimit,
    /// The percentage of the time that writes may wait for a replica that is near its limit; `repl-backpressure`.
    pub backpressure_percent: i64,
    /// Whether TCP merges small segments to replicas; `repl-disable-tcp-nodelay`.
    pub tcp_merges: bool,
    /// What happens to the old data while a full sync is received.
    pub data_policy: DataPolicy,
    /// Whether a full sync first saves data that the primary may lack; `repl-keep-replaced`.
    pub keeps_replaced: bool,
}

impl Settings {
    /// The output limits, each raised to the size of the backlog.
    pub(crate) fn effective_lag_limit(&self) -> LagLimit {
        let mut limit = self.lag_limit;
        // A limit below the backlog's size would cut off replicas that have just been granted a partial resync.
        for bytes in [&mut limit.hard_bytes, &mut limit.soft_bytes] {
            if *bytes > 0 {
                *bytes = (*bytes).max(self.backlog_bytes as i64);
            }
        }
        limit
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            timeout_ms: 60_000,
            heartbeat_s: 10,
            backlog_bytes: 1 << 20,
            backlog_ttl_ms: 3_600_000,
            diskless_sync: true,
            sync_delay_ms: 0,
            sync_replicas_max: 0,
            lag_limit: LagLimit { hard_bytes: 256 << 20, soft_bytes: 64 << 20, soft_ms: 60_000 },
            disk_limit: DiskLimit::fixed(1 << 30),
            backpressure_percent: 50,
            tcp_merges: false,
            data_policy: DataPolicy::Disabled,
            keeps_replaced: true,
        }
    }
}
