//! How much of the replication stream stays in old incremental files, so that replicas can resume from them (`repl-backlog-disk`).
//!
//! Those files are a convenience, and appending is not. So they are deleted before the disk fills.

use crate::writer::api::Settings;

/// The room that a disk keeps beyond a rewrite's base and the size of the old files, bytes. It covers the writes until those are deleted.
const MARGIN_BYTES: u64 = 64 << 20;

/// What the retention depends on besides the options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    pub is_in_quorum: bool,
    pub is_disk_short: bool,
}

impl Retention {
    /// Whether replicas may resume from the files.
    pub fn is_on(self, settings: &Settings) -> bool {
        settings.retention.is_some() && (self.is_in_quorum || !settings.retains_only_in_quorum)
    }

    /// How many bytes of the stream the files keep beside a base of this size.
    pub fn bytes(self, settings: &Settings, base_bytes: u64) -> u64 {
        if !self.is_on(settings) || self.is_disk_short {
            return 0;
        }

        settings.retention.map_or(0, |limit| limit.bytes_for(base_bytes))
    }

    /// The old files may take half of the room that the disk has to spare.
    pub fn measure_disk(&mut self, spare_bytes: u64, retained_bytes: u64) {
        self.is_disk_short = retained_bytes > 0 && spare_bytes < retained_bytes.saturating_add(MARGIN_BYTES);
    }
}
