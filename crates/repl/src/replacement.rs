//! Whether a full sync may replace the data.

use crate::link::RETRY_MS;
use crate::node::Node;
use alloc::format;

/// For so long a replica that sentinels watch keeps its data when its primary is back with less, milliseconds.
const KEEP_MS: i64 = base::restart_timers::Timer::ReplicaKeepsData.ms();

impl Node {
    /// Whether our data is kept for now: the primary that it came from is back with another history that ends before it, so the primary
    /// has most likely lost its own. Sentinels get time to make a primary of a server that still has the data. Says when to ask again,
    /// in milliseconds: less and less often, since each time the primary begins to send everything.
    pub(crate) fn keeps_data(&mut self, now_ms: i64, offset: u64) -> Option<i64> {
        let (_, own) = self.lineage.position()?;
        let link = self.link.as_mut().filter(|_| self.is_watched && !self.is_elective)?;
        let since_ms = link.offers_history(now_ms, offset < own)?;
        if since_ms == now_ms {
            self.warn(format!(
                "The primary is back with another history that ends at offset {offset}, and the data here goes to {own}: it is kept for {} s, so that a sentinel can name a server that has it",
                KEEP_MS / 1000
            ));
        }
        let kept_ms = now_ms - since_ms;
        (kept_ms < KEEP_MS).then(|| kept_ms.max(RETRY_MS).min(KEEP_MS - kept_ms))
    }
}
