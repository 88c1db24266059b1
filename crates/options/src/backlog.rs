//! The backlog and `maxmemory`. The backlog counts for that limit, so the one that `group` implies is a small share of it. The disk has the
//! rest of the stream.

use super::{Config, OptionSpec};

pub(super) const OPTION: &str = "repl-backlog-size";
/// The smallest backlog, bytes.
const BYTES_MIN: i64 = 16 << 10;
/// The implied backlog without `maxmemory`, and its upper bound with one, bytes.
const IMPLIED_BYTES_MAX: i64 = 64 << 20;
/// `maxmemory` divided by this is the implied backlog.
const MAXMEMORY_DIVISOR: i64 = 32;
/// The same for a percentage. A group from `rekindle init` has one, and needs its backlog for receipts.
const PERCENTAGE_DIVISOR: i64 = 8;

/// Whether a backlog leaves little room for keys. The default of 1 MB is never blamed, because `maxmemory` is too small then.
pub fn crowds_out_keys(backlog_bytes: u64, maxmemory: u64) -> bool {
    maxmemory > 0 && backlog_bytes > 1 << 20 && backlog_bytes >= maxmemory / 2
}

impl Config {
    /// Lets `repl-backlog-size` follow `maxmemory`, until it is given a value.
    pub fn imply_backlog(&mut self) {
        self.is_backlog_implied = true;
        self.fit_backlog();
    }

    /// Whether this option's value is not given, but follows `maxmemory`.
    pub fn follows_maxmemory(&self, option: &OptionSpec) -> bool {
        self.is_backlog_implied && option.name == OPTION
    }

    /// Adapts an implied backlog to `maxmemory`, and raises any backlog to the minimum. Call it after each change of the options.
    pub fn fit_backlog(&mut self) {
        let divisor = if self.maxmemory.percent().is_some() { PERCENTAGE_DIVISOR } else { MAXMEMORY_DIVISOR };
        let bytes = match self.maxmemory.nominal_bytes() {
            _ if !self.is_backlog_implied => self.repl_backlog_size.get(),
            0 => IMPLIED_BYTES_MAX,
            maxmemory => (maxmemory / divisor).min(IMPLIED_BYTES_MAX),
        };
        self.repl_backlog_size.0 = bytes.max(BYTES_MIN);
    }
}
